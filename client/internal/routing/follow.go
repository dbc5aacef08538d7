// SPDX-License-Identifier: Apache-2.0

package routing

import (
	"context"
	"slices"
	"sync"
	"time"

	"margay.dev/client/internal/backoff"
	"margay.dev/client/internal/frames"
	"margay.dev/client/internal/link"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
	"margay.dev/wire/wait"
)

// follower receives route changes from one broker. Router.mu guards its fields.
type follower struct {
	address   string
	connected bool
	outbox    []byte // Follow frames to write
	wake      chan struct{}
	stop      context.CancelFunc
}

// announce sends a request to every followed broker. The first call starts the followers. The
// caller holds r.mu.
func (r *Router) announce(request wire.Follow) {
	r.startFollowers()
	for _, f := range r.followers {
		if f.connected {
			f.send(request)
		}
	}
}

// watchSeed keeps the list of brokers current while the client uses no log, so that it outlives its
// seeds without a further connection. It reads the lane of [Router.discover], and starts the followers
// when that fails or is nil.
func (r *Router) watchSeed(lane *session.Lane) {
	ctx, cancel := context.WithCancel(r.ctx)
	r.unwatch = cancel
	r.wg.Go(func() {
		if lane != nil {
			defer lane.Reset(code.Cancelled)
			defer context.AfterFunc(ctx, func() { lane.Reset(code.Cancelled) })()
			for err := error(nil); err == nil; {
				err = r.receive(lane, seeds)
			}
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		r.startFollowers()
	})
}

func (f *follower) send(request wire.Follow) {
	f.outbox = wire.AppendFrame(f.outbox, 0, &request)
	wait.Signal(f.wake)
}

func (r *Router) runFollower(ctx context.Context, f *follower) {
	r.awaitFirstLeader(ctx)
	retry := backoff.New(r.cfg.Rand)
	for failed := ""; ctx.Err() == nil; {
		if !r.Clustered() {
			r.cfg.Logger.Debug("stopped following shard counts", "error", r.follow(ctx, f, seeds))
		} else if address := r.assign(f, failed); address != "" {
			err := r.follow(ctx, f, address)
			if ctx.Err() != nil {
				return
			}
			r.cfg.Logger.Debug("stopped following routes", "address", address, "error", err)
			r.Avoid(address)
			r.FollowWidely()
			failed = address
		}
		r.mu.Lock()
		f.address, f.connected, f.outbox = "", false, nil
		isolated := !slices.ContainsFunc(r.followers, func(o *follower) bool { return o.connected })
		r.mu.Unlock()
		if wait.Sleep(ctx, retry.Next()) && isolated && r.Clustered() {
			if lane := r.discover(ctx, r.Waits().Timeout()); lane != nil { // every address may have changed
				lane.Reset(code.Cancelled)
			}
		}
	}
}

// follow applies a broker's route changes until the lane fails or ctx ends.
func (r *Router) follow(ctx context.Context, f *follower, address string) error {
	lane, err := r.openFollowLane(ctx, address)
	if err != nil {
		return err
	}
	r.mu.Lock()
	f.connected = true
	for id, l := range r.logs {
		if l.followed {
			f.send(wire.Follow{Log: id})
		}
	}
	r.mu.Unlock()
	var writer sync.WaitGroup
	defer writer.Wait()
	defer lane.Reset(code.Cancelled)
	defer context.AfterFunc(ctx, func() { lane.Reset(code.Cancelled) })()
	writer.Go(func() { r.writeRequests(f, lane) })
	for {
		if err := r.receive(lane, address); err != nil {
			return err
		}
	}
}

func (r *Router) writeRequests(f *follower, lane *session.Lane) {
	defer lane.Reset(code.Cancelled)
	for {
		select {
		case <-f.wake:
		case <-lane.Done():
			return
		}
		r.mu.Lock()
		out := f.outbox
		f.outbox = nil
		r.mu.Unlock()
		if lane.Write(out) != nil {
			return
		}
	}
}

// discover asks a seed for the list of brokers. It returns the lane on which changes follow, which the
// caller must reset. If it fails, it returns nil, and the followers try again later.
func (r *Router) discover(ctx context.Context, timeout time.Duration) *session.Lane {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	lane, err := r.openFollowLane(ctx, seeds)
	if err == nil {
		stop := context.AfterFunc(ctx, func() { lane.Reset(code.Cancelled) })
		err = r.receive(lane, seeds)
		stop()
		if err == nil {
			return lane
		}
		lane.Reset(code.Cancelled)
	}
	r.cfg.Logger.Debug("broker discovery failed", "error", err)
	return nil
}

func (r *Router) openFollowLane(ctx context.Context, address string) (*session.Lane, error) {
	dialing, dialed := context.WithTimeout(ctx, r.waitsFor(address).Patience()) // then another broker is tried
	defer dialed()
	var lane *session.Lane
	err := r.open(dialing, address, link.Requests, func(conn *link.Conn) (err error) {
		ctx, cancel := context.WithTimeout(ctx, conn.Waits().Timeout())
		defer cancel()
		lane, err = conn.OpenLane(ctx, link.Requests)
		return err
	})
	if err != nil {
		return nil, err
	}
	if err := lane.SendFrame(0, &wire.Follow{}); err != nil {
		lane.Reset(code.Cancelled)
		return nil, err
	}
	return lane, nil
}

// receive reads and applies one frame.
func (r *Router) receive(lane *session.Lane, from string) error {
	h, body, err := frames.Read(lane, nil)
	if err != nil {
		return err
	}
	switch h.Type {
	case wire.TypeRoutes:
		var f wire.Routes
		if err := f.Parse(body); err != nil {
			return err
		}
		r.update(from, &f)
	case wire.TypeBrokers:
		var f wire.Brokers
		if err := f.Parse(body); err != nil {
			return err
		}
		r.mu.Lock()
		if r.Clustered() { // a single node is reached only through the seeds
			r.brokers = f.Addresses
		}
		r.mu.Unlock()
	case wire.TypeError:
		return frames.Error(body)
	default:
		return frames.Unexpected(h, "follow")
	}
	return nil
}
