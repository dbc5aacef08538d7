// SPDX-License-Identifier: Apache-2.0

package load

import (
	"context"
	"fmt"
	"math"
	"time"
)

// reuse is how many messages with the same stamp share one clock reading.
const reuse = 16

// receiver times one subscriber's deliveries.
type receiver struct {
	clock    clock
	recorder *recorder
	last     int64 // the stamp before
	now      int64
	used     int
}

func (r *receiver) receive(msg []byte) {
	if len(msg) < StampSize {
		return // a foreign message: counted, but its send time is unknown
	}
	at := Stamp(msg)
	if at != r.last || r.used == reuse {
		r.last, r.now, r.used = at, r.clock.now(), 0
	}
	r.used++
	r.recorder.record(r.now-at, 1)
}

func (r *run) subscribe(ctx context.Context, i int, replay bool, each func([]byte)) error {
	s, err := r.sys.Subscribe(ctx, Subscription{
		Index: i, Connection: i % r.spec.Connections, Replay: replay, Each: each,
		Fail: func(err error) {
			r.ruin(fmt.Errorf("subscriber %d: %w", i, err))
		},
	})
	if err != nil {
		return fmt.Errorf("open subscriber %d: %w", i, err)
	}
	r.subscriptions = append(r.subscriptions, s)
	return nil
}

// replay is Sub.
func (r *run) replay(ctx context.Context) (*Result, error) {
	if !r.spec.Prepared {
		if err := r.fill(ctx, r.spec.Messages); err != nil {
			return nil, fmt.Errorf("prepare: %w", err)
		}
	}
	if r.o.BeforeReplay != nil {
		if err := r.o.BeforeReplay(ctx); err != nil {
			return nil, fmt.Errorf("prepare: %w", err)
		}
	}
	open := func(ctx context.Context, i int, count func(int)) error {
		left := r.spec.Messages
		return r.subscribe(ctx, i, true, func([]byte) {
			if left > 0 { // the log may hold more than was requested
				left--
				count(1)
			}
		})
	}
	res, _, err := r.readStored(ctx, "replaying", r.spec.Subscribers, r.spec.Messages*int64(r.spec.Subscribers), open)
	return res, err
}

// opener opens reader i, which passes the number of its finished messages to count.
type opener func(ctx context.Context, i int, count func(n int)) error

// readStored measures from before the first reader opens until all together have counted want
// messages. If the run ends earlier, complete is false, and there may be a partial result.
func (r *run) readStored(ctx context.Context, phase string, readers int, want int64, open opener) (_ *Result, complete bool, _ error) {
	r.acked.Store(0)
	reading, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	r.endBy(ends{sending: giveUp, all: giveUp})
	done := make(chan struct{})
	count := func(n int) {
		if all := r.delivered.Add(int64(n)); all >= want && all-int64(n) < want {
			close(done)
		}
	}
	m := newMeter(r.o.ServerPID)
	begin := r.clock.now()
	watched := r.watch(ctx, watching{phase, &r.delivered, func() bool { return true }, []func(){m.look}}, giveUp)
	defer watched()
	for i := range readers {
		if err := open(reading, i, count); err != nil {
			return nil, false, r.because(err)
		}
	}
	var ended error
	select {
	case <-done:
	case <-reading.Done():
		ended = context.Cause(reading)
	}
	res := &Result{Seconds: float64(r.clock.now()-begin) / 1e9, Messages: r.delivered.Load(), Interrupted: ctx.Err() != nil}
	watched()
	if !res.Interrupted {
		res.Missing = max(0, want-res.Messages)
	}
	r.finish(res, m)
	if ended != nil && ctx.Err() == nil && (res.Messages == 0 || r.fatal.Load() != nil) {
		return nil, false, r.because(ended)
	}
	return res, ended == nil, nil
}

// durationOf caps ns so that a schedule cannot overflow.
func durationOf(ns int64) time.Duration { return time.Duration(min(ns, math.MaxInt64/2)) }
