// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"errors"
	"math/rand/v2"
	"testing"

	"margay.dev/cluster/explore"
)

func withUnlimited(b budget, kinds ...kind) budget {
	for _, k := range kinds {
		b[k] = unlimited
	}
	return b
}

// TestDeathAtEveryStepOfAMove heals a wiped copy, shrinks the set, moves its only copy and grows it
// again. After every step it forks the run once for each node and fault.
func TestDeathAtEveryStepOfAMove(t *testing.T) {
	b := withUnlimited(budget{}, advance, readFeed, stalledHeartbeat, plan, tick, request, response, handOver, deleteCopy)
	w, rng, forks := serving(b)(), rand.New(rand.NewPCG(1, 1)), 0
	w.Apply(action{wipe, 2, 2})
	for _, goal := range []action{{moveToAll, 2, 2}, {moveToOnly, 0, 0}, {moveToOnly, 1, 1}, {moveToAll, 0, 0}} {
		w.Apply(goal)
		for step := 0; w.assigned.Replication.Move != nil; step++ {
			w.left = b
			if step%8 == 0 {
				w.left[flushedWrite] = 1
			}
			next := w.Actions(nil)
			if len(next) == 0 || step > 2000 {
				t.Fatalf("%v is stuck: %s", goal, w.decide().Blocked)
			}
			w.Apply(next[rng.IntN(len(next))])
			for n := range size {
				for _, fault := range []kind{kill, powerCut, failOver} {
					fork := w.Clone()
					fork.Apply(action{fault, n, n})
					if err := errors.Join(fork.Check(), fork.Finish()); err != nil {
						t.Fatalf("%v, step %d, then %v: %v", goal, step, action{fault, n, n}, err)
					}
					forks++
				}
			}
		}
	}
	t.Logf("%d forks", forks)
}

// TestMoveRacesWithFailover searches breadth first through a shrinking set, a write and a failover.
func TestMoveRacesWithFailover(t *testing.T) {
	b := withUnlimited(budget{moveToOnly: 1, flushedWrite: 1, failOver: 1}, inform, catchUp, handOver)
	report(t, explore.Run(serving(b), explore.Options{States: 5 * bound(), Finish: 16}))
}

// TestWalksThroughMoves changes a move's goal at random, with a planner that acts on old reports.
func TestWalksThroughMoves(t *testing.T) {
	for name, b := range map[string]budget{
		"moves":   {flushedWrite: 12, trim: 2, moveToAll: 2, moveToOnly: 2, moveOff: 2, failOver: 4, powerCut: 2, disconnect: 1},
		"healing": {flushedWrite: 12, trim: 2, moveToAll: 4, wipe: 1, failOver: 4, powerCut: 2},
	} {
		t.Run(name, func(t *testing.T) {
			b := withUnlimited(b, inform, stalledHeartbeat, plan, tick, roundTrip, catchUp, handOver, deleteCopy)
			start := func() weighted { return weighted{serving(b)()} }
			report(t, explore.Walk(start, rand.New(rand.NewPCG(1, 2)), explore.Options{States: 60 * bound(), Depth: 150, Finish: 1}))
		})
	}
}
