// SPDX-License-Identifier: Apache-2.0

package group

import (
	"math/rand/v2"
	"testing"

	"margay.dev/wire/batch"
)

// emptyGroups returns n groups of a log with end messages, which none of them has passed.
func emptyGroups(n, end uint64) *Groups {
	s := New(1, nil)
	s.env.log.end = end
	for id := range n {
		s.groups.byID[id] = &Group{env: s.env, settings: &batch.GroupSettings{}, parked: map[uint64]batch.Attempt{}, dead: map[uint64]batch.Dead{}}
	}
	return s
}

// randomGroups returns up to four groups with settled, parked and dead messages.
func randomGroups(rng *rand.Rand, end uint64) *Groups {
	s := emptyGroups(1+rng.Uint64N(4), end)
	for id := range uint64(s.Len()) {
		g := s.groups.byID[id]
		for o := range end {
			switch rng.IntN(8) {
			case 0:
				continue
			case 1:
				g.parked[o] = batch.Attempt{}
			case 2:
				g.dead[o] = batch.Dead{}
			}
			g.passed.add(o, o+1)
		}
	}
	return s
}

func TestDepthCountsEachOutstandingMessageOnce(t *testing.T) {
	const end = 300
	for seed := range uint64(100) {
		s := randomGroups(rand.New(rand.NewPCG(seed, 1)), end)
		outstanding := map[uint64]bool{}
		for _, g := range s.groups.byID {
			for o := range uint64(end) {
				if g.outstanding(o) {
					outstanding[o] = true
				}
			}
		}
		if got := s.Depth(); got != uint64(len(outstanding)) {
			t.Fatalf("seed %d: the depth is %d, want %d", seed, got, len(outstanding))
		}
	}
}

// Allocations stand in for the time for which Depth blocks the shard.
func TestDepthDoesNotBuildATreeOfParkedMessages(t *testing.T) {
	const parked = 50_000
	s := emptyGroups(2, 2*parked)
	for _, g := range s.groups.byID {
		g.passed.add(0, 2*parked)
		for i := range uint64(parked) {
			g.parked[2*i] = batch.Attempt{}
		}
	}
	if n := testing.AllocsPerRun(2, func() { s.Depth() }); n > 200 {
		t.Errorf("Depth allocates %v times, want at most 200", n)
	}
}
