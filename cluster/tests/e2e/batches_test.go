// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"testing"

	"margay.dev/cluster/process"
	"margay.dev/wire/control"
)

// Calls of a hundred records, which often start a new segment, are atomic whenever the node is
// killed. No call has a hole or is partly acknowledged, and a retry completes one with an unknown
// outcome exactly once (R4, S7).
func TestBatchesAreAtomicOverKills(t *testing.T) {
	t.Parallel()
	const records, publishers, shards, perRound = 100, 3, 2, 20
	rounds := 3
	if !testing.Short() {
		rounds = 50
	}
	p := process.Start(t, process.Config{})
	stream := create(t, p, control.StreamSpec{Name: "whole", Shards: new(shards), SegmentBytes: new(int64(32 << 10))})
	tr := newTraffic(t, p, "whole")
	for i := range publishers {
		tr.PublishBatches(p.Connect(), fmt.Sprintf("batches-%d", i), records)
	}
	tr.read(p.Connect(), "tail")
	for round := range rounds {
		tr.Allow(perRound)
		awaitProgress(t, tr, fmt.Sprintf("batches to be acknowledged in round %d", round), int64(records*(1+round%6)))
		p.Kill()
		p.Start()
	}
	tr.Allow(perRound)
	awaitProgress(t, tr, "batches to be acknowledged after the last restart", records)
	tr.check()
	rolled := 0
	for _, files := range segments(t, p, stream) {
		rolled += len(files) - 1
	}
	if rolled < rounds {
		t.Errorf("only %d segments were closed, want at least one per round", rolled)
	}
}
