// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// shardState is a subscription's position in one shard, on both sides of the inbox. The leg's
// goroutine owns the receiving side, which filters out repeats after a resume.
type shardState struct {
	id      uint32
	mark    atomic.Uint64 // the high-water mark that the broker last reported
	start   wire.Start    // requested until the broker has resolved it to an offset
	placed  bool
	opening bool // Subscribe still waits for the shard's first successful response
	added   bool // the shard is newer than the subscription or its durable name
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
	if s.over || next < s.receive || (next == s.receive && generation == s.received) {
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

// A subscription to all shards also reads those that are added to its stream. It reads them from
// offset 0, whatever its own start: all their records are newer than the position that it had. Only a start
// time that is still ahead applies to them too.

// WithAddedShards makes a subscription with [FromOffsets] also read the shards that are added to the
// stream, from their first record. It applies only if the offsets cover all shards that the stream
// had at some time. Other subscriptions to all shards read added ones anyway.
func WithAddedShards() SubscribeOption {
	return subscribeOption(func(s *subscribeConfig) { s.addedShards = true })
}

// givenShardsOnly keeps a subscription to the shards of its position. Opening a durable name in others
// would end the subscriptions that hold it there.
func givenShardsOnly() SubscribeOption {
	return subscribeOption(func(s *subscribeConfig) { s.givenShardsOnly = true })
}

// widen extends a start that covers all the shards that a log once had to those added since. It
// reports whether the subscription is to read shards that are added later too.
func (s *subscribeConfig) widen(info *wire.LogInfo) (follows bool) {
	follows = len(s.shards) == 0 && !s.untilMark
	switch {
	case s.givenShardsOnly:
		return false
	case s.position != nil:
		given := s.position.shards
		if s.position.partial || !wereAll(info, len(given), given[len(given)-1].shard) {
			return false
		}
		s.position = &position{log: s.position.log, shards: slices.Clone(given)} // the option may be used again
		for shard := len(given); shard < len(info.Shards); shard++ {
			s.position.shards = append(s.position.shards, shardPosition{shard: uint32(shard)})
		}
	case s.offsets != nil:
		given := slices.Sorted(maps.Keys(s.offsets))
		if !s.addedShards || len(given) == 0 || !wereAll(info, len(given), given[len(given)-1]) {
			return false
		}
		for shard := len(given); shard < len(info.Shards); shard++ {
			s.offsets[uint32(shard)] = 0
		}
	}
	return follows
}

// wereAll reports whether n different shards, of which last is the highest, may once have been all of a log's.
func wereAll(info *wire.LogInfo, n int, last uint32) bool {
	return n >= originalShards(info) && int(last) == n-1
}

// leavesOutAdded reports whether a subscription to the given shards, in order, reads what once may have
// been the whole log, but no longer is.
func leavesOutAdded(info *wire.LogInfo, shards []uint32) bool {
	n := len(shards)
	return n > 0 && n < len(info.Shards) && wereAll(info, n, shards[n-1])
}

// startAtZero makes an added shard start at its first record.
func (s *shardState) startAtZero() {
	s.start = wire.Start{Shard: s.id, Kind: wire.StartOffset}
	s.added = true
}

// addShards starts to read the shards below n that the subscription lacks.
func (s *Subscription) addShards(n int) {
	s.legs.mu.Lock()
	defer s.legs.mu.Unlock()
	if s.legs.running == 0 { // it has ended, and Close may be waiting
		return
	}
	var added []*shardState
	s.turn.Lock()
	for id := len(s.shards); id < n; id++ {
		sh := &shardState{id: uint32(id)}
		sh.startAtZero()
		if !s.resumed {
			sh.notBefore = s.cfg.startTime()
		}
		sh.placeAtStart() // now, because the reader's side belongs to turn
		added = append(added, sh)
	}
	s.shards = slices.Concat(s.shards, added)
	s.turn.Unlock()
	if len(added) > 0 {
		s.spawnLocked(&subscribeLeg{Subscription: s, shards: added})
	}
}

// currentShards returns the shards that the subscription reads. The caller must not modify the result.
func (s *Subscription) currentShards() []*shardState {
	s.turn.Lock()
	defer s.turn.Unlock()
	return s.shards
}

// openingOrder divides the shards of a new subscription. The start of those in later depends on
// whether its durable name is older than they are, which opening the others reveals. Only a token
// also applies to a name that exists.
func (s *Subscription) openingOrder(info *wire.LogInfo) (first, later []*shardState) {
	i := slices.IndexFunc(s.shards, func(sh *shardState) bool { return isAdded(info, sh.id) })
	if i < 0 || s.cfg.durable == "" || s.cfg.hasDurableToken() {
		return s.shards, nil
	}
	return s.shards[:i:i], s.shards[i:]
}

// startAdded chooses the start of added shards in which a durable name may have no cursor yet.
func (s *Subscription) startAdded(ctx context.Context, added []*shardState) *Error {
	existed := s.resumed
	if len(added) == len(s.shards) { // no other shard has been opened
		var list wire.Cursors
		if err := s.c.caller.call(ctx, &wire.CursorList{Log: s.log, HasShard: true}, &list); err != nil {
			return err
		}
		existed = slices.ContainsFunc(list.Cursors, func(x wire.CursorInfo) bool { return x.Name == s.cfg.durable })
	}
	if existed {
		for _, sh := range added {
			sh.startAtZero()
		}
	}
	return nil
}
