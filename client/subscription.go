// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"iter"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Subscription reads a stream's records in order within each shard. It resumes without gaps or
// repeats after a lost connection, restart or failover, and always reports why it ended.
type Subscription struct {
	c     *Client
	name  string
	cfg   subscribeConfig
	log   batch.LogID
	keep  wire.Keep
	inbox *inbox

	callbacks callbacks

	ctx    context.Context //nolint:containedctx // the lifetime of the subscription, ended by Close
	cancel context.CancelFunc
	wg     sync.WaitGroup
	// over is closed when no more records will arrive. err is then final, and nil at the end
	// requested by UntilMark.
	over chan struct{}
	// gone is closed when all legs have ended, so that no commit can succeed.
	gone chan struct{}
	err  *Error

	shards        []*shardState // in order of the shard; guarded by turn once the legs run
	legs          legCounts
	ending        sync.Once
	receiving     context.Context //nolint:containedctx // the lifetime of the legs, ended by the first that fails
	stopReceiving context.CancelFunc

	resumed bool // read-only once the subscription is created

	commits commits
	holder  atomic.Pointer[wire.Holder] // a durable subscription's holder, once it has opened its name

	turn    sync.Mutex // held by the reader for one record; guards what follows and the reader's side of the shards
	current entry
	records batch.Reader
	sliced  batch.SliceReader // replaces records while current is a slice
	reading bool
	broken  *Error // a decoding error or a takeover, either of which ends the reading at once
	// holdings are the returned records of a durable subscription that do not count as read yet.
	holdings map[*holding]struct{}
}

// Subscribe subscribes to a stream. By default it reads every new record from all shards, and catches
// up from the log if the reader falls behind. ctx bounds only the set-up; the subscription runs until
// [Subscription.Close] or a fatal error.
func (c *Client) Subscribe(ctx context.Context, name string, opts ...SubscribeOption) (*Subscription, error) {
	cfg := newSubscribeConfig(opts)
	info, e := c.lookup(ctx, name)
	if e != nil {
		return nil, e
	}
	follows := cfg.widen(info)
	if e := cfg.check(name, len(info.Shards)); e != nil {
		return nil, e
	}
	if cfg.position != nil && cfg.position.log != info.Log {
		return nil, code.New(code.BadRequest, "subscribe %s: the position belongs to another log, perhaps to a deleted one of this name", name)
	}
	if e := c.checkFutureStart(ctx, name, &cfg); e != nil {
		return nil, e
	}
	s := &Subscription{
		c: c, name: info.Name, cfg: cfg, log: info.Log, keep: info.Keep, inbox: newInbox(cfg.receiveBuffer),
		over: make(chan struct{}), gone: make(chan struct{}), callbacks: callbacks{client: &c.callbacks},
	}
	chosen := cfg.chosen(len(info.Shards))
	s.cfg.partial = leavesOutAdded(info, chosen)
	for _, shard := range chosen {
		sh := &shardState{id: shard, start: cfg.start(shard), opening: true}
		if cfg.hasDurableToken() {
			sh.placeAtStart()
		}
		s.shards = append(s.shards, sh)
	}
	s.ctx, s.cancel = context.WithCancel(c.ctx)
	s.receiving, s.stopReceiving = context.WithCancel(s.ctx)
	ctx, cancel := withDefaultTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	legs, streams, e := s.connect(ctx, info)
	if e != nil {
		s.cancel()
		s.wg.Wait()
		return nil, e.InLog(name)
	}
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		closeStreams(streams)
		s.cancel()
		s.wg.Wait()
		return nil, errClosed("the client")
	}
	c.subscriptions[s] = struct{}{}
	for i, leg := range legs {
		leg.use(streams[i])
		s.wg.Go(func() { leg.run(streams[i]) })
	}
	if s.cfg.durable != "" && !s.cfg.manualCommit {
		s.wg.Go(s.autoCommit)
	}
	c.mu.Unlock()
	if follows {
		c.watchShards(s.receiving, info, s.addShards)
	}
	return s, nil
}

