// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"math/rand/v2"
	"testing"

	"margay.dev/cluster/explore"
)

func report(t *testing.T, r explore.Result[action]) {
	t.Helper()
	t.Log(r)
	if r.Violation != nil {
		t.Fatal(r.Violation)
	}
}

// serving returns a constructor of worlds in which both followers have caught up with the leader.
func serving(b budget) func() *world {
	return func() *world {
		w := newWorld(b)
		w.catchUp(0, 1)
		w.catchUp(0, 2)
		return w
	}
}

// TestPairsOfFaults searches breadth first through a write and two failovers, with every pair of
// disturbances.
func TestPairsOfFaults(t *testing.T) {
	faults := []kind{trim, disconnect, diskError, powerCut, wipe}
	for i, f := range faults {
		for _, g := range faults[i+1:] {
			b := budget{flushedWrite: 1, catchUp: unlimited, failOver: 2}
			b[f], b[g] = 1, 1
			t.Run(kindNames[f]+"+"+kindNames[g], func(t *testing.T) {
				report(t, explore.Run(func() *world { return newWorld(b) }, explore.Options{States: bound(), Finish: 16}))
			})
		}
	}
}

// TestElectionRacesWithWrite interleaves the steps of one election with those of one write.
func TestElectionRacesWithWrite(t *testing.T) {
	start := serving(budget{
		write: 1, openElection: 1, tick: 1,
		flush: unlimited, readFeed: unlimited, heartbeat: unlimited, roundTrip: unlimited,
	})
	report(t, explore.Run(start, explore.Options{States: 5 * bound(), Finish: 16}))
}

// TestFailoverAfterFault starts with a leader that holds a lease, which a fault must not let it keep
// or commit with after a failover.
func TestFailoverAfterFault(t *testing.T) {
	for _, f := range []kind{disconnect, diskError, powerCut} {
		t.Run(kindNames[f], func(t *testing.T) {
			b := budget{flushedWrite: 1, failOver: 1, tick: 1, ping: 1, response: 1, catchUp: unlimited}
			b[f] = 1
			report(t, explore.Run(serving(b), explore.Options{States: 3 * bound(), Finish: 16}))
		})
	}
}

// TestWalks takes random paths that are too long for a breadth-first search.
func TestWalks(t *testing.T) {
	steps := budget{write: 6, checkpoint: 2, trim: 3, openElection: 4, failOver: 1, disconnect: 2, diskError: 1, kill: 2, powerCut: 2}
	for _, k := range []kind{flush, advance, readFeed, heartbeat, tick, ping, request, response, roundTrip} {
		steps[k] = unlimited
	}
	wiped := steps
	wiped[wipe] = 1
	for name, b := range map[string]budget{
		"single steps":   steps,
		"wiped disk":     wiped,
		"many failovers": {flushedWrite: 6, checkpoint: 1, trim: 2, failOver: 12, powerCut: 3, roundTrip: unlimited},
	} {
		t.Run(name, func(t *testing.T) {
			start := func() weighted { return weighted{newWorld(b)} }
			o := explore.Options{States: 20 * bound(), Depth: 100, Finish: 1}
			report(t, explore.Walk(start, rand.New(rand.NewPCG(1, 2)), o))
		})
	}
}

// weighted lists ordinary actions several times, so that a walk does not spend its faults at once.
type weighted struct{ *world }

func (w weighted) Actions(to []action) []action {
	for _, a := range w.world.Actions(nil) {
		to = append(to, a)
		if a.kind < failOver && a.kind != openElection && a.kind != tick {
			to = append(to, a, a, a, a, a, a)
		}
	}
	return to
}
