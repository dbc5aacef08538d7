// SPDX-License-Identifier: Apache-2.0

package shard_test

import (
	"errors"
	"testing"

	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

func TestSeedEndsTransactionsAndTheLastGeneration(t *testing.T) {
	l := archived(t)
	l.changeSlot(7, 1, batch.SlotOpen)
	l.stage(7, 1)
	l.reopen()
	seed, aborted := l.core.Seed(l.now, shard.Seed{Generation: 100, Rows: l.core.View().Manifest.Rows})
	core := shard.New(shard.Config{Generation: 101})
	for _, b := range seed {
		if err := core.Replay(b); err != nil {
			t.Fatal(err)
		}
	}
	v := core.View()
	if aborted != 1 || v.Staged != (shard.StagedTotals{}) {
		t.Errorf("aborted %d transactions, and left %+v", aborted, v.Staged)
	}
	if len(v.Manifest.Rows) != 3 || v.LocalStart() != (shard.LogStart{Sequence: seed[0].Sequence(), Offset: 20}) {
		t.Errorf("the manifest is %+v", v.Manifest)
	}
	if err := core.CheckResume(21, 1); err == nil || !errors.Is(err, code.Cut) {
		t.Errorf("a reader beyond the last upload got %v", err)
	}
}

func TestLineageCoversOnlyItsOwnSegments(t *testing.T) {
	// A backup ended at sequence 9. The restored leader put a checkpoint there, and then its opening.
	l := shard.Lineage{
		Openings: []batch.GenerationStart{{Generation: 1}, {Generation: 50, Sequence: 10}}, End: shard.LogStart{Sequence: 30},
	}
	for _, c := range []struct {
		generation, to uint64
		want           bool
	}{{1, 8, true}, {1, 10, false}, {1, 20, false}, {2, 8, false}, {50, 8, true}, {50, 20, true}, {51, 20, false}} {
		if got := l.Covers(c.generation, c.to); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
