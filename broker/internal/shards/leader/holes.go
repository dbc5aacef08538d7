// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"cmp"
	"slices"

	"margay.dev/broker/group"
	"margay.dev/broker/internal/disk/repair"
	"margay.dev/wire"
	"margay.dev/wire/batch"
)

// Holes returns the offsets that repairs, accepted losses and the longest skips have left empty.
func (s *Shard) Holes() *wire.Holes {
	all := slices.Clone(s.View().Skips())
	for _, x := range s.repairGaps() {
		all = append(all, batch.OffsetRange{From: x.From, To: x.To})
	}
	if v := s.View(); v.Tiered() {
		for h := range v.Manifest.Holes() {
			all = append(all, batch.OffsetRange{From: h.From.Offset, To: h.To.Offset})
		}
	}
	slices.SortFunc(all, byStart)
	return &wire.Holes{Ranges: all}
}

// Unreserved counts the offsets of [from, to) that are known to have had a record. A log keeps its list
// of gaps after a trim, so the range may precede its start.
func (s *Shard) Unreserved(from, to uint64) uint64 {
	reserved := wire.Holes{Ranges: slices.Clone(s.View().Skips())}
	for _, x := range s.repairGaps() {
		if x.Reserved() {
			reserved.Ranges = append(reserved.Ranges, batch.OffsetRange{From: x.From, To: x.To})
		}
	}
	slices.SortFunc(reserved.Ranges, byStart)
	return reserved.Outside(from, to)
}

func byStart(a, b batch.OffsetRange) int { return cmp.Compare(a.From, b.From) }

func (s *Shard) repairGaps() []group.Span {
	if log := s.log.Load(); log != nil {
		return repair.DeletedOffsets(log.Log)
	}
	return nil
}
