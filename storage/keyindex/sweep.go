// SPDX-License-Identifier: Apache-2.0

package keyindex

// Sweep removes, a page at a time, the entries whose records retention has deleted.
type Sweep struct {
	x        *Index
	sequence uint64
	offset   uint64
	after    string
	begun    bool
}

// SweepBelow starts a sweep for a log that now begins at sequence and offset. A relocated record is
// judged by its sequence, not its offset.
func (x *Index) SweepBelow(sequence, offset uint64) *Sweep {
	return &Sweep{x: x, sequence: sequence, offset: offset}
}

// Next examines up to limit keys and returns how many it removed. more is false after the last key.
// An entry set during the sweep is removed only if its record was deleted too.
func (s *Sweep) Next(limit int) (removed int, more bool) {
	x := s.x
	x.mu.Lock()
	defer x.mu.Unlock()
	var gone []*item
	looked := 0
	tree(x.ordered).Ascend(&item{key: s.after}, func(it *item) bool {
		if s.begun && it.key == s.after {
			return true
		}
		if looked == limit {
			more = true
			return false
		}
		looked++
		s.after = it.key
		if it.Sequence < s.sequence || !it.Carried && it.Offset < s.offset {
			gone = append(gone, it)
		}
		return true
	})
	s.begun = s.begun || looked > 0
	for _, it := range gone {
		x.remove(it)
	}
	return len(gone), more
}
