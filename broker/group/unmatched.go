// SPDX-License-Identifier: Apache-2.0

package group

import (
	"math/bits"
)

// unmatched is the set of messages that no group selects. A queue keeps them for a later group, as it does
// if it has no groups. The router derives the set from the keys, so it is not stored.
type unmatched struct {
	// words is a sparse bitmap, by offset/64. Ranges would need a limit, and at that limit a queue could
	// no longer tell which messages to delete.
	words offsetMap[uint64]
	count uint64
	// unknown has the offsets that are yet to be compared with the filters. They are all kept.
	unknown span
}

// keepsUnmatched reports whether a message can match no group, and settling deletes messages.
func (r *router) keepsUnmatched() bool {
	return r.env.log.isQueue() && r.filtered > 0 && r.filtered == len(r.groups.byID)
}

// forget makes every offset unknown.
func (u *unmatched) forget() { *u = unmatched{unknown: span{0, endless}} }

func (u *unmatched) has(offset uint64) bool {
	word, _ := tree(&u.words).Get(offset / 64)
	return word&(1<<(offset%64)) != 0
}

func (u *unmatched) set(offset uint64, member bool) {
	if !member && u.count == 0 {
		return
	}
	word, _ := tree(&u.words).Get(offset / 64)
	bit := uint64(1) << (offset % 64)
	switch {
	case member == (word&bit != 0):
	case member:
		tree(&u.words).Set(offset/64, word|bit)
		u.count++
	case word == bit:
		tree(&u.words).Delete(offset / 64)
		u.count--
	default:
		tree(&u.words).Set(offset/64, word&^bit)
		u.count--
	}
}

// eachWord calls f with the members in a span, 64 offsets at a time, until f returns false.
func (u *unmatched) eachWord(offsets span, f func(base, word uint64) bool) {
	tree(&u.words).Ascend(offsets.from/64, func(index, word uint64) bool {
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
		return word == 0 || f(base, word)
	})
}

// first returns the lowest member from an offset on, or endless.
func (u *unmatched) first(from uint64) uint64 {
	found := uint64(endless)
	u.eachWord(span{from, endless}, func(base, word uint64) bool {
		found = base + uint64(bits.TrailingZeros64(word))
		return false
	})
	return found
}

// members lists the members in a span.
func (u *unmatched) members(offsets span) (list []uint64) {
	u.eachWord(offsets, func(base, word uint64) bool {
		for ; word != 0; word &= word - 1 {
			list = append(list, base+uint64(bits.TrailingZeros64(word)))
		}
		return true
	})
	return list
}

// keptWithin bounds the number of messages in a span that are kept for a later group.
func (r *router) keptWithin(offsets span) uint64 {
	if !r.keepsUnmatched() {
		return 0
	}
	offsets.from = max(offsets.from, r.env.log.start)
	n := r.unmatched.unknown.within(offsets).len()
	r.unmatched.eachWord(offsets, func(_, word uint64) bool {
		n += uint64(bits.OnesCount64(word))
		return true
	})
	return n
}

// addKept adds the offsets in a span that are kept for a later group to a set.
func (r *router) addKept(set *ranges, offsets span) {
	if !r.keepsUnmatched() {
		return
	}
	unknown := r.unmatched.unknown.within(offsets)
	set.add(unknown.from, unknown.to)
	for _, o := range r.unmatched.members(offsets) {
		set.add(o, o+1)
	}
}

// dropDeleted removes the messages that a move of the log's start has deleted.
func (r *router) dropDeleted() {
	for _, o := range r.unmatched.members(span{0, r.env.log.start}) {
		r.unmatched.set(o, r.env.log.holds(o))
	}
}

// KeepsUnmatched reports whether the queue keeps the messages that no group selects. That is so if it has
// groups, and all have a filter.
func (s *Groups) KeepsUnmatched() bool { return s.env.router.keepsUnmatched() }

// MayBeUnmatched reports whether a message must be kept because no group is known to select it.
func (s *Groups) MayBeUnmatched(offset uint64) bool {
	r := s.env.router
	return r.keepsUnmatched() && (r.unmatched.unknown.has(offset) || r.unmatched.has(offset))
}

// Unmatched counts the messages that are known to match no group.
func (s *Groups) Unmatched() uint64 { return s.env.router.unmatched.count }

// Unmatched is [Groups.Unmatched].
func (v *View) Unmatched() uint64 { return v.s.Unmatched() }

// Filtered reports whether any group has a filter.
func (s *Groups) Filtered() bool { return s.env.router.filtered > 0 }
