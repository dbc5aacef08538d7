// SPDX-License-Identifier: Apache-2.0

package group

import (
	"math/bits"
	"sort"

	"margay.dev/wire/batch"
)

// wordOffsets is the number of offsets in one word of a bitmap.
const wordOffsets = 64

// LiveSet is a snapshot of the offsets that a queue must keep. Any goroutine may read it.
type LiveSet struct {
	long []span // runs of more than a word, in order
	// words has the other offsets, as a sparse bitmap by offset/64. Adding a million single messages to a
	// tree of ranges would block the shard for a second.
	words map[uint64]uint64
}

// Tally summarizes a part of a [LiveSet].
type Tally struct {
	Count uint64
	// Digest differs, almost surely, if the offsets do. It may also differ if they are the same.
	Digest uint64
}

// LiveSet returns the offsets in [from, to) that are outstanding or dead in any group, or that are kept for
// a later group. Without groups, that is all but the dropped ones.
func (s *Groups) LiveSet(from, to uint64) *LiveSet {
	offsets := span{from, to}
	set := &LiveSet{words: map[uint64]uint64{}}
	var long ranges
	add := func(x span) {
		if x.len() > wordOffsets {
			long.add(x.from, x.to)
			return
		}
		for index := x.from / wordOffsets; !x.empty() && index <= (x.to-1)/wordOffsets; index++ {
			set.words[index] |= x.mask(index)
		}
	}
	s.eachLive(offsets, add)
	switch r := s.env.router; {
	case s.Len() == 0:
		rest := offsets
		s.env.dropped.each(offsets, func(w batch.OffsetWord) {
			add(span{rest.from, w.Index * wordOffsets})
			set.words[w.Index] |= offsets.mask(w.Index) &^ w.Bits
			rest.from = (w.Index + 1) * wordOffsets
		})
		add(rest)
	case r.keepsUnmatched():
		add(r.unmatched.unknown.within(offsets))
		r.unmatched.eachWord(offsets, func(base, word uint64) bool {
			set.words[base/wordOffsets] |= word
			return true
		})
	}
	for x := range long.all() {
		set.long = append(set.long, x)
	}
	return set
}

// mask returns the span's offsets in one word of a bitmap.
func (s span) mask(index uint64) uint64 {
	base := index * wordOffsets
	part := s.within(span{base, base + wordOffsets})
	if part.empty() {
		return 0
	}
	return (1<<part.len() - 1) << (part.from - base)
}

// longFrom returns the long runs that end after an offset.
func (l *LiveSet) longFrom(offset uint64) []span {
	return l.long[sort.Search(len(l.long), func(i int) bool { return offset < l.long[i].to }):]
}

// Has reports whether an offset is in the set.
func (l *LiveSet) Has(offset uint64) bool {
	if runs := l.longFrom(offset); len(runs) > 0 && runs[0].has(offset) {
		return true
	}
	return l.words[offset/wordOffsets]&(1<<(offset%wordOffsets)) != 0
}

// Tallies summarizes the set within each span. The spans must be in order and must not overlap.
func (l *LiveSet) Tallies(spans []Span) []Tally {
	tallies := make([]Tally, len(spans))
	each := func(offsets span, f func(t *Tally, part span)) {
		i := sort.Search(len(spans), func(i int) bool { return offsets.from < spans[i].To })
		for ; i < len(spans) && spans[i].From < offsets.to; i++ {
			f(&tallies[i], offsets.within(span{spans[i].From, spans[i].To}))
		}
	}
	for _, run := range l.long {
		each(run, func(t *Tally, part span) { t.add(part.len(), part.from, part.to) })
	}
	for index, word := range l.words {
		base := index * wordOffsets
		runs := l.longFrom(base)
		for _, run := range runs[:min(len(runs), 2)] { // no more can reach into one word
			word &^= run.mask(index)
		}
		each(span{base, base + wordOffsets}, func(t *Tally, part span) {
			if members := word & part.mask(index); members != 0 {
				t.add(uint64(bits.OnesCount64(members)), ^index, members)
			}
		})
	}
	return tallies
}

// add counts n offsets, which a and b identify. The order of the calls does not matter.
func (t *Tally) add(n, a, b uint64) {
	t.Count += n
	t.Digest += scramble(scramble(a) + b)
}

// scramble is the output function of SplitMix64.
func scramble(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// Countable reports whether [View.CountBelow] is exact. If not, a filter is yet to be compared with some of
// the messages, or the relocated ones are yet to be indexed.
func (v *View) Countable(below uint64) bool {
	log, r := &v.s.env.log, v.s.env.router
	below = min(below, log.end)
	if log.relocated != nil && !log.relocated.Ready() {
		log.sought = v.s.env.asOf
		return false
	}
	for _, g := range r.waiting {
		if g.routes.counted && g.passed.gap(g.routedEnd()) < below {
			return false
		}
	}
	return !r.keepsUnmatched() || r.unmatched.unknown.within(span{0, below}).empty()
}

// CountBelow counts the messages below an offset that are in [Groups.LiveSet]. Each counts once.
func (v *View) CountBelow(below uint64) (n uint64) {
	log := &v.s.env.log
	below = min(below, log.end)
	first := min(log.first(), below)
	live := v.s.LiveSet(0, below)
	var stored []Span
	for x := range log.deleted.gaps(first, below) {
		stored = append(stored, Span{x.from, x.to})
	}
	for _, t := range live.Tallies(stored) {
		n += t.Count
	}
	if log.relocated == nil {
		return n
	}
	log.relocated.Below(first, func(m Message) bool {
		if live.Has(m.Offset) {
			n++
		}
		return true
	})
	return n
}
