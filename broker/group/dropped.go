// SPDX-License-Identifier: Apache-2.0

package group

import (
	"math/bits"

	"margay.dev/wire/batch"
)

// dropped is the set of messages that a queue's rule has dropped, because no group selected them when they were
// appended. Unlike [unmatched], it is stored: neither a later group nor a later rule changes it.
//
// Invariants:
//
//   - While the set has members, every group has a filter, if only an empty one. The router is then the only
//     part that must withhold them, and its limits bound the ranges that they leave in a group.
//   - Compaction never relocates a member, so the set needs none below the log's start.
type dropped struct {
	words offsetMap[uint64] // a sparse bitmap, by offset/64
	total uint64            // all that were ever dropped, including uncommitted ones
}

func (d *dropped) empty() bool { return tree(&d.words).Len() == 0 }

func (d *dropped) has(offset uint64) bool {
	if d.empty() {
		return false
	}
	word, _ := tree(&d.words).Get(offset / wordOffsets)
	return word&(1<<(offset%wordOffsets)) != 0
}

func (d *dropped) add(words []batch.OffsetWord) {
	for _, w := range words {
		was, _ := tree(&d.words).Get(w.Index)
		tree(&d.words).Set(w.Index, was|w.Bits)
	}
}

func (d *dropped) remove(words []batch.OffsetWord) {
	for _, w := range words {
		was, _ := tree(&d.words).Delete(w.Index)
		if rest := was &^ w.Bits; rest != 0 {
			tree(&d.words).Set(w.Index, rest)
		}
	}
}

// within returns the members in a span.
func (d *dropped) within(offsets span) (words []batch.OffsetWord) {
	d.each(offsets, func(w batch.OffsetWord) { words = append(words, w) })
	return words
}

// count returns the number of members in a span.
func (d *dropped) count(offsets span) (n uint64) {
	d.each(offsets, func(w batch.OffsetWord) { n += uint64(bits.OnesCount64(w.Bits)) })
	return n
}

func (d *dropped) each(offsets span, f func(batch.OffsetWord)) {
	tree(&d.words).Ascend(offsets.from/wordOffsets, func(index, word uint64) bool {
		if index*wordOffsets >= offsets.to {
			return false
		}
		word &= offsets.mask(index)
		if word != 0 {
			f(batch.OffsetWord{Index: index, Bits: word})
		}
		return true
	})
}

// outside returns the parts of a span that have no member.
func (d *dropped) outside(offsets span) (parts []Span) {
	at := offsets.from
	d.each(offsets, func(w batch.OffsetWord) {
		for word := w.Bits; word != 0; word &= word - 1 {
			member := w.Index*wordOffsets + uint64(bits.TrailingZeros64(word))
			if at < member {
				parts = append(parts, Span{at, member})
			}
			at = member + 1
		}
	})
	if at < offsets.to {
		parts = append(parts, Span{at, offsets.to})
	}
	return parts
}

// forgetBelow removes the members that the log has deleted.
func (d *dropped) forgetBelow(start uint64) { d.remove(d.within(span{0, start})) }

// replay applies a stored entry. The totals of a checkpoint already include its members.
func (d *dropped) replay(e batch.Dropped, checkpoint bool) {
	d.add(e.Words)
	if checkpoint {
		d.total = e.Total
		return
	}
	d.total += countBits(e.Words)
}

func (d *dropped) entries() []batch.Entry {
	return batch.DroppedEntries(d.total, d.within(span{0, endless}))
}

func countBits(words []batch.OffsetWord) (n uint64) {
	for _, w := range words {
		n += uint64(bits.OnesCount64(w.Bits))
	}
	return n
}

// selects is like [state.selects], and false for a dropped message.
func (g *Group) selects(offset uint64, key []byte) bool {
	return !g.env.dropped.has(offset) && g.state.selects(&g.env.log, offset, key)
}

// withholdDropped gives the settings of a new or moved group the empty filter, if it would otherwise get
// dropped messages.
func (v *env) withholdDropped(s *batch.GroupSettings) {
	if s.Filter == nil && !v.dropped.empty() {
		s.Filter = &batch.KeyFilter{}
	}
}

// skipDropped precedes the loss of ranges, so that the dropped messages among the unrouted ones do not count
// as lost. Only their number matters, because the caller settles all the other offsets next. Their exact
// offsets could form millions of ranges.
func (g *Group) skipDropped(lost []batch.OffsetRange) {
	if g.env.dropped.empty() {
		return
	}
	var skipped []batch.OffsetRange
	for _, r := range lost {
		g.passed.eachGap(r.From, r.To, func(gap span) {
			if n := g.env.dropped.count(gap); n > 0 {
				skipped = append(skipped, batch.OffsetRange{From: gap.from, To: gap.from + n})
			}
		})
	}
	if len(skipped) > 0 {
		g.add(batch.Settled{Group: g.id, How: batch.SettledState, Ranges: skipped})
	}
}

// Drop applies the result of [Groups.PlanDrops] for the batch that [Groups.At] has named.
func (s *Groups) Drop(words []batch.OffsetWord) {
	d, n := &s.env.dropped, countBits(words)
	d.add(words)
	d.total += n
	s.env.undo.on = true
	s.env.undo.note(nil, func() {
		d.remove(words)
		d.total -= n
	})
	s.env.undo.on = false
}

// IsDropped reports whether a message that the log still holds was dropped.
func (s *Groups) IsDropped(offset uint64) bool { return s.env.dropped.has(offset) }

// HoldsDropped reports whether the log still holds any dropped message.
func (s *Groups) HoldsDropped() bool { return !s.env.dropped.empty() }

// DroppedWithin counts the dropped messages in [from, to) that the log still holds.
func (s *Groups) DroppedWithin(from, to uint64) uint64 { return s.env.dropped.count(span{from, to}) }

// Dropped counts the committed messages that the shard has ever dropped.
func (s *Groups) Dropped() uint64 {
	return s.env.dropped.total - s.env.dropped.count(span{s.env.log.end, endless})
}

// Dropped is [Groups.Dropped].
func (v *View) Dropped() uint64 { return v.s.Dropped() }
