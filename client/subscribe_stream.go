// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"fmt"
	"time"

	"margay.dev/client/internal/frames"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

const (
	corrSubscribe uint64 = 1
	// Deliveries up to arenaBelow bytes share allocations of arenaChunk bytes. A small receive buffer
	// gets smaller chunks or none. A retained record pins at most one chunk.
	arenaChunk = 64 << 10
	arenaBelow = 4 << 10
	// maxStrikes is the number of consecutive fatal connection errors that end a subscription.
	maxStrikes = 3
)

// settle returns the error that ends the subscription, or nil to retry.
func (s *subscribeLeg) settle(e *Error) *Error {
	if end := s.judge(e); end != nil {
		return end
	}
	if e.Class != Fatal || e.Code == code.Cut || e.Code == code.OutOfRange {
		return nil
	}
	// The error is fatal, but a failing connection or broker may have caused it.
	var at uint64
	for _, sh := range s.shards {
		at += sh.receive
	}
	if at != s.struckAt {
		s.strikes, s.struckAt = 0, at
	}
	if s.strikes++; s.strikes >= maxStrikes {
		return e
	}
	return nil
}

func (s *subscribeLeg) judge(e *Error) *Error {
	shard := s.concerned(&e.Details)
	switch e.Code {
	case code.Cut:
		at, known := e.Details.Get(code.DetailResumeAt)
		if shard == nil || !known {
			return e
		}
		s.enqueue(shard.cut(at, e.Generation))
		return nil
	case code.OutOfRange:
		if shard == nil {
			return e
		}
		if !s.cfg.skipLost {
			return s.explainOutOfRange(shard, e)
		}
		if entry, ok := shard.outOfRange(&e.Details); ok {
			s.inbox.put(entry)
			return nil
		}
		return e
	case code.SlowConsumer:
		if s.cfg.policy == PolicyDisconnect {
			return e // as the policy requests
		}
		return nil
	case code.Unauthenticated:
		if s.c.renews() {
			return nil // the next connection uses a renewed token
		}
		return e
	case code.Protocol, code.CorruptBatch, code.Closed:
		return nil // blame the connection, unless the error repeats
	default:
		if e.Class == Fatal {
			return e
		}
		return nil
	}
}

// concerned is the shard that an error is about.
func (s *subscribeLeg) concerned(d *code.Details) *shardState {
	if id, ok := d.Get(code.DetailShard); ok {
		return s.shard(uint32(id))
	}
	if len(s.shards) == 1 {
		return s.shards[0]
	}
	return nil
}

func (s *subscribeLeg) enqueue(e entry, ok bool) {
	if !ok {
		return
	}
	if e.kind == entryGap && e.reason == GapCut {
		s.commits.cut(e.shard.id, truncation{e.from, e.generation})
	}
	s.inbox.put(e)
}

func (s *subscribeLeg) subscribe(st *subscribeStream) error {
	req := &wire.Subscribe{
		Log: s.log, Policy: s.cfg.policy, QueueRecords: s.cfg.queueRecords, QueueBytes: s.cfg.queueBytes, UntilMark: s.cfg.untilMark,
		Filters: s.cfg.filters, Durable: s.cfg.durable,
	}
	for _, sh := range s.shards {
		if !sh.over || s.cfg.durable != "" { // a finished shard still takes commits
			req.Shards = append(req.Shards, sh.resume())
		}
	}
	// A request for all shards opens the name again. One for some shards must not displace a newer
	// holder, which would then end without this subscription having the other shards.
	holder := s.holder.Load()
	opens := holder == nil || len(s.shards) == len(s.currentShards())
	if !opens {
		req.Holder = *holder
	}
	// Other subscriptions await no response, so the transport's flow control suffices for them.
	if s.cfg.durable != "" {
		req.HasCredit = true
		st.credit, req.Credit = newLaneCredit(st.lane, s.inbox)
	}
	var ok wire.Subscribed
	if _, err := st.request("subscribe", corrSubscribe, req, &ok); err != nil {
		return err
	}
	if opens && ok.Durable && len(ok.Shards) > 0 {
		at := ok.Shards[0]
		s.holder.Store(&wire.Holder{Shard: at.Shard, Generation: at.Generation, Epoch: at.Epoch})
	}
	return s.place(&ok, len(req.Shards))
}

