// SPDX-License-Identifier: Apache-2.0

package group

import (
	"math/rand/v2"
	"testing"
)

func TestDepthLeavesOutOffsetsThatRepairsDeleted(t *testing.T) {
	const start, end = 20, 300
	for seed := range uint64(100) {
		s := randomGroups(rand.New(rand.NewPCG(seed, 1)), end)
		s.Bounds(start, end)
		s.Repaired([]Span{{0, 40}, {100, 150}, {120, 160}, {200, 200}, {290, 400}})
		deleted := func(o uint64) bool { return (o >= start && o < 40) || (o >= 100 && o < 160) || o >= 290 }
		outstanding := map[uint64]bool{}
		for _, g := range s.groups.byID {
			for o := range uint64(end) {
				if deleted(o) {
					delete(g.parked, o)
				} else if g.outstanding(o) {
					outstanding[o] = true
				}
			}
		}
		if got := s.Depth(); got != uint64(len(outstanding)) || s.Deleted() != 90 {
			t.Fatalf("seed %d: the depth is %d, want %d; %d offsets are deleted", seed, got, len(outstanding), s.Deleted())
		}
	}
}
