// SPDX-License-Identifier: Apache-2.0

package routing

import (
	"context"
	"slices"
	"strings"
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

	refusedBy string   // the broker that it has left last, if the connection outlived the lane
	failed    []string // brokers that it has failed to follow since it last followed one, oldest first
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
	for failures := 0; ctx.Err() == nil; wait.Sleep(ctx, retry.Next()) {
		if !r.Clustered() {
			r.cfg.Logger.Debug("stopped following shard counts", "error", r.follow(ctx, f, seeds))
			r.unassign(f, false)
			continue
		}
		if address := r.assign(ctx, f); address != "" {
			began := time.Now()
			err := r.follow(ctx, f, address)
			if ctx.Err() != nil {
				return
			}
			r.cfg.Logger.Debug("stopped following routes", "address", address, "error", err)
			r.Avoid(address)
			worked := r.unassign(f, time.Since(began) > backoff.Cap)
			r.FollowWidely() // after unassign, so that the third follower can choose the leader
			if worked {
				failures = 0
				retry.Reset()
				continue
			}
		}
		failures++
		r.rediscover(ctx, failures%link.MoreEvery == 0)
	}
}

// rediscover looks for brokers that the list lacks, if the client follows none: every address may have changed.
// It leaves the listed ones to the followers, so that none is dialed twice.
func (r *Router) rediscover(ctx context.Context, askSource bool) {
	r.mu.Lock()
	isolated := !slices.ContainsFunc(r.followers, func(o *follower) bool { return o.connected })
	useSeeds := !r.seedsAddNothing()
	r.mu.Unlock()
	switch {
	case !isolated:
	case useSeeds: // their link asks the source itself
		if lane := r.discover(ctx, r.Waits().Timeout()); lane != nil {
			lane.Reset(code.Cancelled)
		}
	case askSource && r.cfg.More != nil:
		r.addBrokers(r.cfg.More(ctx))
	}
}

// addBrokers extends the list of brokers until one of them reports it again. The addresses have a scheme.
func (r *Router) addBrokers(addresses []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, address := range addresses {
		if broker, ok := strings.CutPrefix(address, r.scheme); ok && r.unlisted(address) {
			r.brokers = append(r.brokers, broker)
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
	r.noteReturn(f)
	f.connected = true
	r.wakeFollowers()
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
		if lane, err = conn.OpenLane(ctx, link.Requests); err == nil {
			r.noteFeatures(&conn.Hello) // the lane reports any later change
		}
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
	case wire.TypeRouteChanges:
		var f wire.RouteChanges
		if err := f.Parse(body); err != nil {
			return err
		}
		r.applyChanges(from, &f)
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
	case wire.TypeHelloOk:
		var f wire.HelloOk
		if err := f.Parse(body); err != nil {
			return err
		}
		r.noteFeatures(&f)
	case wire.TypeError:
		return frames.Error(body)
	default:
		return frames.Unexpected(h, "follow")
	}
	return nil
}