func (s *subscribeLeg) place(ok *wire.Subscribed, asked int) error {
	for _, at := range ok.Shards {
		sh := s.shard(at.Shard)
		if sh == nil {
			return code.New(code.Protocol, "subscribe: the response includes shard %d, which was not requested", at.Shard)
		}
		if sh.opening && at.Resumed {
			if err := s.checkToken(sh, at); err != nil {
				return err
			}
			s.resumed = true
		}
		if sh.placed && at.Offset > sh.receive { // another holder has advanced the cursor
			s.enqueue(sh.progress(at.Offset, at.Generation))
		}
		if !at.Resumed && !sh.placed {
			sh.notBefore = s.cfg.startTime()
		}
		sh.place(at, s.cfg.untilMark)
		s.placed(at)
		sh.mark.Store(at.Latest)
	}
	for _, sh := range s.shards {
		if !sh.placed {
			return code.New(code.Protocol, "subscribe: the response omits shard %d (%d requested, %d returned)", sh.id, asked, len(ok.Shards))
		}
	}
	return nil
}

// receive reads a stream until it fails or enough returns true.
func (s *subscribeLeg) receive(st *subscribeStream, enough func() bool) error {
	stop := context.AfterFunc(s.receiving, st.close)
	defer stop()
	granting, stopGranting := context.WithCancel(s.receiving)
	defer stopGranting()
	s.returnCredit(granting, st, 0) // the Subscribe may have granted none
	var small []byte
	for !enough() {
		h, err := st.lane.ReadSupported()
		if err != nil {
			return err
		}
		switch h.Type {
		case wire.TypeDeliver, wire.TypeDeliverSlice:
			err = s.receiveBatches(st, h)
		default:
			if h.Size > frames.MaxSmall {
				return code.New(code.Protocol, "frame %s: body of %d bytes is too large", h.Type, h.Size)
			}
			if small, err = st.lane.AppendBody(small[:0]); err == nil {
				err = s.receiveNote(st, h, small)
			}
		}
		if err != nil {
			return err
		}
		st.useful = true
		s.returnCredit(granting, st, wire.HeaderSize+int64(h.Size))
	}
	return nil
}

func (s *subscribeLeg) receiveBatches(st *subscribeStream, h wire.Header) error {
	// Wait before reading, so that a slow reader causes backpressure instead of using memory.
	if err := s.awaitSpace(st, int64(h.Size)); err != nil {
		return err
	}
	body := s.allocate(int(h.Size))
	if err := st.lane.ReadBody(body); err != nil {
		return err
	}
	if h.Type == wire.TypeDeliverSlice {
		var d wire.DeliverSlice
		if err := d.Parse(body); err != nil {
			return err
		}
		return s.receiveAll(d.Shard, d.Mark, d.Slices, func(sh *shardState, rest []byte) (entry, bool, int, error) {
			b, err := batch.CheckSlice(rest)
			if err != nil {
				return entry{}, false, 0, err
			}
			e, ok := sh.deliverSlice(b, len(b))
			return e, ok, len(b), nil
		})
	}
	var d wire.Deliver
	if err := d.Parse(body); err != nil {
		return err
	}
	return s.receiveAll(d.Shard, d.Mark, d.Batch, func(sh *shardState, rest []byte) (entry, bool, int, error) {
		b, err := batch.CheckStored(rest)
		if err != nil {
			return entry{}, false, 0, err
		}
		e, ok := sh.deliver(b, len(b))
		return e, ok, len(b), nil
	})
}

// receiveAll queues the batches or slices of a delivery.
func (s *subscribeLeg) receiveAll(shard uint32, mark uint64, rest []byte, next func(*shardState, []byte) (entry, bool, int, error)) error {
	sh := s.shard(shard)
	if sh == nil {
		return code.New(code.Protocol, "received records of shard %d, which was not requested", shard)
	}
	sh.mark.Store(mark)
	now := time.Now()
	for len(rest) > 0 {
		e, ok, n, err := next(sh, rest)
		if err != nil {
			return code.New(code.CorruptBatch, "decode records of shard %d from offset %d: %w", shard, sh.receive, err)
		}
		rest, e.received = rest[n:], now
		s.enqueue(e, ok)
	}
	return nil
}

func (s *subscribeLeg) allocate(n int) []byte {
	chunk := min(arenaChunk, s.cfg.receiveBuffer/64)
	if n > arenaBelow || chunk <= arenaBelow {
		return make([]byte, n)
	}
	if n > len(s.arena) {
		s.arena = make([]byte, chunk)
	}
	out := s.arena[:n:n]
	s.arena = s.arena[n:]
	return out
}

