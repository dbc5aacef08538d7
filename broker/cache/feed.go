// SPDX-License-Identifier: Apache-2.0

package cache

import (
	"context"
	"sync"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/clock/idletimer"
	"margay.dev/broker/internal/delivery/fanout"
	"margay.dev/broker/stream"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// feed serves one lane's watches on one shard. It has a single subscription, which selects the
// union of their filters, and also sends each watch's initial snapshot or history.
type feed struct {
	w       *Watcher
	id      uint32
	shard   *host.Shard
	permits chan struct{} // semaphore: one permit per pending request
	wake    chan struct{}

	mu       sync.Mutex
	requests []request
	closed   *code.Error // once set, new requests are refused with this error

	// Owned by run.
	sub        *stream.Subscription // nil before the first watch
	served     func()               // called when sub ends
	watches    map[*watch]struct{}
	counts     map[wire.Filter]int // number of watches per filter
	touched    map[wire.Filter]int // earlier counts of filters changed since the last register
	selection  *fanout.Selection   // the filters in counts, except FilterAll
	catching   []catchUp           // served round-robin
	idleUntil  time.Time           // pauses catch-ups while the shard loads its key index
	awaitsSlot bool                // all catch-ups wait for the history pool
	lister     lister
}

func newFeed(w *Watcher, id uint32, s *host.Shard) *feed {
	return &feed{
		w: w, id: id, shard: s, permits: make(chan struct{}, maxRequests), wake: make(chan struct{}, 1),
		watches: map[*watch]struct{}{}, counts: map[wire.Filter]int{}, touched: map[wire.Filter]int{},
	}
}

// ask queues a request. It blocks while too many are pending.
func (f *feed) ask(r request) *code.Error {
	select {
	case f.permits <- struct{}{}:
	case <-f.w.over:
		return errLaneClosed()
	}
	r.permit = true
	return f.put(r)
}

// put queues a request without blocking. It fails if the feed is closed.
func (f *feed) put(r request) *code.Error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed != nil {
		if r.permit {
			<-f.permits
		}
		return f.closed
	}
	f.requests = append(f.requests, r)
	wait.Signal(f.wake)
	return nil
}

// take removes and returns the pending requests.
func (f *feed) take() []request {
	f.mu.Lock()
	rs := f.requests
	f.requests = nil
	f.mu.Unlock()
	for i := range rs {
		if rs[i].permit {
			<-f.permits
		}
	}
	return rs
}

// run serves the feed until its shard, its lane or ctx ends.
func (f *feed) run(ctx context.Context) {
	f.w.stats.Feeds.Add(1)
	defer f.w.stats.Feeds.Add(-1)
	f.finish(f.serve(ctx))
}

// serve runs the feed's loop and returns the end to report. It returns nil if the lane is broken or
// the feed has retired.
func (f *feed) serve(ctx context.Context) *wire.End {
	progress := time.NewTimer(idletimer.Shorten(stream.ProgressEvery))
	defer progress.Stop()
	for {
		more, over, end := f.step(ctx)
		if over {
			return end
		}
		if more {
			select {
			case <-progress.C:
				f.tellProgress()
				progress.Reset(idletimer.Shorten(stream.ProgressEvery))
			default:
			}
			continue
		}
		if f.retire() {
			return nil
		}
		f.rest()
		select {
		case <-f.ready():
		case <-f.wake:
		case <-f.later():
		case <-ctx.Done():
		case <-progress.C:
			f.tellProgress()
			progress.Reset(idletimer.Shorten(stream.ProgressEvery))
		}
	}
}

// step does a bounded amount of work and does not wait for more.
func (f *feed) step(ctx context.Context) (more, over bool, end *wire.End) {
	if err := f.admit(ctx); err != nil {
		return false, true, endOf(err)
	}
	if f.sub == nil {
		if ctx.Err() != nil {
			return false, true, endOf(context.Cause(ctx))
		}
		return false, false, nil
	}
	live, over, end := f.sub.Step(ctx)
	if over {
		return false, true, end
	}
	busy, err := f.catchUp(ctx)
	if err != nil {
		return false, true, nil // the lane is broken
	}
	return live || busy, false, nil
}

func endOf(err error) *wire.End {
	e := code.From(err)
	return &wire.End{Code: e.Code, Message: e.Message}
}

// ready returns a channel that signals when the subscription has work.
func (f *feed) ready() <-chan struct{} {
	if f.sub == nil {
		return nil
	}
	return f.sub.Ready()
}

// later returns a channel that fires when a postponed catch-up is due, or nil if none is.
func (f *feed) later() <-chan time.Time {
	if len(f.catching) == 0 || f.sub.Throttled() || f.awaitsSlot {
		return nil
	}
	return time.After(time.Until(f.idleUntil))
}

func (f *feed) tellProgress() {
	if len(f.watches) > 0 {
		f.sub.Idle(time.Now())
	}
}

// errRetired refuses requests to a feed whose last watch has ended. The next watch gets a new feed.
var errRetired = code.New(code.Closed, "the shard's change feed has stopped")

// retire closes the feed if its last watch has ended and no request is pending.
func (f *feed) retire() bool {
	if f.sub == nil || len(f.watches) > 0 {
		return false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.requests) > 0 {
		return false
	}
	f.closed = errRetired
	return true
}

// rest releases the buffers that an idle feed does not need.
func (f *feed) rest() {
	if f.sub != nil {
		f.sub.Rest()
	}
	if len(f.catching) == 0 {
		f.lister, f.catching = lister{}, nil
	}
}

// add queues a frame. If the lane is broken, the next Step reports it.
func (f *feed) add(corr uint64, frame wire.Frame) { _ = f.sub.Add(corr, frame) }

// resume returns the offset and generation at which a watch that ends now can resume.
func (f *feed) resume(x *watch) (offset, generation uint64) {
	generation = f.shard.View().Generation
	switch {
	case x.how == wire.HowHistory && x.catching:
		return x.offset, generation
	case x.catching:
		return 0, 0 // a partial snapshot cannot be resumed
	}
	return max(x.from, f.sub.Next()), generation
}

// finish reports the end to the remaining watches and releases the feed's resources.
func (f *feed) finish(end *wire.End) {
	why := errLaneClosed()
	if end != nil && end.Code != 0 {
		why = code.New(end.Code, "%s", end.Message).Retry(retryFeed)
	}
	f.mu.Lock()
	retired := f.closed != nil
	if !retired {
		f.closed = why
	}
	f.mu.Unlock()
	defer f.w.without(f) // the next feed must not start before this one's last frame
	for _, r := range f.take() {
		switch {
		case !r.end:
			f.w.cfg.Refuse(r.watch.corr, why)
			f.w.forget(r.watch)
		case r.why == nil:
			f.w.cfg.Refuse(r.corr, noWatch(r.watch.id))
		}
	}
	if f.sub == nil {
		return
	}
	defer f.sub.Close()
	defer f.served()
	if end != nil && len(f.watches) > 0 {
		f.add(0, &wire.WatchEnd{
			Shard: f.id, Code: end.Code, Message: end.Message, Resume: f.sub.Next(), Generation: f.shard.View().Generation,
		})
		if end.Code != 0 {
			f.w.cfg.Ended(why)
		}
	}
	if f.sub.Flush() != nil || (end == nil && !retired) {
		f.w.fail(code.New(code.Closed, "writing to the watch's client failed"))
	}
	for x := range f.watches {
		f.w.forget(x)
	}
}
