// SPDX-License-Identifier: Apache-2.0

// Package stream serves subscriptions. It reads history from the log at the subscriber's pace, then
// switches to live batches without a gap or repeat. A slow subscriber never blocks a publisher.
//
// History is read in the broker's [historypool.Pool]. A subscription never blocks on the pool, because
// its other shards may be live, and it holds no permit while it writes. Nor does it block on the object
// store: a part that needs a fetch is left out until that has ended.
//
// This package is not an API: it changes freely between releases.
package stream

import (
	"context"
	"errors"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/clock/idletimer"
	"margay.dev/broker/internal/delivery/fanout"
	"margay.dev/broker/internal/reading/historypool"
	"margay.dev/broker/internal/tiering/tierread"
	"margay.dev/wire"
	"margay.dev/wire/code"
)

const (
	readChunk = 256 << 10      // bytes of history per shard and iteration
	liveChunk = 256 << 10      // bytes of live batches per iteration
	coalesce  = 64 << 10       // small frames are joined up to this size
	maxAhead  = 24 * time.Hour // a start time further in the future is a mistake in its unit
)

// ProgressEvery is the interval at which an idle subscription checks its position, and reports it.
const ProgressEvery = 5 * time.Second

// Lane receives a subscription's frames. A write blocks on the subscriber, at most until its
// progress deadline.
type Lane interface {
	Write(parts ...[]byte) error
}

// Part is one shard of a subscription.
type Part struct {
	Start wire.Start
	Shard *host.Shard
	// ForKafka is set if the subscriber is a Kafka listener. It gets no relocated record that is a
	// [batch.Metas.IsSilentExpiry], because a slice does not state its origin.
	ForKafka bool
}

// part is a subscription's position in one shard.
type part struct {
	id    uint32
	shard *host.Shard
	seq   uint64 // next batch to read from the log while not live
	next  uint64 // next offset to deliver
	after int64  // batches appended before this time are skipped
	until uint64 // offset to stop at, if the subscription has an end
	epoch uint64 // the epoch of the subscription's cursor
	live  bool
	done  bool
	kafka bool // Part.ForKafka
	// skipped is set if the subscriber may not know that its position has passed a skip.
	skipped bool
	// readBytes is the size of the next read of the log, if records are too small for a whole readChunk.
	readBytes int
	// seeks is set if seq may be far before the batch of next, which only the object store can tell.
	seeks bool
	fetch tierread.Waiter

	reported    wire.Progress // the latest Progress frame, if hasReported is set
	hasReported bool

	replay replay
}

// Subscription is an open subscription.
type Subscription struct {
	lane  Lane
	queue *fanout.Queue
	sel   *fanout.Selection
	keep  []int
	parts []*part
	byID  map[uint32]*part
	ends  bool // stop at each part's until
	feed  bool // see OpenFeed
	stop  fanout.Policy
	out   []byte
	taken fanout.Taken

	durable *durable // nil: it has no cursor
	notes   notes
	tally   tally
	stats   *Stats

	throttle throttle
	credit   credit

	job   *historypool.Job // nil before the first read of history
	first int              // index of the part that reads history first in the next step
}

// ended is the error that stops a subscription. reason is nil for a normal or requested end.
type ended struct{ reason *code.Error }

func (e *ended) Error() string { return "subscription ended" }

// Open resolves where the subscription starts in each shard, registers it, and returns the response
// to send. Nothing is delivered before Serve.
func Open(ctx context.Context, lane Lane, req *wire.Subscribe, parts []Part, now time.Time, d Durable) (*Subscription, *wire.Subscribed, error) {
	if err := checkLimits(req); err != nil {
		return nil, nil, err
	}
	policy := policyOf(req.Policy)
	s := &Subscription{
		lane: lane, ends: req.UntilMark, stop: policy, byID: make(map[uint32]*part, len(parts)),
		notes: notes{permits: make(chan struct{}, maxCommits)},
	}
	s.credit.limited = req.HasCredit
	s.credit.bytes.Store(int64(req.Credit))
	s.sel = fanout.NewSelection(req.Filters)
	s.queue = fanout.NewQueue(fanout.Limits{Records: int(req.QueueRecords), Bytes: int(req.QueueBytes)}, policy, s.sel)
	if req.Durable != "" {
		ok, err := s.openDurable(ctx, req, parts, now, d)
		if err != nil {
			s.Close()
			return nil, nil, err
		}
		return s, ok, nil
	}
	if err := fetchStartTimes(ctx, parts); err != nil {
		return nil, nil, err
	}
	ok := &wire.Subscribed{}
	for _, p := range parts {
		started, err := s.start(ctx, p, now)
		if err = checkStart(p, err); err != nil {
			s.Close()
			return nil, nil, err
		}
		ok.Shards = append(ok.Shards, started)
	}
	return s, ok, nil
}

