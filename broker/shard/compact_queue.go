// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"cmp"
	"math"
	"sort"
	"time"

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
	// Held reports whether a group has yet to settle a message, or has it as a dead letter. It is set only
	// for a survey.
	Held func(offset uint64) bool

	replies map[uint64]bool   // sequences of the batches that hold a kept reply
	replyAt map[uint64]uint64 // sequence of each kept reply, by the offset of its call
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
	i := sort.Search(len(l.spans), func(i int) bool { return l.spans[i].To > offset })
	return i < len(l.spans) && l.spans[i].From <= offset
}

// HasMessage reports whether any copy of a message is needed.
func (l *LiveMessages) HasMessage(offset uint64) bool {
	_, relocated := l.places[offset]
	return relocated || l.Has(offset, 0, false)
}

// HasReply reports whether the copy of a call's reply in the batch at sequence is needed.
func (l *LiveMessages) HasReply(offset, sequence uint64) bool { return l.replyAt[offset] == sequence }

// LiveMessages returns the needed messages of the segment being compacted.
func (c *Core) LiveMessages(head ReclaimHead) *LiveMessages {
	l := &LiveMessages{places: map[uint64]uint64{}, replies: map[uint64]bool{}, replyAt: map[uint64]uint64{}}
	c.queue.groups.Replies(func(offset, sequence uint64) {
		if sequence >= head.From.Sequence && sequence < head.To.Sequence {
			l.replies[sequence] = true
			l.replyAt[offset] = sequence
		}
	})
	l.spans = c.queue.groups.LiveSpans(head.From.Offset, head.To.Offset)
	if head.survey {
		l.Held = c.queue.groups.LiveSnapshot(head.To.Offset)
	}
	needed := c.queue.neededTest(c.queue.places.end())
	rowsOf(&c.queue.places).Scan(func(o uint64, x place) bool {
		if x.sequence >= head.From.Sequence && x.sequence < head.To.Sequence && needed(o) {
			l.places[o] = x.sequence
		}
		return true
	})
	return l
}

// measurePause is the least time between the measurements that compaction asks for. Each causes a [Tick].
const measurePause = time.Second

// load bounds the bytes of a segment that a compaction cannot free.
type load struct{ least, most int64 }

func (l *load) add(bytes int64) {
	l.least += bytes
	l.most += bytes
}

// compactSettled frees space in a queue. It deletes leading segments with no needed message, or
// compacts the oldest if the log begins with mostly garbage.
func (c *compactor) compactSettled(now int64, tick Tick, eff *Effects) {
	segments := tick.Segments
	if !c.queue.places.ready || c.busy() {
		return
	}
	if c.erasesOldest(segments) {
		c.compactForErasure(now, tick, eff)
	}
	if c.compacting { // an erasure that waits for its turn must not keep settled segments
		return
	}
	loads := make([]load, len(segments))
	lowest := uint64(math.MaxUint64) // the first relocated message that is needed
	c.queue.eachNeeded(func(x place) {
		lowest = min(lowest, x.message.Offset)
		loads[segmentOf(segments, x.sequence)].add(int64(x.size))
	})
	if c.queue.groups.Len() == 0 && !c.queue.groups.HoldsDropped() {
		c.compactExpired(now, tick, eff)
		return
	}
	if lowest != math.MaxUint64 && !c.queue.places.knowsAllCopies() {
		return
	}
	if oldest := c.oldestReply(); oldest != math.MaxUint64 {
		// Only their total is known. Counting it early errs towards less compaction.
		loads[segmentOf(segments, oldest)].add(max(c.queue.groups.ReplyBytes(), 1))
	}
	if c.deleteSettled(now, segments, loads, lowest, eff) {
		return
	}
	c.compactIfWorthwhile(now, tick, loads, eff)
	if c.queue.groups.Len() == 0 && !c.compacting {
		c.compactExpired(now, tick, eff)
	}
}

// segmentOf returns the index of the segment that holds a sequence.
func segmentOf(segments []Segment, sequence uint64) int {
	return max(sort.Search(len(segments), func(i int) bool { return sequence < segments[i].BaseSequence })-1, 0)
}

// deleteSettled deletes the leading segments that hold nothing needed, and the relocated messages below the
// offset lowest. loads has the needed copies and replies. It reports whether it deleted anything.
func (c *compactor) deleteSettled(now int64, segments []Segment, loads []load, lowest uint64, eff *Effects) bool {
	to := c.log.start
	for i := 0; i+1 < len(segments); i++ {
		next := segments[i+1]
		if !c.mayDeleteBelow(next.BaseSequence) || loads[i].most > 0 || c.hasLive(segments[i], next) {
			break
		}
		if next.BaseSequence > to.Sequence {
			to = LogStart{next.BaseSequence, next.BaseOffset}
		}
	}
	h := c.log.horizon.raise(min(lowest, max(to.Offset, c.log.start.Offset)), to)
	if to == c.log.start {
		first, _, found := rowsOf(&c.queue.places).Min()
		// A group would count its unrouted offsets as lost. The pause matters because each move causes a Tick.
		if !found || first >= h.offset || c.queue.groups.Routing() || now < c.deleteCopiesAt {
			return false
		}
		c.deleteCopiesAt = now + compactionPause.Microseconds()
	}
	c.moveStartAndHorizon(now, to, ByLiveness, h, eff)
	return true
}

