// SPDX-License-Identifier: Apache-2.0

package load

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// workWindow is the minimum number of pushes in flight while the queue is being filled.
const workWindow = 2000

var errLeft = errors.New("messages were left after all of them had been settled")

// consume opens consumer i.
func (r *run) consume(ctx context.Context, i int, handle func([]byte), settled func(int)) error {
	c, err := r.queue.Consume(ctx, Consumer{
		Index: i, Connection: i % r.spec.Connections, MaxInFlight: r.spec.MaxInFlight, Handle: handle, Settled: settled,
		Fail: func(err error) { r.ruin(fmt.Errorf("consumer %d: %w", i, err)) },
	})
	if err != nil {
		return fmt.Errorf("open consumer %d: %w", i, err)
	}
	r.subscriptions = append(r.subscriptions, c)
	return nil
}

// work runs the Work workload: it pushes messages and then consumes them. The measurement lasts
// from before the first consumer opens until the last acknowledgement is confirmed.
func (r *run) work(ctx context.Context) (*Result, error) {
	r.windows = append(r.windows, newWindow(max(r.spec.Clients*r.spec.InFlight, workWindow)))
	if err := r.fill(ctx, r.spec.Messages); err != nil {
		return nil, fmt.Errorf("prepare: %w", err)
	}
	open := func(ctx context.Context, i int, count func(int)) error {
		return r.consume(ctx, i, func([]byte) {}, count)
	}
	res, complete, err := r.readStored(ctx, "working off", r.spec.Consumers, r.spec.Messages, open)
	if !complete {
		return res, err
	}
	if res.Messages > r.spec.Messages {
		return nil, fmt.Errorf("%d messages were settled, want %d", res.Messages, r.spec.Messages)
	}
	return res, r.nothingLeft(ctx)
}

// nothingLeft checks that the system also has no messages left: a counted acknowledgement may have
// been sent but not yet processed.
func (r *run) nothingLeft(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, r.o.Grace)
	defer cancel()
	ticks := time.NewTicker(tick / 5)
	defer ticks.Stop()
	for {
		left, err := r.queue.Left(ctx)
		switch {
		case err != nil:
			return fmt.Errorf("count the remaining messages: %w", err)
		case left == 0:
			return nil
		}
		select {
		case <-ticks.C:
		case <-ctx.Done():
			return fmt.Errorf("%w: %d", errLeft, left)
		}
	}
}

// handle runs the Handle workload. A message is in flight until its acknowledgement is confirmed,
// but its latency ends when it reaches a handler.
func (r *run) handle(ctx context.Context) (*Result, error) {
	shared := newWindow(r.spec.Clients * r.spec.InFlight)
	r.windows = []*window{shared}
	r.deliveries = newRecorders(r.spec.Consumers)
	for i := range r.spec.Consumers {
		rec := &receiver{clock: r.clock, recorder: r.deliveries.of(i)}
		if err := r.consume(ctx, i, func(msg []byte) {
			rec.receive(msg)
			r.delivered.Add(1)
		}, shared.give); err != nil {
			return nil, err
		}
	}
	return r.measureDeliveries(ctx, HandlerSent, HandlerScheduled)
}
