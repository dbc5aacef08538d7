// SPDX-License-Identifier: Apache-2.0

package shardjobs_test

import (
	"testing"

	"margay.dev/broker/internal/hosttest"
	"margay.dev/broker/internal/shards/shardjobs"
	"margay.dev/broker/shard"
)

func TestReadReturnsOnlyTheProducersStagedBatches(t *testing.T) {
	r, h := hosttest.StartWith(t, nil, "plain")
	if err := h.Shard.ChangeSlot(hosttest.Within(t), shard.ChangeSlot{Producer: 7, Name: "id", Number: 1}); err != nil {
		t.Fatal(err)
	}
	if _, err := hosttest.Ask(t, h.Shard, h.Answers, hosttest.StagedRequest(t, h.Answers, 100, 7)); err != nil {
		t.Fatal(err)
	}
	p := hosttest.PartsOf(r)
	stage := shardjobs.Stage{Log: p.Log, Tasks: p.Tasks, Logger: p.Logger}
	read := func(producer uint64) []shard.StagedBatch {
		stage.Read(&shard.ReadStaged{Batches: []shard.StagedBatch{{Producer: producer, Sequence: p.View.Load().Mark - 1}}}, 0)
		p.Work()
		return p.Posted[len(p.Posted)-1].(*shard.Release).Batches
	}
	if got := read(7); len(got) != 1 || got[0].Batch.ProducerID() != 7 {
		t.Errorf("got %v, want the staged batch", got)
	}
	if got := read(8); len(got) != 0 {
		t.Errorf("another producer got %v", got)
	}
}
