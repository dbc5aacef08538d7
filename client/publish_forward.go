// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"time"

	"margay.dev/client/internal/link"
	"margay.dev/client/internal/routing"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

const (
	// directPatience is how long a publisher dials a leader before it also tries to reach it through
	// other brokers.
	directPatience = time.Second
	// detourPause is the pause between two rounds of such attempts.
	detourPause = 500 * time.Millisecond
)

// openFunc opens a direct lane to the leader of the target's only shard.
type openFunc func(context.Context, *routing.Target) (*leaderLane, error)

// openSolo opens a lane that no other shard uses.
func openSolo(ctx context.Context, target *routing.Target) (*leaderLane, error) {
	return openLeaderLane(ctx, target, link.Publishing)
}

// openPublishLane opens a lane to the leader of the target's only shard. If the leader does not
// respond but another broker reaches it, the lane leads through that broker.
func openPublishLane(ctx context.Context, target *routing.Target, log batch.LogID, openDirect openFunc) (*leaderLane, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	found := make(chan *leaderLane, 1)
	search := time.AfterFunc(target.Waits().Plus(directPatience), func() {
		var attempts link.Attempts
		detour := openDetour(ctx, target, log, &attempts)
		for detour == nil && wait.Sleep(ctx, detourPause) {
			detour = openDetour(ctx, target, log, &attempts)
		}
		found <- detour
		cancel()
	})
	direct, err := openDirect(ctx, target)
	if search.Stop() {
		return direct, err
	}
	cancel()
	if detour := <-found; detour != nil {
		if err != nil {
			return detour, nil
		}
		detour.close()
	}
	return direct, err
}

// openDetour returns a lane through a broker that reaches the target, or nil if there is none. It
// checks that first, because a batch sent towards a dead leader would have an unknown outcome.
func openDetour(ctx context.Context, target *routing.Target, log batch.LogID, attempts *link.Attempts) *leaderLane {
	for _, via := range target.Detours() {
		ctx, done := attempts.Next(ctx, target.Waits())
		l, err := openLeaderLane(ctx, via, link.Forwarding)
		if err == nil {
			err = l.handshake(ctx, func() error {
				err := ask(l.lane, probeOf(log, target.Shards[0]), &wire.ProducerLast{})
				if e := code.From(err); e != nil && e.Class == Fatal && !connectionFault(e) {
					return nil // the leader has responded, and the publish gets the same error
				}
				return err
			})
		}
		done()
		if err == nil {
			return l
		}
	}
	return nil
}

// probeOf returns a request that changes nothing, needs only a publisher's grant, and succeeds only
// if the shard is served.
func probeOf(log batch.LogID, shard uint32) *wire.ProducerState {
	return &wire.ProducerState{Log: log, Shard: shard, Producer: 1}
}

// askAsPublisher makes one attempt at a request on the path that publishes take.
func (c *Client) askAsPublisher(ctx context.Context, f *wire.ProducerState, response wire.Frame) *Error {
	target, _ := c.router.Resolve(ctx, f.Log, f.Shard)
	l, err := openPublishLane(ctx, target, f.Log, openSolo)
	if err != nil {
		return target.Failed(err)
	}
	defer l.close()
	if err = l.handshake(ctx, func() error { return ask(l.lane, f, response) }); err != nil && ctx.Err() != nil {
		return ended(ctx, Refused, "%s", f.Type())
	}
	return code.From(err)
}
