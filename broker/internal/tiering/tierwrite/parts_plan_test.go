// SPDX-License-Identifier: Apache-2.0

package tierwrite

import (
	"slices"
	"testing"

	"margay.dev/broker/shard"
	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
)

// factsForParts describes a log in which generation 3 follows generation 1 at sequence 25. It starts at 10,
// and has a row up to 30, where its only file begins.
func factsForParts(t *testing.T) *partFacts {
	t.Helper()
	core := shard.New(shard.Config{Tiered: true, Generation: 3})
	checkpoint := batch.BuildCheckpoint(
		batch.Generations{Table: []batch.GenerationStart{{Generation: 1}, {Generation: 3, Sequence: 25}}},
		batch.LogStart{Sequence: 10}, batch.Uploaded{FromSequence: 10, ToSequence: 30},
	)
	if err := core.Replay(checkpoint[0]); err != nil {
		t.Fatal(err)
	}
	core.Recovered(40, 0, false)
	file := shard.Segment{BaseSequence: 30}
	return &partFacts{view: new(core.View()), oldest: file, open: file}
}

func TestOnlyPartsThatTheLogNoLongerNeedsAreDeleted(t *testing.T) {
	for name, c := range map[string]struct {
		from, to, generation, start uint64
		want                        string
	}{
		"below the start":                  {5, 10, 1, 10, "removed"},
		"within a row":                     {10, 25, 1, 10, "replaced"},
		"of the open segment":              {30, 35, 3, 10, "continued"},
		"below a start in its segment":     {30, 35, 3, 38, "continued"},
		"beyond the end of its generation": {10, 26, 1, 10, "stray"},
		"of another history":               {30, 35, 2, 10, "stray"},
		"of another one, below the start":  {5, 10, 2, 10, "stray"},
		"of a later leader":                {5, 10, 4, 10, "ignored"},
	} {
		f := factsForParts(t)
		f.view.Start.Sequence = c.start
		part := tier.Part{Name: tier.Name{Log: batch.LogID{1}, From: c.from, To: c.to, Generation: c.generation, Hash: 7}}
		listed := listing{}
		listed.add([]tier.Object{{Name: part.String()}})
		objects := listed[part.Name.Log][0]
		plan := planParts(f, objects)
		_, strays := planPrune(sweepFacts{log: part.Name.Log, generation: 3, lineage: f.view.Lineage()}, f.view, objects)
		for result, got := range map[string]bool{
			"removed": plan.remove != nil, "replaced": plan.replaced != nil, "continued": plan.last == part, "stray": len(strays) > 0,
		} {
			if got != (result == c.want) {
				t.Errorf("a part %s must be %s, but the plan is %+v", name, c.want, plan)
			}
		}
	}
}

func TestManyPartsAreDeletedInSeveralTasks(t *testing.T) {
	part := tier.Part{Name: tier.Name{Log: batch.LogID{1}, To: 5, Generation: 1}}
	plan := planParts(factsForParts(t), slices.Repeat([]tier.Object{{Name: part.String()}}, maxPartDeletions+1))
	if len(plan.remove) != maxPartDeletions || plan.againAtRow != 0 {
		t.Errorf("%d parts are deleted, and the next plan waits for sequence %d", len(plan.remove), plan.againAtRow)
	}
}
