// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"math"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
)

// fullDiskRelocation is the most bytes that a queue relocates from one segment on a full disk. The copies
// come out of the disk's reserve, which settlements need too.
const fullDiskRelocation = 1 << 20

// LiveMessages is a snapshot of the messages that a segment's compaction must keep. The core checks
// each again when it is relocated.
type LiveMessages struct {
	spans  []group.Span // offsets, ascending
	places map[uint64]uint64

	replies map[uint64]bool // sequences of the batches that hold a kept reply
}

// Replies returns the replies of a control batch, if any of them is needed. They alias b.
func (l *LiveMessages) Replies(b batch.Batch) (replies []CarriedReply, _ error) {
	if !l.replies[b.Sequence()] {
		return nil, nil
	}
	entries, err := b.Entries()
	for _, e := range entries {
		if r, ok := e.(batch.Reply); ok {
			replies = append(replies, CarriedReply{Reply: r, Sequence: b.Sequence()})
		}
	}
	return replies, err
}

// Has reports whether the copy of a record in the batch at sequence is needed.
func (l *LiveMessages) Has(offset, sequence uint64, relocated bool) bool {
	if relocated {
		return l.places[offset] == sequence
	}
	lo, hi := 0, len(l.spans)
	for lo < hi {
		mid := (lo + hi) / 2
		if l.spans[mid].To <= offset {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	return lo < len(l.spans) && l.spans[lo].From <= offset
}

// LiveMessages returns the needed messages of the segment being compacted.
func (c *Core) LiveMessages(head ReclaimHead) *LiveMessages {
	l := &LiveMessages{places: map[uint64]uint64{}, replies: map[uint64]bool{}}
	c.queue.groups.Replies(func(_, sequence uint64) {
		if sequence >= head.From.Sequence && sequence < head.To.Sequence {
			l.replies[sequence] = true
		}
	})
	l.spans = c.queue.groups.LiveSpans(head.From.Offset, head.To.Offset)
	needed := c.queue.neededTest(c.queue.places.end())
	rowsOf(&c.queue.places).Scan(func(o uint64, x place) bool {
		if x.sequence >= head.From.Sequence && x.sequence < head.To.Sequence && needed(o) {
			l.places[o] = x.sequence
		}
		return true
	})
	return l
}

// compactSettled frees space in a queue. It deletes leading segments with no needed message, or
// compacts the oldest if the log is mostly garbage.
func (c *compactor) compactSettled(now int64, segments []Segment, eff *Effects) {
	if !c.queue.places.ready || c.compacting || len(c.log.moves) > 0 || len(segments) < 2 {
		return
	}
	if c.queue.groups.Len() == 0 {
		c.compactExpired(now, segments, eff)
		return
	}
	c.queue.forgetPlaces()
	to := c.log.start
	oldestReply := c.oldestReply()
	n := 0
	for ; n+1 < len(segments); n++ {
		next := segments[n+1]
		if !c.mayDeleteBelow(next.BaseSequence) || oldestReply < next.BaseSequence || c.headNeeded(segments[n], next) {
			break
		}
		if next.BaseSequence > to.Sequence {
			to = LogStart{next.BaseSequence, next.BaseOffset}
		}
	}
	if to != c.log.start {
		c.moveStart(now, to, ByLiveness, eff)
		return
	}
	if now < c.compactAt {
		return
	}
	var total int64
	for _, s := range segments {
		total += s.Bytes
	}
	if total <= compactionRatio*c.unsettledBytes(segments)+c.cfg.SegmentBytes {
		return
	}
	head, next := segments[0], segments[1]
	if !c.mayDeleteBelow(next.BaseSequence) || next.BaseSequence <= c.log.start.Sequence {
		return
	}
	c.compacting, c.mayUseReserve = true, c.log.full
	eff.Reclaim = &ReclaimHead{From: c.log.start, To: LogStart{next.BaseSequence, next.BaseOffset}, Bytes: head.Bytes}
	// A full disk must not stop every compaction, or one message that no consumer settles would keep it full.
	if c.log.full {
		eff.Reclaim.MaxRelocated = fullDiskRelocation
	}
}

// oldestReply returns the first sequence at which the log holds a kept reply, or the largest sequence.
func (c *compactor) oldestReply() uint64 {
	oldest := uint64(math.MaxUint64)
	c.queue.groups.Replies(func(_, sequence uint64) {
		if sequence >= c.log.start.Sequence { // else a limit has deleted it
			oldest = min(oldest, sequence)
		}
	})
	return oldest
}

// UnsettledBytes estimates the size of the messages that a queue's groups still need.
func (c *Core) UnsettledBytes(segments []Segment) int64 { return c.compactor.unsettledBytes(segments) }

func (c *compactor) unsettledBytes(segments []Segment) int64 {
	spans, sizes := make([]group.Span, 0, len(segments)), make([]int64, 0, len(segments))
	for i, s := range segments {
		end := c.log.ceiling
		if i+1 < len(segments) {
			end = segments[i+1].BaseOffset
		}
		if end > s.BaseOffset {
			spans, sizes = append(spans, group.Span{From: s.BaseOffset, To: end}), append(sizes, s.Bytes)
		}
	}
	live := c.queue.places.bytes + c.queue.groups.ReplyBytes()
	for i, n := range c.queue.groups.LiveWithinEach(spans) {
		live += int64(float64(sizes[i]) * float64(n) / float64(spans[i].To-spans[i].From))
	}
	return live
}

// compactExpired proposes compacting the oldest segment of a queue without groups, where only
// expired messages are garbage.
func (c *compactor) compactExpired(now int64, segments []Segment, eff *Effects) {
	next := segments[1]
	if now < c.compactAt || c.log.full || !c.mayDeleteBelow(next.BaseSequence) || next.BaseSequence <= c.log.start.Sequence {
		return
	}
	c.compacting = true
	eff.Reclaim = &ReclaimHead{
		From: c.log.start, To: LogStart{next.BaseSequence, next.BaseOffset}, Bytes: segments[0].Bytes, Expired: true, AsOf: c.log.at(now),
	}
}

// headNeeded reports whether a segment holds a needed message.
func (c *compactor) headNeeded(s, next Segment) bool {
	if next.BaseOffset > s.BaseOffset && c.queue.groups.LiveWithin(s.BaseOffset, next.BaseOffset) > 0 {
		return true
	}
	needed := false
	rowsOf(&c.queue.places).Scan(func(_ uint64, x place) bool {
		needed = x.sequence >= s.BaseSequence && x.sequence < next.BaseSequence
		return !needed
	})
	return needed
}