// receiveNote takes a frame without records.
func (s *subscribeLeg) receiveNote(st *subscribeStream, h wire.Header, body []byte) error {
	if err := s.awaitSpace(st, 0); err != nil {
		return err
	}
	switch h.Type {
	case wire.TypeGap:
		var g wire.Gap
		if err := g.Parse(body); err != nil {
			return err
		}
		return s.receiveGap(&g)
	case wire.TypeProgress:
		var p wire.Progress
		if err := p.Parse(body); err != nil {
			return err
		}
		if sh := s.shard(p.Shard); sh != nil {
			sh.mark.Store(p.Mark)
			s.enqueue(sh.progress(p.Next, p.Generation))
		}
	case wire.TypeEnd:
		var e wire.End
		if err := e.Parse(body); err != nil {
			return err
		}
		return s.receiveEnd(&e)
	case wire.TypeCommitted:
		return orNil(s.settled(h.Corr, nil))
	case wire.TypeError:
		err := frames.Error(body)
		if h.Corr >= corrCommit {
			return orNil(s.settled(h.Corr, code.From(err)))
		}
		return err
	default:
		return frames.Unexpected(h, "subscribe")
	}
	return nil
}

// receiveGap queues a gap for the reader, or returns the error that ends the subscription instead.
func (s *subscribeLeg) receiveGap(g *wire.Gap) error {
	sh := s.shard(g.Shard)
	if sh == nil {
		return nil
	}
	if from, to, ok := sh.unread(g.From, g.To); ok && g.Reason == wire.GapRetention && !s.passesDeleted() {
		// The broker refuses a subscription that resumes at this position, and a running one must not differ.
		return s.errOvertaken(sh, from, to).With(code.DetailEarliest, g.To)
	}
	s.enqueue(sh.skip(g.From, g.To, GapReason(g.Reason)))
	return nil
}

// errOvertaken returns the error for the offsets [from, to), which were deleted before they were read.
func (s *Subscription) errOvertaken(sh *shardState, from, to uint64) *Error {
	remedy := "use SkipLost (skip_lost)"
	if s.cfg.durable != "" {
		remedy = fmt.Sprintf("run `margay stream cursor-skip-lost %s %s`, or %s", s.name, s.cfg.durable, remedy)
	}
	return code.New(code.OutOfRange, "read %s: offsets %d to %d of shard %d were deleted before they were read: to continue after them, %s",
		s.name, from, to-1, sh.id, remedy).With(code.DetailShard, uint64(sh.id))
}

// explainOutOfRange names the remedy if a broker has refused to create a cursor at the start of an added shard.
// A name that has a cursor is not refused, but gets a gap.
func (s *Subscription) explainOutOfRange(sh *shardState, refusal *Error) *Error {
	earliest, known := refusal.Details.Get(code.DetailEarliest)
	if !sh.added || !known || s.cfg.durable == "" || sh.resume().At >= earliest {
		return refusal
	}
	err := s.errOvertaken(sh, sh.resume().At, earliest)
	err.Details = refusal.Details
	return err
}

// passesDeleted reports whether the subscription continues with a [Gap] after records that were deleted.
func (s *Subscription) passesDeleted() bool {
	// Caches and queues delete records in normal use, and also report gaps that may hide nothing.
	return s.cfg.skipLost || isCacheOrQueue(s.keep)
}

func isCacheOrQueue(keep wire.Keep) bool {
	return keep == wire.KeepNewest || keep == wire.KeepUnsettled
}

// receiveEnd processes the End frame for one shard or for all.
func (s *subscribeLeg) receiveEnd(e *wire.End) error {
	if e.Code != 0 {
		err := endedByBroker(e.Code, "subscription of "+s.name+": "+e.Message)
		if e.Code != code.Cut || len(e.Resume) == 0 {
			return err
		}
		for _, r := range e.Resume {
			if sh := s.shard(r.Shard); sh != nil && (e.Shard == wire.AllShards || r.Shard == e.Shard) {
				s.enqueue(sh.cut(r.Offset, r.Generation))
			}
		}
		return code.New(code.Unavailable, "%s", err.Message) // retry from the rewound position
	}
	for _, sh := range s.shards {
		if e.Shard == wire.AllShards || e.Shard == sh.id {
			if !s.cfg.untilMark {
				return code.New(code.Unavailable, "the broker ended the subscription of shard %d", sh.id)
			}
			sh.over = true
		}
	}
	return nil
}