// Records iterates over the records. Iteration ends after an error: either ctx ended or the
// subscription did. After a break or the end of ctx, a new iteration resumes with the next record.
// The iteration ends without an error only with [UntilMark].
//
// Keys, values and headers point into the received batch. They stay valid but must not be modified.
// A retained record keeps its whole batch in memory, so copy it before keeping it for long.
func (s *Subscription) Records(ctx context.Context) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		given := &holding{}
		defer s.leave(given)
		for {
			s.asked(given)
			var rec Record
			ok, err := s.read(ctx, &rec, given)
			if err != nil {
				yield(Record{}, err.InLog(s.name))
				return
			}
			if !ok || !yield(rec, nil) {
				return
			}
		}
	}
}

// Batches is like [Subscription.Records], but yields the records that have arrived, from 1 to limit, without
// waiting for more. [Subscription.Position] is then the token after the batch, so a read model can store both
// in one transaction. With [Durable], a batch counts as read when the next is requested. Each batch is a new
// slice.
func (s *Subscription) Batches(ctx context.Context, limit int) iter.Seq2[[]Record, error] {
	return func(yield func([]Record, error) bool) {
		if limit < 1 {
			yield(nil, code.New(code.BadRequest, "read %s in batches of %d records: want at least 1", s.name, limit))
			return
		}
		given := &holding{}
		defer s.leave(given)
		for {
			s.asked(given)
			var first Record
			ok, err := s.read(ctx, &first, given)
			if err != nil {
				yield(nil, err.InLog(s.name))
				return
			}
			if !ok || !yield(s.appendArrived([]Record{first}, limit, given), nil) {
				return
			}
		}
	}
}

// appendArrived appends received records until recs has limit of them.
func (s *Subscription) appendArrived(recs []Record, limit int, given *holding) []Record {
	for len(recs) < limit {
		var rec Record
		// The position includes recs, so they must precede an error. The next pull returns it again.
		if ok, _ := s.pull(&rec, given); !ok {
			break
		}
		recs = append(recs, rec)
	}
	return recs
}

// read fills rec, which must be zero, with the next record. ok is false at the requested end.
func (s *Subscription) read(ctx context.Context, rec *Record, given *holding) (ok bool, err *Error) {
	for {
		if ctx.Err() != nil {
			return false, s.explain(ended(ctx, Refused, "read %s", s.name))
		}
		if s.ctx.Err() != nil || s.callbacks.closing.Load() {
			return false, errClosed("the subscription")
		}
		if ok, err := s.pull(rec, given); ok || err != nil {
			return ok, err
		}
		select {
		case <-s.inbox.ready:
		case <-s.over:
			// Deliver buffered records before the error, unless dropUnread has preceded it.
			if ok, err := s.pull(rec, given); ok || err != nil {
				return ok, err
			}
			return false, s.err
		case <-s.ctx.Done():
		case <-ctx.Done():
		}
	}
}

// pull takes the next record from the received batches.
func (s *Subscription) pull(rec *Record, given *holding) (bool, *Error) {
	s.turn.Lock()
	defer s.turn.Unlock()
	for {
		if s.broken != nil {
			return false, s.broken
		}
		if s.reading {
			ok, err := s.decode(rec)
			if ok || err != nil {
				s.broken = err
				if ok {
					s.markReturned(given, rec)
				}
				return ok, err
			}
			s.reading = false
			s.current = entry{}
			s.records.Reset(nil)
			s.sliced.Reset(nil)
		}
		e, ok := s.inbox.take()
		if !ok {
			return false, nil
		}
		switch e.kind {
		case entryRecords:
			s.current, s.reading = e, true
			if e.slice != nil {
				s.sliced.Reset(e.slice)
			} else {
				s.records.Reset(e.batch)
			}
		case entryGap:
			e.shard.told(&e)
		case entryProgress:
			// Do not advance past an unreported gap, or a resumed subscription would never report
			// it.
			if e.shard.gap == nil {
				e.shard.next, e.shard.generation = e.to, e.generation
			}
		}
	}
}