// Close removes the subscription from every hub and releases its cursor.
func (s *Subscription) Close() {
	s.leave()
	if s.durable != nil {
		s.durable.hold.release()
	}
}

func (s *Subscription) leave() {
	s.job.End()
	for _, p := range s.parts {
		p.shard.Hub().Leave(s.queue)
	}
}

// Serve delivers until the subscription ends, the lane breaks or ctx is done. It returns the End
// frame to send, or nil if the lane is broken.
func (s *Subscription) Serve(ctx context.Context) *wire.End {
	defer s.leave()
	defer s.count()
	progress := time.NewTimer(idletimer.Shorten(ProgressEvery))
	defer progress.Stop()
	for {
		more, over, end := s.Step(ctx)
		if over {
			return end
		}
		if more {
			select {
			case <-progress.C: // a filtered reader of a long history gets little else
				s.progress()
				progress.Reset(idletimer.Shorten(ProgressEvery))
			default:
			}
			continue
		}
		select {
		case <-s.queue.Ready():
			continue
		case <-ctx.Done():
		case <-progress.C:
			s.Idle(time.Now())
		}
		progress.Reset(idletimer.Shorten(ProgressEvery))
	}
}

// Step delivers some of the available data without waiting, and reports whether more may be ready.
// If over is true, end is the frame to send, or nil if the lane is broken.
func (s *Subscription) Step(ctx context.Context) (more, over bool, end *wire.End) {
	s.takeNotes()
	more, err := s.turn(ctx)
	s.job.Release()
	if e := s.flush(); err == nil { // the end follows earlier deliveries
		err = e
	}
	if err != nil && errors.Is(err, ctx.Err()) {
		err = context.Cause(ctx)
	}
	if err != nil {
		return false, true, s.end(err)
	}
	s.count()
	if ctx.Err() != nil {
		return false, true, s.end(context.Cause(ctx))
	}
	return more, false, nil
}

// Waits reports whether nothing has arrived since the last Step, so that Serve would sleep.
func (s *Subscription) Waits() bool {
	select {
	case <-s.queue.Ready():
		return false
	default:
		return true
	}
}

// Idle queues a progress report, as Serve does periodically. The next Step sends it.
func (s *Subscription) Idle(now time.Time) {
	s.releaseQueue()
	s.progress()
	s.touch(now)
}

// turn delivers some of the available data and reports whether more may be ready.
func (s *Subscription) turn(ctx context.Context) (more bool, err error) {
	if s.outOfCredit() {
		return false, s.shardEnded()
	}
	if s.checkQuota(); s.Throttled() {
		return false, nil
	}
	s.queue.Take(&s.taken, min(liveChunk, s.stepBytes()))
	// This follows Take, so that nothing that was published after the end of a grant is delivered.
	if err := ctx.Err(); err != nil {
		return false, err
	}
	for i := range s.taken.Deliveries {
		if err := s.live(&s.taken.Deliveries[i]); err != nil {
			return false, err
		}
	}
	more = len(s.taken.Deliveries) > 0
	if s.taken.Skipped {
		for _, p := range s.parts {
			p.skipped = true
		}
	}
	for _, id := range s.taken.Left {
		if s.stop == fanout.Disconnect {
			s.tally.slow++
			return false, &ended{code.New(code.SlowConsumer, "the subscription's queue is full").With(code.DetailShard, uint64(id))}
		}
		s.byID[id].live = false
		s.tally.catchUps++
	}
	for _, err := range s.taken.Ended {
		return false, err
	}
	busy, err := s.histories(ctx)
	if err != nil {
		return false, err
	}
	s.reportSkips()
	done := s.ends
	for _, p := range s.parts {
		if s.ends && p.next >= p.until {
			p.done = true
		}
		done = done && p.done
	}
	if done {
		return false, &ended{}
	}
	return more || busy, nil
}

