// SPDX-License-Identifier: Apache-2.0

package keyindex

import "maps"

// Relocated locates a record that compaction has relocated.
type Relocated struct {
	Offset   uint64
	Sequence uint64 // sequence of the batch that holds its newest copy
}

const (
	// Every sweepEvery relocations, sweepSize entries are examined. The sweep is therefore faster
	// than entries can become stale.
	sweepEvery = 256
	sweepSize  = 4 * sweepEvery
)

// relocations orders the relocated records by offset, including tombstones. A record stays listed
// after its key is written again, until its batch is deleted, so that a replay that ends before the
// newer record still finds the key.
type relocations struct {
	byOffset   *bareTree[Relocated]
	start      uint64           // entries with a lower sequence are stale
	tombstones map[uint64]int64 // bytes of relocated tombstones, by sequence
	added      int              // entries since the last sweep
	sweepFrom  uint64           // offset at which the next sweep begins
}

func newRelocations() relocations {
	byOffset := func(a, b Relocated) bool { return a.Offset < b.Offset }
	return relocations{byOffset: newTree(byOffset), tombstones: map[uint64]int64{}}
}

// add lists the record of e if it is relocated.
func (r *relocations) add(e Entry, tombstone bool) {
	if !e.Carried {
		return
	}
	if was, ok := tree(r.byOffset).Set(Relocated{e.Offset, e.Sequence}); ok && was.Sequence > e.Sequence {
		tree(r.byOffset).Set(was)
	}
	if tombstone {
		r.tombstones[e.Sequence] += int64(e.Size)
	}
	if r.added++; r.added >= sweepEvery {
		r.sweep()
	}
}

// sweep removes some stale entries, continuing where the last call stopped.
func (r *relocations) sweep() {
	var stale []Relocated
	from, left := r.sweepFrom, sweepSize
	r.added, r.sweepFrom = 0, 0
	tree(r.byOffset).Ascend(Relocated{Offset: from}, func(at Relocated) bool {
		if left--; left < 0 {
			r.sweepFrom = at.Offset
			return false
		}
		if at.Sequence < r.start {
			stale = append(stale, at)
		}
		return true
	})
	for _, at := range stale {
		tree(r.byOffset).Delete(at)
	}
}

// DropRelocated forgets the relocated records in batches below sequence, which the log has deleted.
// Their memory is freed gradually, by this and later calls and by further relocations.
func (x *Index) DropRelocated(sequence uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	r := &x.relocated
	if sequence > r.start {
		r.start = sequence
		maps.DeleteFunc(r.tombstones, func(at uint64, _ int64) bool { return at < sequence })
	}
	r.sweep()
}

// AscendRelocated calls f for each relocated record from an offset on, in offset order, until f
// returns false. f has the same restrictions as in [Index.Ascend].
func (x *Index) AscendRelocated(from uint64, f func(Relocated) bool) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	tree(x.relocated.byOffset).Ascend(Relocated{Offset: from}, func(at Relocated) bool {
		return at.Sequence < x.relocated.start || f(at)
	})
}

// TombstoneBytes returns the total size of the relocated tombstones in the log. A [Snapshot] omits
// them.
func (x *Index) TombstoneBytes() (n int64) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	for _, size := range x.relocated.tombstones {
		n += size
	}
	return n
}
