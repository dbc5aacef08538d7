// SPDX-License-Identifier: Apache-2.0

package journal

import (
	"cmp"
	"maps"
	"slices"
)

// Ring is the state of a journal in use. It decides which frames fit, which space may be reused,
// and which shards need a void. It is not safe for concurrent use.
//
// The ring holds a shard while a replay might apply one of its entries. The shard depends on the
// ring while such an entry is the only durable copy of its bytes.
type Ring struct {
	Header        // as last flushed
	Head   uint64 // position of the next frame
	shards map[Key]*span

	filter        filter
	filterChanged bool // since the last flush that succeeded
}

// span locates a shard's entries.
type span struct {
	last    uint64 // position of the newest entry, even if its flush failed
	voided  bool   // the newest entry is a flushed void, which the header has yet to prove
	depends bool   // see [Ring.Depends]
	first   uint64 // position of the oldest entry that the shard depends on
}

// NewRing returns an empty ring.
func NewRing(h Header) *Ring { return &Ring{Header: h, Head: h.Start, shards: map[Key]*span{}} }

// Resume returns the ring that continues a journal. Every shard with a tail depends on it.
func Resume(c *Contents) *Ring {
	r := NewRing(c.Header)
	r.Head = c.End
	for k := range c.Tails {
		r.shards[k] = &span{last: c.End, depends: true, first: c.Start}
	}
	r.NarrowFilter()
	return r
}

// Need returns the size to which the file's ring must have grown before a frame with these entries
// is written. It returns false if the frame would overwrite others that may be replayed.
//
// It reserves a sector for each shard that the ring would hold, so a frame of voids always fits.
// One more sector keeps the head apart from the start.
func (r *Ring) Need(entries []Entry) (size uint64, fits bool) {
	reserved := uint64(len(r.shards)) + 1
	for _, e := range entries {
		if !r.Holds(e.Key) {
			reserved++
		}
	}
	end := r.Head + frameSize(entries) + reserved*Sector
	return min(end, r.Capacity), end <= r.Start+r.Capacity
}

// Writing must be called before a frame is written at the head. Even if its flush fails, the frame
// may reach the disk. The next frame then overwrites it.
func (r *Ring) Writing(entries []Entry) {
	for _, e := range entries {
		if !r.Holds(e.Key) {
			r.shards[e.Key] = &span{}
		}
		s := r.shards[e.Key]
		s.last = r.Head
		s.voided = false
		if e.IsVoid() {
			continue
		}
		// The bit must become durable with the frame, or a salvage would spare the shard.
		wasClear := r.filter.set(e.Key)
		if wasClear {
			r.filterChanged = true
		}
	}
}

// Flushed records that the frame at the head, the header h and the filter are durable.
//
// A void releases its shard only once the header proves it. If the last frame were damaged, it would
// otherwise pass for a torn tail, and the entries that it cancels would overwrite newer batches.
func (r *Ring) Flushed(h Header, entries []Entry) {
	for _, e := range entries {
		s := r.shards[e.Key]
		switch {
		case e.IsVoid():
			s.voided = true
			s.depends = false
		case !s.depends: // otherwise first stays at the older entry, which the start must not pass
			s.depends = true
			s.first = r.Head
		}
	}
	if h != r.Header {
		maps.DeleteFunc(r.shards, func(_ Key, s *span) bool {
			passed := s.last < h.Start // no replay reads its entries
			cancelled := s.voided && s.last < h.Proven
			return passed || cancelled
		})
	}
	r.Header = h
	r.Head += frameSize(entries)
	r.filterChanged = false
}

// SegmentFlushed records that a shard's segment durably holds the bytes of all its entries.
func (r *Ring) SegmentFlushed(k Key) {
	if s := r.shards[k]; s != nil {
		s.depends = false
	}
}

// Holds reports whether a replay might write to the shard. If so, the shard needs a void before its
// segment is changed other than by an append.
func (r *Ring) Holds(k Key) bool { return r.shards[k] != nil }

// NeedsVoid reports whether the ring holds the shard and has no void for it yet.
func (r *Ring) NeedsVoid(k Key) bool { return r.Holds(k) && !r.shards[k].voided }

// Depends reports whether the ring has the only durable copy of some of the shard's bytes.
func (r *Ring) Depends(k Key) bool { return r.Holds(k) && r.shards[k].depends }

// Held returns the shards that the ring holds, in order.
func (r *Ring) Held() []Key { return slices.SortedFunc(maps.Keys(r.shards), Key.Compare) }

// Dependents returns the shards that depend on the ring, those with the oldest entries first.
func (r *Ring) Dependents() []Key {
	keys := slices.DeleteFunc(r.Held(), func(k Key) bool { return !r.Depends(k) })
	slices.SortStableFunc(keys, func(a, b Key) int { return cmp.Compare(r.shards[a].first, r.shards[b].first) })
	return keys
}

// NextStart returns the position to which the start may advance.
func (r *Ring) NextStart() uint64 {
	start := r.Head
	for _, s := range r.shards {
		if s.depends {
			start = min(start, s.first)
		}
	}
	return start
}

// Used returns the bytes between the start and the head.
func (r *Ring) Used() uint64 { return r.Head - r.Start }

// Crowded reports whether half of the ring is used or reserved.
func (r *Ring) Crowded() bool { return r.Used()+uint64(len(r.shards))*Sector >= r.Capacity/2 }
