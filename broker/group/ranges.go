// SPDX-License-Identifier: Apache-2.0

package group

import (
	"iter"
	"math"
)

// ranges is a set of offsets stored as ranges. The range that starts at 0 is kept outside the tree,
// which makes settling in order cheap.
type ranges struct {
	low   uint64            // the set contains [0, low)
	above offsetMap[uint64] // other ranges, start to end; none are adjacent
	count uint64            // offsets in above
}

// span is the offset range [from, to).
type span struct{ from, to uint64 }

func (s span) empty() bool { return s.from >= s.to }

func (s span) len() uint64 { return max(s.to, s.from) - s.from }

func (s span) has(offset uint64) bool { return s.from <= offset && offset < s.to }

// within returns the part of s that is also in other.
func (s span) within(other span) span { return span{max(s.from, other.from), min(s.to, other.to)} }

// len is how many ranges there are above the first.
func (r *ranges) len() int { return tree(&r.above).Len() }

// total is how many offsets are in the set.
func (r *ranges) total() uint64 { return r.low + r.count }

// end returns the offset after the highest one in the set.
func (r *ranges) end() uint64 {
	_, to, _ := tree(&r.above).Max()
	return max(to, r.low)
}

func (r *ranges) has(offset uint64) bool {
	if offset < r.low {
		return true
	}
	if tree(&r.above).Len() == 0 {
		return false
	}
	_, to, ok := r.floor(offset)
	return ok && offset < to
}

// floor is the range above low that begins at or below an offset.
func (r *ranges) floor(offset uint64) (from, to uint64, ok bool) {
	tree(&r.above).Descend(offset, func(f, t uint64) bool {
		from, to, ok = f, t, true
		return false
	})
	return from, to, ok
}

// next is the first offset at or above this one that is in the set; MaxUint64 when none is.
func (r *ranges) next(offset uint64) uint64 {
	if r.has(offset) {
		return offset
	}
	at := uint64(math.MaxUint64)
	if tree(&r.above).Len() > 0 {
		tree(&r.above).Ascend(offset, func(f, _ uint64) bool {
			at = f
			return false
		})
	}
	return at
}

// gap is the first offset at or above this one that is not in the set.
func (r *ranges) gap(offset uint64) uint64 {
	if offset < r.low {
		offset = r.low
	}
	if _, to, ok := r.floor(offset); ok && offset < to {
		return to
	}
	return offset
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
	if last, end, _ := tree(&r.above).Max(); from <= r.low && r.low <= last && last <= to && tree(&r.above).Len() > 0 {
		return max(to, end) - r.total() // the span includes every gap
	}
	r.eachGap(from, to, func(gap span) { n += gap.len() })
	return n
}

// eachGap is like gaps, but walks the tree only once. f must not change the set.
func (r *ranges) eachGap(from, to uint64, f func(span)) {
	at := r.gap(from)
	if at >= to {
		return
	}
	tree(&r.above).Ascend(at, func(start, end uint64) bool {
		f(span{at, min(start, to)})
		at = end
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
	if f, t, ok := r.floor(from); ok && t >= from {
		from, to = f, max(to, t)
		r.drop(f, t)
	}
	for {
		var f, t uint64
		ok := false
		tree(&r.above).Ascend(from, func(k, v uint64) bool {
			f, t, ok = k, v, true
			return false
		})
		if !ok || f > to {
			break
		}
		to = max(to, t)
		r.drop(f, t)
	}
	tree(&r.above).Set(from, to)
	r.count += to - from
}

// absorb merges the ranges that low has reached into it.
func (r *ranges) absorb() {
	for {
		f, t, ok := tree(&r.above).Min()
		if !ok || f > r.low {
			return
		}
		r.drop(f, t)
		r.low = max(r.low, t)
	}
}

func (r *ranges) drop(from, to uint64) {
	tree(&r.above).Delete(from)
	r.count -= to - from
}

// remove takes [from, to) out of the set.
func (r *ranges) remove(from, to uint64) {
	if from >= to {
		return
	}
	if f, t, ok := tree(&r.above).Max(); ok && f < from && to < t { // the router's case, which needs no search
		tree(&r.above).PopMax()
		tree(&r.above).Load(f, from)
		tree(&r.above).Load(to, t)
		r.count -= to - from
		return
	}
	if from < r.low {
		end := r.low
		r.low = from
		if to < end {
			tree(&r.above).Set(to, end)
			r.count += end - to
			return
		}
		from = end
	}
	if f, t, ok := r.floor(from); ok && t > from {
		r.drop(f, t)
		if f < from {
			tree(&r.above).Set(f, from)
			r.count += from - f
		}
		if to < t {
			tree(&r.above).Set(to, t)
			r.count += t - to
			return
		}
	}
	for {
		var f, t uint64
		ok := false
		tree(&r.above).Ascend(from, func(k, v uint64) bool {
			f, t, ok = k, v, true
			return false
		})
		if !ok || f >= to {
			return
		}
		r.drop(f, t)
		if to < t {
			tree(&r.above).Set(to, t)
			r.count += t - to
			return
		}
	}
}

// all iterates over the ranges in order, including [0, low) if it is not empty.
func (r *ranges) all() iter.Seq[span] {
	return func(yield func(span) bool) {
		if r.low > 0 && !yield(span{0, r.low}) {
			return
		}
		tree(&r.above).Scan(func(f, t uint64) bool { return yield(span{f, t}) })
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