// decode reads the next record of the current batch that is for this subscription.
func (s *Subscription) decode(rec *Record) (bool, *Error) {
	e := &s.current
	for {
		var b batch.Record
		ok, offset, err := s.nextStored(&b)
		if err != nil {
			return false, code.New(code.CorruptBatch, "read %s shard %d from offset %d: %w", s.name, e.shard.id, e.shard.next, err)
		}
		if !ok {
			return false, nil
		}
		if offset < e.from || offset >= e.to {
			continue
		}
		// A record that has been buffered for its whole TTL has expired, whatever the clocks say.
		if b.TTL > 0 && time.Since(e.received) >= b.TTL {
			if e.shard.gap == nil {
				e.shard.next, e.shard.generation = offset+1, e.generation
			}
			continue
		}
		if b.Headers != nil {
			b.Headers = append([]Header(nil), b.Headers...) // the reader reuses the slice
		}
		// A composite literal would be built and then copied, which is measurably slower.
		rec.Key, rec.Value, rec.Headers = b.Key, b.Value, b.Headers
		rec.Timestamp, rec.AppendTime = time.UnixMicro(b.Timestamp), time.UnixMicro(e.appendTime())
		rec.Delay, rec.TTL, rec.Priority = b.Delay, b.TTL, b.Priority
		rec.Shard, rec.Offset, rec.Generation, rec.Gap = e.shard.id, offset, e.generation, e.shard.gap
		rec.restore()
		e.shard.gap, e.shard.cutsPassed = nil, e.shard.cutsTaken
		e.shard.next, e.shard.generation = offset+1, e.generation
		return true, nil
	}
}

func (s *Subscription) nextStored(rec *batch.Record) (ok bool, offset uint64, err error) {
	if s.current.slice != nil {
		ok, err = s.sliced.Next(rec)
		return ok, s.sliced.Offset(), err
	}
	ok, err = s.records.Next(rec)
	return ok, s.records.Offset(), err
}

// Position returns an opaque token for the position after the last returned record in each shard.
// Pass it to [FromPosition] to resume, in this process or another.
func (s *Subscription) Position() string {
	s.turn.Lock()
	defer s.turn.Unlock()
	p := position{log: s.log, shards: make([]shardPosition, len(s.shards)), partial: s.cfg.partial}
	for i, sh := range s.shards {
		p.shards[i] = shardPosition{shard: sh.id, next: sh.next, generation: sh.generation}
	}
	return p.String()
}

// PendingGaps returns, by shard, the gaps not yet reported because no record has followed them.
// Check it when reading ends.
func (s *Subscription) PendingGaps() map[uint32]Gap {
	s.turn.Lock()
	defer s.turn.Unlock()
	gaps := map[uint32]Gap{}
	for _, sh := range s.shards {
		if sh.gap != nil {
			gaps[sh.id] = *sh.gap
		}
	}
	return gaps
}

// Lag returns the number of committed records not yet read, according to the brokers' latest
// reports. Offsets that a repair has reserved do not count, unless the broker has failed to report
// them. Lost records may count; see [Holes].
func (s *Subscription) Lag() uint64 {
	s.turn.Lock()
	defer s.turn.Unlock()
	var lag uint64
	for _, sh := range s.shards {
		holes := sh.holes.Load()
		if holes == nil {
			holes = &wire.Holes{}
		}
		lag += holes.Outside(sh.next, sh.mark.Load())
	}
	return lag
}

// Close ends the subscription and waits for its goroutines. A durable subscription first spends up
// to 2 s committing its position. Unread records can still be read by resuming from
// [Subscription.Position].
//
// Inside [OnStatus], Close only starts closing. Call it again from another goroutine to wait.
func (s *Subscription) Close() {
	if s.callbacks.inside() {
		s.callbacks.closeLater(s.Close)
		return
	}
	s.commitOnClose()
	s.cancel()
	s.wg.Wait()
	s.c.mu.Lock()
	delete(s.c.subscriptions, s)
	s.c.mu.Unlock()
}