// hasLive reports whether a segment holds a needed message that was not relocated into it.
func (c *compactor) hasLive(s, next Segment) bool {
	return next.BaseOffset > s.BaseOffset && c.queue.groups.LiveWithin(s.BaseOffset, next.BaseOffset) > 0
}

// compactIfWorthwhile starts compacting the oldest segment if that is known to lead to free space. If that
// depends on the sizes of some messages, it asks for a measurement.
func (c *compactor) compactIfWorthwhile(now int64, tick Tick, loads []load, eff *Effects) {
	segments := tick.Segments
	if now < c.compactAt || !c.mayCompactOldest(segments) {
		return
	}
	live, readings := c.queue.readSizes(segments)
	for i, r := range readings {
		l := &loads[segmentOf(segments, c.queue.sizes.blocks[i].from)]
		l.most += r.space
		if r.exact {
			l.least += r.space
		}
	}
	surely, perhaps := beginsWithGarbage(segments, loads, c.cfg.SegmentBytes)
	if !surely {
		if perhaps && now >= c.measureAt {
			c.measureAt = now + measurePause.Microseconds()
			eff.Measure = cmp.Or(eff.Measure, c.queue.sizes.plan(now, live, readings)) // a push may have begun one
		}
		return
	}
	if !c.queue.places.knowsAllCopies() || !c.reserveBySize(tick) {
		return
	}
	c.compacting, c.continuesIfFull = true, c.log.full
	eff.Reclaim = c.oldestSegment(segments)
	// A full disk must not stop every compaction, or one message that no consumer settles would keep it full.
	if c.log.full {
		eff.Reclaim.MaxRelocated = fullDiskRelocation
	}
}

// beginsWithGarbage reports whether compacting some number of leading segments would free more than it
// writes, by more than slack. Without the slack, a group that is halfway through a segment would have the
// rest relocated.
func beginsWithGarbage(segments []Segment, loads []load, slack int64) (surely, perhaps bool) {
	var total int64
	var sum load
	for i, s := range segments {
		total += s.Bytes
		sum.least += loads[i].least
		sum.most += loads[i].most
		surely = surely || total > compactionRatio*sum.most+slack
		perhaps = perhaps || total > compactionRatio*sum.least+slack
	}
	return surely, perhaps
}

func (c *compactor) mayCompactOldest(segments []Segment) bool {
	return len(segments) > 1 && c.mayDeleteBelow(segments[1].BaseSequence) && segments[1].BaseSequence > c.log.start.Sequence
}

func (c *compactor) oldestSegment(segments []Segment) *ReclaimHead {
	return &ReclaimHead{
		From: c.log.start, To: LogStart{segments[1].BaseSequence, segments[1].BaseOffset}, Bytes: segments[0].Bytes,
		groupChanges: c.queue.groups.Changes(),
	}
}

// leftNeeded reports whether a compaction has left out a message that a change of the groups or a rollback has
// made needed since. Deleting the segment would lose it (Q7, Q13).
func (c *compactor) leftNeeded(head *ReclaimHead) bool {
	q := c.queue
	// Without a change, what was left out is garbage or does not exist, so the compaction must not be repeated.
	if q.groups.Changes() == head.groupChanges {
		return false
	}
	for _, live := range q.groups.LiveSpans(head.From.Offset, head.To.Offset) {
		for offset := live.From; offset < live.To; offset++ {
			if q.places.Place(offset) < head.To.Sequence && !q.groups.IsDropped(offset) {
				return true
			}
		}
	}
	left := false
	q.eachNeeded(func(x place) { left = left || x.sequence < head.To.Sequence })
	return left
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

// compactExpired proposes compacting the oldest segment of a queue without groups, where only
// expired and trimmed messages are garbage.
func (c *compactor) compactExpired(now int64, tick Tick, eff *Effects) {
	segments := tick.Segments
	if now < max(c.compactAt, c.compactExpiredAt) || c.log.full || !c.mayCompactOldest(segments) || !c.reserveBySize(tick) {
		return
	}
	c.compacting = true
	eff.Reclaim = c.oldestSegment(segments)
	eff.Reclaim.Expired, eff.Reclaim.AsOf = true, c.log.at(now)
}
