// SPDX-License-Identifier: Apache-2.0

package explore

import (
	"flag"
	"math/rand/v2"
	"testing"

	"margay.dev/cluster/tests/explore"
)

var (
	faults = flag.Int("faults", 1, "faults in each path of the exhaustive search; 2 takes hours")
	states = flag.Int("states", 400_000, "states that the random walks visit")
	seed   = flag.Uint64("seed", 1, "seed of the random walks")
)

func report(t *testing.T, r explore.Result[action]) {
	t.Helper()
	t.Log(r)
	if r.Violation != nil {
		t.Fatal(r.Violation)
	}
	for name := range sharedWithKafka.Range {
		t.Log("as in Kafka 3.6:", name)
	}
}

func TestEveryFaultAtEveryStep(t *testing.T) {
	if testing.Short() {
		t.Skip("it takes half a minute")
	}
	r := explore.Run(func() *world { return newWorld(*faults, 1) }, explore.Options{Finish: 1})
	report(t, r)
	if !r.Complete || r.Finished < 1000 {
		t.Errorf("the search is too small to mean anything: %v", r)
	}
}

func TestManyFaultsAtRandom(t *testing.T) {
	for _, weight := range []int{30, 200} { // faults that are close together, and far apart
		start := func() *world { return newWorld(8, weight) }
		report(t, explore.Walk(start, rand.New(rand.NewPCG(*seed, 0)), explore.Options{States: *states / 2, Depth: 400, Finish: 1}))
	}
}

// A batch that its producer has repeated needs no floor, which a new leader lacks.
func TestRepeatedBatchArrivesAtANewLeaderDuringTheNextTransaction(t *testing.T) {
	w := newWorld(2, 1)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	proceedToProduce := func(attempt int) {
		for w.queue[0].kind != produce || w.queue[0].attempt != attempt {
			must(w.Apply(action{what: proceed}))
		}
	}
	proceedToProduce(1) // which is aborted
	shard := w.queue[0].shard
	must(w.Apply(action{what: delay}))
	proceedToProduce(2)
	must(w.Apply(action{crashLosing, shard}))
	must(w.Apply(action{what: arrive}))
	must(w.Finish())
	if !w.producer.finished || w.excused() {
		t.Fatalf("the producer has finished: %v; %s", w.producer.finished, w.failure)
	}
}
