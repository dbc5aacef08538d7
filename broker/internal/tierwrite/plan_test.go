// SPDX-License-Identifier: Apache-2.0

package tierwrite

import (
	"math"
	"slices"
	"testing"

	"margay.dev/broker/shard"
	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
)

func named(from, to, generation uint64) string {
	return tier.Name{From: from, To: to, Generation: generation}.String()
}

func listed(names ...string) (objects []tier.Object) {
	for _, name := range names {
		objects = append(objects, tier.Object{Name: name, Size: 100})
	}
	return objects
}

func TestSweepRemovesOnlyWhatTheStartHasPassed(t *testing.T) {
	for why, c := range map[string]struct {
		name             string
		vouched, removed bool
	}{
		"ends at the start":           {name: named(0, 10, 5), removed: true},
		"an earlier leader's":         {name: named(0, 9, 4), removed: true},
		"ends after the start":        {name: named(0, 11, 5)},
		"has no row":                  {name: named(20, 30, 4)},
		"a later leader's":            {name: named(0, 10, 6)},
		"another shard's":             {name: tier.Name{Shard: 1, To: 10}.String()},
		"another log's":               {name: tier.Name{Log: batch.LogID{1}, To: 10}.String()},
		"an operator's":               {name: named(0, 10, 5) + ".copy"},
		"interrupted":                 {name: named(20, 30, 5) + ".1.tmp", removed: true},
		"a later leader's, in flight": {name: named(20, 30, 6) + ".1.tmp"},
		"a marker without contact":    {name: named(20, 30, 4) + markerSuffix},
		"a marker with contact":       {name: named(20, 30, 4) + markerSuffix, vouched: true, removed: true},
		"a later leader's marker":     {name: named(20, 30, 6) + markerSuffix, vouched: true},
		"a passed marker":             {name: named(0, 10, 4) + markerSuffix, removed: true},
	} {
		plan := planSweep(sweepFacts{generation: 5, start: 10, vouched: c.vouched}, listed(c.name))
		if removed := len(plan.remove) > 0; removed != c.removed {
			t.Errorf("%s: removed is %v", why, removed)
		}
	}
}

func TestSweepReportsMissingAndStrayObjects(t *testing.T) {
	row := func(from, to uint64, size int64) batch.TierRow {
		return batch.TierRow{FromSequence: from, ToSequence: to, ToOffset: 2 * to, Generation: 5, SegmentBytes: size}
	}
	f := sweepFacts{
		generation: 5, rows: []batch.TierRow{row(0, 10, 100), row(10, 20, 100), row(20, 30, 101)},
		files: []shard.Segment{{BaseSequence: 30, NextSequence: 40}},
	}
	// Failovers have left second copies of a row's segment and of a file.
	plan := planSweep(f, listed(named(10, 20, 4), named(10, 20, 5), named(20, 30, 5), named(30, 40, 4), named(30, 45, 3)))
	if want := []string{named(0, 10, 5), named(20, 30, 5)}; !slices.Equal(plan.missing, want) {
		t.Errorf("missing are %v, want %v", plan.missing, want)
	}
	if plan.missingUntil != 60 {
		t.Errorf("the missing objects end at offset %d, want 60", plan.missingUntil)
	}
	if !slices.Equal(plan.strays, []string{named(30, 45, 3)}) || plan.again != 10 || plan.remove != nil {
		t.Errorf("the plan is %+v", plan)
	}
	if plan := planSweep(sweepFacts{}, nil); plan.again != math.MaxUint64 {
		t.Errorf("an empty prefix is swept again at %d", plan.again)
	}
}

func TestPurgeKeepsMarkedAndForeignObjects(t *testing.T) {
	plain, marked, interrupted := named(0, 10, 1), named(10, 20, 1), named(20, 30, 1)+".1.tmp"
	remove, keep := planPurge(listed(plain, marked, marked+markerSuffix, interrupted, plain+".copy"))
	if !slices.Equal(remove, []string{plain, interrupted}) || !slices.Equal(keep, []string{marked}) {
		t.Errorf("removes %v and keeps %v", remove, keep)
	}
}
