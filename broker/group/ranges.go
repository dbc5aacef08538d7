// SPDX-License-Identifier: Apache-2.0

package group

import (
	"iter"
	"math"
)

// ranges is a set of offsets stored as ranges. The range that starts at 0 is kept outside the list,
// which makes settling in order cheap.
type ranges struct {
	low   uint64   // the set contains [0, low)
	above spanList // the other ranges; none are adjacent, and none begins at 0
	count uint64   // offsets in above
}

// span is the offset range [from, to).
type span struct{ from, to uint64 }

func (s span) empty() bool { return s.from >= s.to }

func (s span) len() uint64 { return max(s.to, s.from) - s.from }

func (s span) has(offset uint64) bool { return s.from <= offset && offset < s.to }

// within returns the part of s that is also in other.
func (s span) within(other span) span { return span{max(s.from, other.from), min(s.to, other.to)} }

// len is how many ranges there are above the first.
func (r *ranges) len() int { return r.above.n }

// total is how many offsets are in the set.
func (r *ranges) total() uint64 { return r.low + r.count }

// end returns the offset after the highest one in the set.
func (r *ranges) end() uint64 { return max(r.above.last().to, r.low) }

func (r *ranges) has(offset uint64) bool {
	return offset < r.low || (r.above.n > 0 && r.above.floor(offset).has(offset))
}

// next is the first offset at or above this one that is in the set; MaxUint64 when none is.
func (r *ranges) next(offset uint64) uint64 {
	if r.has(offset) {
		return offset
	}
	if x := r.above.after(offset); !x.empty() {
		return x.from
	}
	return math.MaxUint64
}

// gap is the first offset at or above this one that is not in the set.
func (r *ranges) gap(offset uint64) uint64 {
	offset = max(offset, r.low)
	return max(offset, r.above.floor(offset).to)
}

// gaps are the ranges within [from, to) that are not in the set.
func (r *ranges) gaps(from, to uint64) iter.Seq[span] {
	return func(yield func(span) bool) {
		for at := r.gap(from); at < to; {
			end := min(r.next(at), to)
			if !yield(span{at, end}) {
				return
			}
			at = r.gap(end)
		}
	}
}

// missing is how many offsets within [from, to) are not in the set.
func (r *ranges) missing(from, to uint64) (n uint64) {
	if last := r.above.last(); from <= r.low && last.from <= to && r.above.n > 0 {
		return max(to, last.to) - r.total() // the span includes every gap
	}
	r.eachGap(from, to, func(gap span) { n += gap.len() })
	return n
}

// eachGap is like gaps, but searches only once. f must not change the set.
func (r *ranges) eachGap(from, to uint64, f func(span)) {
	at := r.gap(from)
	if at >= to {
		return
	}
	r.above.eachAfter(at, func(x span) bool {
		f(span{at, min(x.from, to)})
		at = x.to
		return at < to
	})
	if at < to {
		f(span{at, to})
	}
}

// add puts [from, to) into the set.
func (r *ranges) add(from, to uint64) {
	if from >= to {
		return
	}
	if from <= r.low {
		r.low = max(r.low, to)
		r.absorb()
		return
	}
	if x := r.above.floor(from); !x.empty() && x.to >= from {
		from, to = x.from, max(to, x.to)
		r.count -= x.len() // put replaces it
	}
	for x := r.above.after(from); !x.empty() && x.from <= to; x = r.above.after(from) {
		to = max(to, x.to)
		r.drop(x)
	}
	r.put(span{from, to})
}

// absorb merges the ranges that low has reached into it.
func (r *ranges) absorb() {
	for x := r.above.first(); !x.empty() && x.from <= r.low; x = r.above.first() {
		r.drop(x)
		r.low = max(r.low, x.to)
	}
}

func (r *ranges) put(x span) {
	r.above.set(x)
	r.count += x.len()
}

func (r *ranges) drop(x span) {
	r.above.delete(x.from)
	r.count -= x.len()
}

// remove takes [from, to) out of the set.
func (r *ranges) remove(from, to uint64) {
	if from >= to {
		return
	}
	end := r.low // of the last range that is cut
	r.low = min(r.low, from)
	if x := r.above.floor(from); x.to > from && x.from == from {
		end = x.to
		r.drop(x)
	} else if x.to > from {
		end = x.to
		r.count -= x.len() // put replaces it
		r.put(span{x.from, from})
	}
	for end < to {
		x := r.above.after(from)
		if x.empty() || x.from >= to {
			break
		}
		end = x.to
		r.drop(x)
	}
	if to < end {
		r.put(span{to, end})
	}
}

// all iterates over the ranges in order, including [0, low) if it is not empty.
func (r *ranges) all() iter.Seq[span] {
	return func(yield func(span) bool) {
		if r.low > 0 && !yield(span{0, r.low}) {
			return
		}
		r.above.eachAfter(0, yield)
	}
}

// within lists the parts of the set that are in a span.
func (r *ranges) within(offsets span) (list []span) {
	for x := range r.all() {
		if part := x.within(offsets); !part.empty() {
			list = append(list, part)
		}
	}
	return list
}