// live delivers one thing from the queue.
func (s *Subscription) live(d *fanout.Delivery) error {
	p := s.byID[d.Shard]
	if d.NextOffset <= p.next || p.done {
		return nil
	}
	if d.AppendTime < p.after {
		p.next = d.NextOffset
		return nil
	}
	if !d.Lost.Empty() {
		s.gap(p, d.Lost.From, d.Lost.To, wire.GapDropped)
	}
	frame := d.Frame
	if frame == nil {
		s.gap(p, d.BaseOffset, d.NextOffset, wire.GapUnreadable)
	}
	p.next, p.seq = d.NextOffset, d.Sequence+1
	if frame == nil {
		return nil
	}
	if d.Expires != 0 && d.Expires <= p.shard.Now() { // records expired while queued
		if s.keep, _ = s.sel.Select(d.Batch, p.shard.Now(), s.keep[:0]); len(s.keep) == 0 {
			return nil
		}
		return s.sendSlice(p, d.Batch, p.slice(p.shard.View().Ceiling, d.Batch, s.keep))
	}
	s.tally.delivery(d.Records, len(frame))
	return s.write(frame)
}

// gap reports the part of [from, to) that the subscriber has not passed yet as undeliverable.
func (s *Subscription) gap(p *part, from, to uint64, why wire.GapReason) {
	from = max(from, p.next)
	if to <= from {
		return
	}
	if why == wire.GapRetention && !p.shard.View().Misses(from, to) {
		p.next = to
		p.skipped = true
		return
	}
	s.out = wire.AppendFrame(s.out, 0, &wire.Gap{Shard: p.id, From: from, To: to, Reason: why})
	s.tally.gap(why, p.shard.Unreserved(from, to))
	p.next = to
}

// write sends frame bytes in order, joining small ones.
func (s *Subscription) write(b []byte) error {
	if len(s.out)+len(b) <= coalesce {
		s.out = append(s.out, b...)
		return nil
	}
	if len(b) <= coalesce/4 {
		if err := s.flush(); err != nil {
			return err
		}
		s.out = append(s.out, b...)
		return nil
	}
	err := s.send(s.out, b)
	s.out = s.out[:0]
	return err
}

func (s *Subscription) flush() error {
	if len(s.out) == 0 {
		return nil
	}
	err := s.send(s.out)
	s.out = s.out[:0]
	if cap(s.out) > 2*coalesce {
		s.out = nil
	}
	return err
}

// send writes to the lane. That may block, so the subscription must neither hold nor get a permit meanwhile.
func (s *Subscription) send(parts ...[]byte) error {
	s.job.Suspend()
	defer s.job.Release()
	for _, p := range parts {
		s.credit.bytes.Add(-int64(len(p)))
	}
	return s.lane.Write(parts...)
}

// end converts the reason why a subscription stopped into its End frame.
func (s *Subscription) end(err error) *wire.End {
	var (
		done   *ended
		typed  *code.Error
		reason *code.Error
	)
	switch {
	case errors.As(err, &done):
		reason = done.reason
	case errors.Is(err, context.Canceled): // the subscriber asked for it
	case errors.As(err, &typed):
		reason = typed
	default:
		return nil
	}
	e := &wire.End{Shard: wire.AllShards}
	if reason != nil {
		e.Code, e.Message = reason.Code, reason.Message
		if at, ok := reason.Details.Get(code.DetailShard); ok {
			e.Shard = uint32(at)
		}
	}
	for _, p := range s.parts {
		e.Resume = append(e.Resume, wire.Resume{Shard: p.id, Offset: p.next, Generation: p.shard.View().Generation})
	}
	return e
}
