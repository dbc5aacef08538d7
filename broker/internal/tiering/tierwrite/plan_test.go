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

// history has forgotten generation 1, and has lost what generation 3 wrote from sequence 5 on.
var history = shard.Lineage{
	Openings: []batch.GenerationStart{{Generation: 3}, {Generation: 4, Sequence: 5}, {Generation: 5, Sequence: 50}},
	End:      shard.LogStart{Sequence: 100},
}

func TestSweepRemovesOnlyWhatTheStartHasPassed(t *testing.T) {
	passed := []batch.TierRow{{ToSequence: 2, Generation: 1}}
	for why, c := range map[string]struct {
		name             string
		vouched, removed bool
	}{
		"ends at the start":           {name: named(0, 10, 5), removed: true},
		"an earlier leader's":         {name: named(0, 9, 4), removed: true},
		"ends after the start":        {name: named(0, 11, 5)},
		"of another history":          {name: named(0, 9, 3)},
		"of a forgotten leader":       {name: named(0, 3, 1)},
		"likewise, but had a row":     {name: named(0, 2, 1), removed: true},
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
		plan := planSweep(sweepFacts{lineage: history, passed: passed, generation: 5, start: 10, vouched: c.vouched}, listed(c.name))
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
		lineage: history, generation: 5, rows: []batch.TierRow{row(0, 10, 100), row(10, 20, 100), row(20, 30, 101)},
		files: []shard.Segment{{BaseSequence: 30, NextSequence: 40}},
	}
	// Failovers have left second copies of a row's segment and of a file.
	plan := planSweep(f, listed(named(10, 20, 4), named(10, 20, 5), named(20, 30, 5), named(30, 40, 4), named(30, 45, 3)))
	if want := []string{named(0, 10, 5), named(20, 30, 5)}; !slices.Equal(plan.missing, want) {
		t.Errorf("missing are %v, want %v", plan.missing, want)
	}
	if want := []string{named(10, 20, 4), named(30, 40, 4)}; !slices.Equal(plan.duplicates, want) {
		t.Errorf("the duplicates are %v, want %v", plan.duplicates, want)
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

func TestPruneSparesRowsUploadsAndBackups(t *testing.T) {
	f := sweepFacts{
		lineage: history, generation: 5, start: 2, // a backup holds the sweep back
		rows:  []batch.TierRow{{FromSequence: 20, ToSequence: 30, Generation: 4, SegmentBytes: 100}},
		files: []shard.Segment{{BaseSequence: 20, NextSequence: 30}, {BaseSequence: 30, NextSequence: 40}},
	}
	v := shard.View{Start: shard.LogStart{Sequence: 10}, Manifest: &shard.Manifest{LocalStart: shard.LogStart{Sequence: 20}}}
	for why, c := range map[string]struct {
		name   string
		unused bool
	}{
		"a row's":                     {name: named(20, 30, 4)},
		"a repeated upload in flight": {name: named(20, 30, 5)},
		"an upload in flight":         {name: named(30, 40, 5)},
		"of a file that has changed":  {name: named(30, 45, 5)},
		"an unfinished upload":        {name: named(30, 40, 5) + ".1.tmp"},
		"a later leader's":            {name: named(40, 50, 6)},
		"a backup's":                  {name: named(2, 10, 1)},
		"an operator's":               {name: named(30, 40, 4) + ".copy"},
		"a description":               {name: tier.DescriptionName(f.log, 0)},
		"a killed leader's":           {name: named(30, 40, 4), unused: true},
		"of another history":          {name: named(30, 40, 3), unused: true},
		"one whose loss was accepted": {name: named(10, 20, 5), unused: true},
	} {
		duplicates, strays := planPrune(f, &v, listed(c.name))
		if unused := len(duplicates)+len(strays) > 0; unused != c.unused {
			t.Errorf("%s: unused is %v", why, unused)
		}
	}
}

func TestOnlyThePreviousUploadOfTheSameSegmentIsRepeated(t *testing.T) {
	name := func(from, to, generation uint64) tier.Name {
		return tier.Name{From: from, To: to, Generation: generation}
	}
	for why, c := range map[string]struct {
		wanted, stored tier.Name
		repeated       bool
	}{
		"the previous leader's": {name(20, 30, 5), name(20, 30, 4), true},
		"an older leader's":     {name(0, 4, 5), name(0, 4, 3), false},
		"of another history":    {name(40, 60, 5), name(40, 60, 4), false},
		"a forgotten leader's":  {name(20, 30, 3), name(20, 30, 2), false},
		"this leader's":         {name(20, 30, 5), name(20, 30, 5), false},
		"a later leader's":      {name(20, 30, 4), name(20, 30, 5), false},
		"with another end":      {name(20, 30, 5), name(20, 29, 4), false},
		"with another start":    {name(20, 30, 5), name(21, 30, 4), false},
	} {
		if _, repeated := planRepeat(history, c.wanted, []tier.Name{c.stored}); repeated != c.repeated {
			t.Errorf("%s: repeated is %v", why, repeated)
		}
	}
}

func TestDuplicateNeedsAnotherRowOnEveryReplica(t *testing.T) {
	v := shard.View{Mark: 100, Manifest: &shard.Manifest{Rows: []batch.TierRow{{FromSequence: 20, ToSequence: 30, Generation: 4}}}}
	duplicate, current := tier.Name{From: 20, To: 30, Generation: 3}, replicaFacts{flushed: 101, replaced: 101}
	for why, c := range map[string]struct {
		name     tier.Name
		replicas replicaFacts
		removed  bool
	}{
		"all replicas are current":  {duplicate, current, true},
		"one lacks the opening":     {duplicate, replicaFacts{flushed: 100}, false},
		"one lacks a replacement":   {duplicate, replicaFacts{flushed: 101, replaced: 102}, false},
		"its segment has no row":    {tier.Name{From: 30, To: 40, Generation: 3}, current, false},
		"it reaches beyond the row": {tier.Name{From: 20, To: 40, Generation: 3}, current, false},
		"it has got the row":        {tier.Name{From: 20, To: 30, Generation: 4}, current, false},
	} {
		if _, err := planDuplicate(&v, c.replicas, c.name); (err == nil) != c.removed {
			t.Errorf("%s: the error is %v", why, err)
		}
	}
}
