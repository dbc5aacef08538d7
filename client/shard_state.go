// SPDX-License-Identifier: Apache-2.0

package client

import (
	"sync/atomic"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// shardState is a subscription's position in one shard, on both sides of the inbox. The leg's
// goroutine owns the receiving side, which filters out repeats after a resume.
type shardState struct {
	id       uint32
	mark     atomic.Uint64 // the high-water mark that the broker last reported
	start    wire.Start    // requested until the broker has resolved it to an offset
	placed   bool
	opening  bool // Subscribe still waits for the shard's first successful response
	skipLost bool // as with [SkipLost], but for this shard only
	// notBefore is the append time (us) below which records are skipped. The broker does that only for a
	// request that starts at a time, and a resumed one starts at an offset.
	notBefore int64
	// receive is the offset of the next expected record, and received the generation of the
	// previous one.
	receive, received uint64
	// serving is the current leader's generation. Skipped records belong to it or an older one.
	serving uint64
	// With bounded, records at end and above are not for this subscription.
	end     uint64
	bounded bool
	over    bool

	holes      atomic.Pointer[wire.Holes] // nil unless a repair's reserved offsets may be ahead
	needsHoles atomic.Bool                // the request for holes has had no final response

	// The reader's side, under Subscription.turn.
	next, generation uint64
	gap              *Gap // reported with the next record
	// cutsTaken counts the truncations taken from the inbox, and cutsPassed those that next reflects.
	cutsTaken, cutsPassed int
}

// resume returns the start position to request.
func (s *shardState) resume() wire.Start {
	if !s.placed {
		return s.start
	}
	return wire.Start{Shard: s.id, Kind: wire.StartOffset, At: s.receive, Generation: s.received}
}

// place records the start offset reported by the broker and, with untilMark, the end offset.
// Resuming changes neither.
func (s *shardState) place(at wire.Started, untilMark bool) {
	if !s.placed {
		s.placed = true
		s.receive, s.received = at.Offset, at.Generation
		if s.start.Kind == wire.StartOffset && !at.Resumed {
			// Keep the position's own generation, because the current one would hide a truncation.
			s.received = s.start.Generation
		}
		s.next, s.generation = s.receive, s.received
	}
	s.opening = false
	s.serving = at.Generation
	if untilMark && !s.bounded {
		s.bounded, s.end = true, at.Latest
		s.over = s.receive >= s.end
	}
}

// deliver takes a batch; ok is false when nothing in it is new.
func (s *shardState) deliver(b batch.Batch, size int) (e entry, ok bool) {
	if !b.HasOffsets() {
		return entry{}, false
	}
	if s.precedesStart(b.AppendTime()) {
		return s.progress(b.NextOffset(), b.Generation())
	}
	e, ok = s.take(b.BaseOffset(), b.NextOffset(), b.Generation(), size)
	e.batch = b
	return e, ok
}

// deliverSlice is deliver for a slice, which covers all offsets of its source batch.
func (s *shardState) deliverSlice(b batch.Slice, size int) (e entry, ok bool) {
	if s.precedesStart(b.AppendTime()) {
		return s.progress(b.NextOffset(), b.Generation())
	}
	e, ok = s.take(b.BaseOffset(), b.NextOffset(), b.Generation(), size)
	e.slice = b
	return e, ok
}

func (s *shardState) precedesStart(appendTime int64) bool {
	return s.notBefore != 0 && appendTime < s.notBefore
}

func (s *shardState) take(base, next, generation uint64, size int) (e entry, ok bool) {
	from, to := max(base, s.receive), next
	if s.over || to <= s.receive {
		return entry{}, false
	}
	s.receive, s.received = to, generation
	if s.bounded && to >= s.end {
		to, s.over = s.end, true
	}
	if from >= to {
		return entry{}, false
	}
	return entry{kind: entryRecords, shard: s, from: from, to: to, generation: generation, cost: int64(size)}, true
}

// unread returns the part of the offsets [from, to) that the subscription still expects, if there is one.
func (s *shardState) unread(from, to uint64) (_, _ uint64, ok bool) {
	from = max(from, s.receive)
	if s.bounded {
		to = min(to, s.end)
	}
	return from, to, !s.over && from < to
}

// skip records a range that will not be delivered.
func (s *shardState) skip(from, to uint64, reason GapReason) (e entry, ok bool) {
	from, to, ok = s.unread(from, to)
	if !ok {
		return entry{}, false
	}
	// The last record's generation may have ended inside the gap. Resuming with it would look like
	// a truncation.
	s.receive, s.received = to, max(s.received, s.serving)
	s.over = s.bounded && to >= s.end
	return entry{kind: entryGap, shard: s, from: from, to: to, reason: reason}, true
}

// progress records that no further records below next will be delivered.
func (s *shardState) progress(next, generation uint64) (e entry, ok bool) {
	if s.over || next < s.receive || next == s.receive && generation == s.received {
		return entry{}, false
	}
	s.receive, s.received = next, generation
	if s.bounded && next >= s.end {
		next, s.over = s.end, true
	}
	return entry{kind: entryProgress, shard: s, to: next, generation: generation}, true
}

// cut rewinds to the offset at which the log was truncated. The entry has the newest generation that
// an earlier position can have.
func (s *shardState) cut(at, generation uint64) (e entry, ok bool) {
	s.placeAtStart()
	from, to, newest := at, s.receive, max(s.received, s.serving)
	s.receive, s.received = at, generation
	if from >= to {
		return entry{}, false
	}
	return entry{kind: entryGap, shard: s, from: from, to: to, reason: GapCut, generation: newest}, true
}

// outOfRange skips to the earliest retained offset. It fails if the position is beyond the end of
// the log instead.
func (s *shardState) outOfRange(d *code.Details) (e entry, ok bool) {
	earliest, known := d.Get(code.DetailEarliest)
	at := s.resume()
	if !known || at.Kind != wire.StartOffset || at.At >= earliest {
		return entry{}, false
	}
	s.placeAtStart()
	s.received, s.serving = 0, 0
	return s.skip(at.At, earliest, GapRetention)
}

// placeAtStart adopts the requested start position, for example after the broker has refused it.
func (s *shardState) placeAtStart() {
	if s.placed {
		return
	}
	s.placed = true
	s.receive, s.received = s.start.At, s.start.Generation
	s.next, s.generation = s.receive, s.received
}

// told merges a gap into the one pending for the next record. The caller holds Subscription.turn.
func (s *shardState) told(e *entry) {
	if e.reason == GapCut {
		s.cutsTaken++
	}
	g := &Gap{From: e.from, To: e.to, Reason: e.reason}
	if s.gap != nil {
		g.From, g.To = min(g.From, s.gap.From), max(g.To, s.gap.To)
		if s.gap.Reason == GapCut {
			g.Reason = GapCut
		}
	}
	s.gap = g
}
