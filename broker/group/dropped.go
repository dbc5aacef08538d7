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
	word, _ := tree(&d.words).Get(offset / 64)
	return word&(1<<(offset%64)) != 0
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
	tree(&d.words).Ascend(offsets.from/64, func(index, word uint64) bool {
		base := index * 64
		if base >= offsets.to {
			return false
		}
		if base < offsets.from {
			word &^= 1<<(offsets.from-base) - 1
		}
		if offsets.to-base < 64 {
			word &= 1<<(offsets.to-base) - 1
		}
		if word != 0 {
			f(batch.OffsetWord{Index: index, Bits: word})
		}
		return true
	})
}

// Dropped counts the committed messages that the shard has ever dropped.
func (s *Groups) Dropped() uint64 {
	return s.env.dropped.total - s.env.dropped.count(span{s.env.log.end, endless})
}
