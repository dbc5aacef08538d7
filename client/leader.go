// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"time"

	"margay.dev/client/internal/frames"
	"margay.dev/client/internal/link"
	"margay.dev/client/internal/routing"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
)

// leaderLane is a lane to the leader of some shards. It is reset if one of them moves, so that
// neither reads nor writes keep waiting for a dead broker.
type leaderLane struct {
	target *routing.Target
	conn   *link.Conn
	class  link.Class
	lane   *session.Lane // nil for a shard on a [sharedLane]
	unbind func()        // stops watching for moves
	// forwarded is set if conn leads to another broker, which forwards to the leader.
	forwarded bool
}

// openLeaderLane opens a lane to the target. ctx bounds only the opening.
func openLeaderLane(ctx context.Context, target *routing.Target, class link.Class) (*leaderLane, error) {
	ctx, cancel := target.Context(ctx)
	defer cancel()
	l := &leaderLane{target: target, class: class, forwarded: class == link.Forwarding}
	err := target.Open(ctx, class, func(conn *link.Conn) (err error) {
		l.conn = conn
		l.lane, err = conn.OpenLane(ctx, class)
		return openError(err)
	})
	if err != nil {
		return nil, err
	}
	l.unbind = target.OnMove(func(uint32) { l.lane.Reset(code.Cancelled) })
	return l, nil
}

// openError makes a failure to open a lane retryable. It keeps [link.ErrCrowded] for [routing.Target.Open].
func openError(err error) error {
	if err == nil || errors.Is(err, link.ErrCrowded) {
		return err
	}
	return unavailable("open lane", err)
}

func (l *leaderLane) close() {
	l.unbind()
	if l.lane != nil {
		l.lane.Reset(code.Cancelled)
	}
}

// handshake runs the lane's first exchange. If that fails or ctx ends, it closes the lane.
func (l *leaderLane) handshake(ctx context.Context, exchange func() error) error {
	stop := context.AfterFunc(ctx, l.close)
	err := exchange()
	if !stop() && err == nil {
		err = ctx.Err()
	}
	if err != nil {
		l.close()
	}
	return orNil(l.classify(err))
}

// request sends the first frame of the lane, and reads its response. op names the operation in errors.
// refused is true if the broker has responded with an Error frame.
func (l *leaderLane) request(op string, corr uint64, request, response wire.Frame) (refused bool, _ error) {
	if err := l.lane.SendFrame(corr, request); err != nil {
		return false, unavailable(op, err)
	}
	h, body, err := frames.Read(l.lane, nil)
	switch {
	case err != nil:
		return false, unavailable(op, err)
	case h.Type == wire.TypeError:
		return true, frames.Error(body)
	case h.Type != response.Type():
		return false, frames.Unexpected(h, op)
	}
	return false, wire.ParseFrame(h, response, body)
}

// classify returns the error to act on. It also follows a redirect or renews a rejected token.
func (l *leaderLane) classify(err error) *Error {
	e := l.target.Failed(err)
	switch {
	case e == nil:
	case e.Code == code.Unauthenticated:
		l.conn.Reauthenticate()
	case (e.Code == code.Closed || e.Code == code.Cancelled) && l.conn.Evicted(l.class):
		return code.New(code.Unavailable, "the lane has left a connection whose path has failed")
	case l.yields(e):
		return errYielded()
	}
	return e
}

// yields reports whether the lane has met a limit that other classes have helped to reach. Its successor then
// opens on a further connection.
func (l *leaderLane) yields(e *Error) bool {
	return e.Is(code.SubscriptionLimit) && l.conn.YieldSubscriptions(l.class)
}

// errYielded is not a limit's error, so that the caller retries however long the refusal took to arrive.
func errYielded() *Error {
	return code.New(code.Unavailable, "the shared connection has reached its limit of subscriptions; opening another")
}

const (
	// leaderPoll is the first pause between attempts while a shard changes its leader.
	leaderPoll = 5 * time.Millisecond
	// leaderChangeTime is how long attempts stay that frequent. A planned change takes far less.
	leaderChangeTime = time.Second
)

// leaderChange shortens the pauses of one operation while its shard changes leader. Routes announce
// a new leader but not that it has opened the shard, so the client has to poll.
type leaderChange struct{ since time.Time }

// pause returns how long to wait after err, at most usual.
func (x *leaderChange) pause(c *Client, err *Error, usual time.Duration) time.Duration {
	switch err.Code {
	case code.NotLeader, code.Opening, code.Unavailable, code.ShuttingDown, code.OutcomeUnknown:
	default:
		return usual
	}
	if x.since.IsZero() {
		x.since = time.Now()
	}
	elapsed := time.Since(x.since)
	if !c.router.Clustered() || elapsed > leaderChangeTime {
		return usual
	}
	return min(usual, leaderPoll+c.rng.UpTo(elapsed/4))
}
