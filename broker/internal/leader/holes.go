// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"cmp"
	"slices"

	"margay.dev/broker/group"
	"margay.dev/broker/internal/repair"
	"margay.dev/wire"
	"margay.dev/wire/batch"
)

// Holes returns the offsets that repairs and accepted losses have left empty.
func (s *Shard) Holes() *wire.Holes {
	var all []batch.OffsetRange
	for _, x := range s.repairGaps() {
		all = append(all, batch.OffsetRange{From: x.From, To: x.To})
	}
	if v := s.View(); v.Tiered() {
		for h := range v.Manifest.Holes() {
			all = append(all, batch.OffsetRange{From: h.From.Offset, To: h.To.Offset})
		}
	}
	slices.SortFunc(all, func(a, b batch.OffsetRange) int { return cmp.Compare(a.From, b.From) })
	return &wire.Holes{Ranges: all}
}

// Unreserved counts the offsets of [from, to) that are known to have had a record. A log keeps its list
// of gaps after a trim, so the range may precede its start.
func (s *Shard) Unreserved(from, to uint64) uint64 {
	var reserved wire.Holes
	for _, x := range s.repairGaps() {
		if x.Reserved() {
			reserved.Ranges = append(reserved.Ranges, batch.OffsetRange{From: x.From, To: x.To})
		}
	}
	return reserved.Outside(from, to)
}

func (s *Shard) repairGaps() []group.Span {
	if log := s.log.Load(); log != nil {
		return repair.DeletedOffsets(log.Log)
	}
	return nil
}
