// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"margay.dev/cluster/tests/explore"
)

var states = flag.Int("states", 0, "states to visit in each search (default 100,000, or 1,000 with -short)")

func bound() int {
	switch {
	case *states > 0:
		return *states
	case testing.Short():
		return 1000
	}
	return 100_000
}

func allow(a allowance, kinds ...stepKind) allowance {
	for _, k := range kinds {
		a[k] = unlimited
	}
	return a
}

func reportSteps(t *testing.T, r explore.Result[step]) {
	t.Helper()
	t.Log(r)
	if r.Violation != nil {
		t.Fatal(r.Violation)
	}
}

// TestElectionsAfterFault searches breadth first through a write, two elections and a fault.
func TestElectionsAfterFault(t *testing.T) {
	for _, f := range []stepKind{dropSession, crash, loseMemory, replaceDisk} {
		t.Run(stepNames[f], func(t *testing.T) {
			a := allow(allowance{publish: 1, electOn: 2}, deliverAll)
			a[f] = 1
			search(t, a, max(bound()/10, 1000))
		})
	}
}

// byKind makes a walk's choice depend on the kind of a step, not on its number of variants.
type byKind struct{ *electorate }

func (w byKind) Actions(to []step) []step {
	for k := range numStepKinds {
		if w.left[k] == 0 {
			continue
		}
		weight := 32
		if k == deliverAll || k == deliverOne || k == inquire {
			weight *= 6
		} else if w.left[k] != unlimited && k >= startMove && k != propose {
			weight /= 2
		}
		from := len(to)
		to = w.stepsOf(k, to)
		for i := from; i < len(to) && len(to) < from+weight; i++ {
			to = append(to, to[i])
		}
	}
	return to
}

func walk(t *testing.T, size int, a allowance) {
	t.Helper()
	start := func() byKind { return byKind{newElectorate(size, a)} }
	o := explore.Options{States: 15_000 + 3*bound(), Depth: 150, Finish: 1}
	reportSteps(t, explore.Walk(start, rand.New(rand.NewPCG(1, 2)), o))
}

// TestWalksThroughElections interleaves the single messages of competing campaigns.
func TestWalksThroughElections(t *testing.T) {
	walk(t, 3, allow(allowance{publish: 8, publishUnflushed: 4, trimLog: 2, resign: 3, crash: 4, dropSession: 3, loseMemory: 1},
		deliverOne, deliverAll, passTime, campaignOn, reconnect))
}

// TestWalksWithArbitraryProposals shows that safety does not depend on the control plane's rules.
func TestWalksWithArbitraryProposals(t *testing.T) {
	for size := 3; size <= most; size++ {
		t.Run(fmt.Sprint(size, " brokers"), func(t *testing.T) {
			walk(t, size, allow(allowance{crash: 2, loseMemory: 1, replaceDisk: 1}, deliverOne, deliverAll, publish, propose, electOn, reconnect))
		})
	}
}

// TestWalksThroughRestoredCatalogs returns the catalog to earlier states while shards move.
func TestWalksThroughRestoredCatalogs(t *testing.T) {
	for name, a := range map[string]allowance{
		"moves":   {publish: 12, trimLog: 2, startMove: 5, restoreCatalog: 3, electOn: 3, resign: 2, crash: 2},
		"healing": {publish: 12, startMove: 4, restoreCatalog: 2, electOn: 3, replaceDisk: 1},
	} {
		t.Run(name, func(t *testing.T) {
			walk(t, most, allow(a, deliverAll, inquire, reportOnly, removeCopy, passTime, reconnect))
		})
	}
}

// TestRestoreAtEveryStepOfAMove moves a shard to other brokers. After every round it forks the run
// once for each earlier catalog and each division of the network.
func TestRestoreAtEveryStepOfAMove(t *testing.T) {
	w, forks := newElectorate(most, allow(allowance{}, startMove, restoreCatalog, electOn)), 0
	w.Apply(step{kind: startMove, arg: 0b11100})
	for round := 0; !w.converged(); round++ {
		if round == 60 {
			t.Fatalf("the move is stuck at %+v", *w.catalog.Replication)
		}
		w.finishRound()
		for age := range w.dumps {
			for side := range 1 << (most - 1) {
				if forks++; testing.Short() && forks%7 != 0 {
					continue
				}
				fork := w.Clone()
				fork.Apply(step{kind: restoreCatalog, arg: age})
				for n := range most {
					if fork.readCatalog(n); fork.mayDelete(n) {
						fork.deleteCopy(n)
					}
				}
				fork.Apply(step{kind: electOn, arg: side})
				if err := fork.Finish(); err != nil {
					t.Fatalf("round %d, catalog of age %d, side %v: %v", round, age, brokersIn(side), err)
				}
			}
		}
	}
	t.Logf("%d forks", forks)
}

func TestRejoiningFollowerCausesNoElection(t *testing.T) {
	w := newElectorate(3, allowance{})
	never := func() bool { return false }
	w.divide(0b100)
	w.run(time.Minute, never)
	w.restart(2)
	w.run(time.Minute, never)
	w.divide(0)
	w.run(time.Minute, never)
	if len(w.led) != 1 || w.leader() != 0 || w.brokers[2].core.Generation() != 1 {
		t.Fatalf("generations with a leader: %v; follower's generation: %d; want only generation 1", w.led, w.brokers[2].core.Generation())
	}
	for n := range 3 {
		if w.brokers[n].due != 0 {
			t.Errorf("broker %s of an idle shard has a timer", brokerNames[n])
		}
	}
}
