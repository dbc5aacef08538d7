// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"margay.dev/cluster/tests/explore"
)

// TestFaultAtEveryStepOfAMove heals a wiped copy, shrinks the set, moves its only copy and grows it
// again. After every step it forks the run once for each broker and fault.
func TestFaultAtEveryStepOfAMove(t *testing.T) {
	a := allow(allowance{revertCatalog: 1}, deliverOne, inquire, reportToStalled, decideOnly, passTime, handLeadOver, removeCopy)
	w, rng, forks := newElectorate(3, a), rand.New(rand.NewPCG(1, 1)), 0
	w.Apply(step{kind: wipeDisk, node: 2})
	for _, goal := range []step{{kind: moveToAllLedBy, node: 2}, {kind: startMove, arg: 0b001}, {kind: startMove, arg: 0b010}, {kind: moveToAllLedBy}} {
		w.manage(goal)
		for steps := 0; w.catalog.Replication.Move != nil; steps++ {
			if steps > 2000 {
				t.Fatalf("%v is stuck at %+v", goal, *w.catalog.Replication)
			}
			w.left = a
			if steps%8 == 0 {
				w.left[publish] = 1
			}
			next := slices.DeleteFunc(byKind{w}.Actions(nil), func(s step) bool { return s.kind == revertCatalog })
			w.Apply(next[rng.IntN(len(next))])
			for n := range w.size {
				for _, fault := range []step{{kind: killProcess, node: n}, {kind: revertCatalog, node: n}, {kind: electOn, arg: 1 << n}} {
					forks++
					fork := w.Clone()
					fork.Apply(fault)
					if err := errors.Join(fork.Check(), fork.Finish()); err != nil {
						t.Fatalf("%v, step %d, then %v: %v", goal, steps, fault, err)
					}
				}
			}
		}
	}
	t.Logf("%d forks", forks)
}

// TestMoveRacesWithElection searches breadth first through a shrinking set, a write and an election.
func TestMoveRacesWithElection(t *testing.T) {
	for _, only := range []int{0b001, 0b010} { // the leader, and a follower
		start := func() *electorate {
			w := newElectorate(3, allow(allowance{publish: 1, electOn: 1}, inquire, deliverAll, handLeadOver))
			w.manage(step{kind: startMove, arg: only})
			return w
		}
		reportSteps(t, explore.Run(start, explore.Options{States: 2 * bound(), Finish: 16}))
	}
}

// TestWalksWithAStalledPlanner changes a move's goal at random, with a planner that acts on old reports.
func TestWalksWithAStalledPlanner(t *testing.T) {
	for name, a := range map[string]allowance{
		"moves":             {publish: 12, trimLog: 2, moveToAllLedBy: 2, startMove: 4, electOn: 4, crash: 2, dropSession: 1},
		"reverted catalogs": {publish: 12, trimLog: 2, moveToAllLedBy: 2, startMove: 4, electOn: 4, revertCatalog: 4},
		"healing":           {publish: 12, trimLog: 2, moveToAllLedBy: 4, wipeDisk: 1, electOn: 4, crash: 2},
	} {
		t.Run(name, func(t *testing.T) {
			walk(t, 3, allow(a, inquire, reportToStalled, decideOnly, passTime, deliverOne, deliverAll, handLeadOver, removeCopy, reconnect))
		})
	}
}
