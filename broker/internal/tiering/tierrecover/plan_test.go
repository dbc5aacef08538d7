// SPDX-License-Identifier: Apache-2.0

package tierrecover

import (
	"encoding/json"
	"testing"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

func at(n uint64) shard.LogStart { return shard.LogStart{Sequence: n, Offset: n} }

// line returns a history with one record in each batch. openings holds pairs of a generation and its position.
func line(id string, end uint64, openings ...uint64) *history {
	h := &history{id: id}
	h.End = at(end)
	for i := 0; i < len(openings); i += 2 {
		h.Openings = append(h.Openings, batch.GenerationStart{Generation: openings[i], Sequence: openings[i+1], Offset: openings[i+1]})
	}
	return h
}

func TestOnlyTheOperatorChoosesBetweenRecords(t *testing.T) {
	old, restored, written := line("old", 100, 1, 0, 2, 60), line("restored", 40, 1, 0, 9, 40), line("written", 41, 1, 0, 9, 40)
	skipped := line("skipped", 1000, 1, 0, 9, 40)
	skipped.skips.Ranges = []batch.OffsetRange{{From: 40, To: 1000}}
	writtenAfterSkip := line("written after a skip", 1001, 1, 0, 9, 40)
	writtenAfterSkip.skips = skipped.skips
	for i, c := range []struct {
		all    []*history
		wanted []string
		want   *history
	}{
		{[]*history{line("empty", 0, 9, 0), old}, nil, old},
		{[]*history{restored, old}, nil, old},
		{[]*history{skipped, old}, nil, old},
		{[]*history{restored, old}, []string{"newest"}, old},
		{[]*history{restored, line("same", 40, 1, 0, 2, 40)}, nil, restored},
		{[]*history{written, old}, nil, nil},
		{[]*history{written, old}, []string{"unknown"}, nil},
		{[]*history{written, old}, []string{"written", "old"}, nil},
		{[]*history{written, old}, []string{"longest"}, old},
		{[]*history{writtenAfterSkip, old}, []string{"longest"}, old},
		{[]*history{written, old}, []string{"newest"}, written},
		{[]*history{line("old, recovered", 100, 1, 0, 12, 100), written}, []string{"newest"}, written},
		{[]*history{written, old}, []string{"newest", "old"}, old},
	} {
		if got := choose(contenders(c.all), c.wanted); got != c.want {
			t.Errorf("case %d: chose %+v", i, got)
		}
	}
}

func TestOnlyATrimOfTheSameRecordsApplies(t *testing.T) {
	old, later, forked := line("", 100, 1, 0), line("", 130, 1, 0, 2, 110), line("", 130, 1, 0, 9, 40)
	for _, c := range []struct {
		by          *history
		start, want uint64
	}{{later, 70, 70}, {later, 120, 120}, {forked, 40, 40}, {forked, 70, 0}, {line("", 130, 9, 0), 70, 0}} {
		if got := old.startAfter(extent{c.by.Lineage, at(c.start)}); got != at(c.want) {
			t.Errorf("a trim of %+v to %d gave the start %+v", c.by.Lineage, c.start, got)
		}
	}
}

func TestRowsComeFromOneHistory(t *testing.T) {
	uploaded := func(from, to, generation uint64) *object {
		row := batch.TierRow{FromSequence: from, ToSequence: to, FromOffset: from, ToOffset: to, Generation: generation}
		return &object{name: tier.NameOf(batch.LogID{}, 0, row), row: row, last: generation}
	}
	h := line("", 30, 1, 0)
	found := storedShard{objects: []*object{uploaded(20, 30, 1), uploaded(10, 20, 9), uploaded(0, 10, 1), uploaded(0, 10, 1)}}
	rows, err := found.rows(t.Context(), h, 0, 30)
	if losses := h.missing(rows); err != nil || len(rows) != 2 || len(losses) != 1 {
		t.Errorf("got %+v, %q, %v", rows, losses, err)
	}
}

func TestASeedIsDueOnlyAtItsGeneration(t *testing.T) {
	var ref control.ShardRef
	seed := &Seed{generation: 7}
	s := &Service{jobs: []*job{{seeds: map[control.ShardRef]*Seed{ref: seed}}}}
	if s.Due(ref, 6) != nil || s.Due(ref, 8) != nil {
		t.Fatal("it is due at another generation")
	}
	if first := s.Due(ref, 7); first != seed || s.Due(ref, 7) != nil {
		t.Error("it is not due exactly once")
	}
}

func TestLatestSettingsWin(t *testing.T) {
	written := func(cluster string, version uint64, second int64) *description {
		return &description{Owner: tier.Owner{Cluster: cluster}, Log: control.Log{Version: version}, Written: time.Unix(second, 0)}
	}
	if written("a", 4, 2).supersedes(written("a", 5, 1)) {
		t.Error("a lagging broker's settings win")
	}
	if !written("b", 4, 2).supersedes(written("a", 5, 1)) {
		t.Error("an earlier cluster's settings win")
	}
}

// Stores keep descriptions for years, so no field may change its name.
func TestStoredDescriptionParses(t *testing.T) {
	const stored = `{"format":1,"owner":{"cluster":"c","restored_version":0},"written":"2026-12-30T06:00:00Z",
		"log":{"Name":"s","Shards":2,"MaxAge":60000000000},"start":{"sequence":3,"offset":3},"end":{"sequence":9,"offset":9},
		"openings":[{"generation":4,"sequence":1,"offset":0}]}`
	var d description
	err := json.Unmarshal([]byte(stored), &d)
	if e := d.extent(); err != nil || e.start != at(3) || !e.Holds(4, at(9)) || d.Log.MaxAge != time.Minute || d.Log.Shards != 2 {
		t.Errorf("got %+v, %v", d, err)
	}
	if d.valid(d.Log.ID) {
		t.Error("incomplete settings are valid")
	}
}
