// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"

	"margay.dev/client/internal/link"
	"margay.dev/client/internal/routing"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
)

// leaderLane is a lane to the leader of some shards. It is reset if one of them moves, so that
// neither reads nor writes keep waiting for a dead broker.
type leaderLane struct {
	target *routing.Target
	conn   *link.Conn
	lane   *session.Lane // nil for a shard on a [sharedLane]
	unbind func()        // stops watching for moves
	// forwarded is set if conn leads to another broker, which forwards to the leader.
	forwarded bool
}

// openLeaderLane opens a lane to the target. ctx bounds only the opening.
func openLeaderLane(ctx context.Context, target *routing.Target, class routing.Class) (*leaderLane, error) {
	ctx, cancel := target.Context(ctx)
	defer cancel()
	conn, err := target.Conn(ctx, class)
	if err != nil {
		return nil, err
	}
	lane, err := conn.OpenLane(ctx)
	if err != nil {
		return nil, unavailable("open lane", err)
	}
	unbind := target.OnMove(func(uint32) { lane.Reset(code.Cancelled) })
	return &leaderLane{target: target, conn: conn, lane: lane, unbind: unbind, forwarded: class == routing.Forwarding}, nil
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

// classify returns the error to act on. It also follows a redirect or renews a rejected token.
func (l *leaderLane) classify(err error) *Error {
	e := l.target.Failed(err)
	if e != nil && e.Code == code.Unauthenticated {
		l.conn.Reauthenticate()
	}
	return e
}
