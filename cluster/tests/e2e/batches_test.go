// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"testing"

	"margay.dev/cluster/process"
	"margay.dev/wire/control"
)

// Calls of a hundred records, which often begin the next segment, are stored whole or not at all, whenever the node
// is killed: no call has a hole, none is acknowledged in part, and one whose outcome was unknown is completed by its
// client's next try, once (R4, S7).
func TestBatchesAreWholeOverKills(t *testing.T) {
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
		t.Errorf("only %d segments were closed, so little is proved", rolled)
	}
}
