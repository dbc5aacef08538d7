// SPDX-License-Identifier: Apache-2.0

package shard_test

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
)

// holedLog passes batches to a salvage, and leaves out the sequences of the missing ones.
type holedLog struct {
	t       *testing.T
	salvage *shard.Salvage
	next    batch.Assigned
}

func newHoledLog(t *testing.T, checkpoint ...batch.Entry) *holedLog {
	l := &holedLog{t: t, salvage: shard.NewSalvage(24 * time.Hour), next: batch.Assigned{Generation: 1, AppendTime: 1}}
	l.add(batch.BuildCheckpoint(checkpoint...)...)
	l.control(batch.Opening{Generation: 1, Leader: "n"})
	return l
}

func (l *holedLog) add(batches ...batch.Batch) {
	l.t.Helper()
	for _, b := range batches {
		b.Assign(l.next)
		if err := l.salvage.Replay(b); err != nil {
			l.t.Fatal(err)
		}
		l.next.Sequence++
		l.next.BaseOffset = b.NextOffset()
	}
}

func (l *holedLog) control(entries ...batch.Entry) { l.add(batch.BuildControl(entries...)) }

func (l *holedLog) lose() { l.next.Sequence++ }

func (l *holedLog) record(producer, sequence uint64) {
	builder := batch.NewBuilder(batch.Limits{})
	if err := builder.Add(batch.Record{Value: []byte("v")}); err != nil {
		l.t.Fatal(err)
	}
	b, err := builder.Build(producer, sequence, batch.None)
	if err != nil {
		l.t.Fatal(err)
	}
	l.add(b)
}

// salvaged returns the checkpoint's entries of one type.
func salvaged[E batch.Entry](l *holedLog) (found []E) {
	for _, b := range l.salvage.Checkpoint(l.next) {
		entries, err := b.Entries()
		if err != nil {
			l.t.Fatal(err)
		}
		for _, e := range entries {
			if e, ok := e.(E); ok {
				found = append(found, e)
			}
		}
	}
	return found
}

func TestSalvageKeepsTheStateAroundADamagedCheckpoint(t *testing.T) {
	l := newHoledLog(t, batch.Cursor{Name: "before", Epoch: 1})
	l.add(batch.BuildControl(batch.CheckpointPart{Index: 0, Total: 2}))
	l.lose()
	l.control(batch.Cursor{Name: "later", Epoch: 5})
	if got := salvaged[batch.Cursor](l); len(got) != 2 || got[1].Epoch != 5 {
		t.Errorf("the cursors are %+v", got)
	}
}

func TestSalvageReplacesAGroupWhoseDeletionIsMissing(t *testing.T) {
	l := newHoledLog(t, batch.Group{ID: 1, Name: "g"})
	l.lose()
	l.control(batch.Group{ID: 2, Name: "g"})
	if got := salvaged[batch.Group](l); len(got) != 1 || got[0].ID != 2 {
		t.Errorf("the groups are %+v", got)
	}
}

func TestSalvageReleasesNoTransactionTwice(t *testing.T) {
	for _, state := range []batch.SlotState{batch.SlotOpen, batch.SlotCommitted} {
		l := newHoledLog(t, batch.Slot{Producer: 7, Name: "t", State: state, LastSequence: 3, Staged: []uint64{1, 2, 3}, Records: 3, Bytes: 900})
		l.lose() // the commit, if the slot is open, and the first release
		l.record(7, 2)
		l.record(7, 3)
		if got := salvaged[batch.Slot](l); got[0].State != batch.SlotCommitted || len(got[0].Staged) > 0 {
			t.Errorf("from the state %d, the slot is %+v", state, got)
		}
	}
}

func TestSalvageLeavesNoHoleBetweenRows(t *testing.T) {
	row := func(from uint64) batch.Uploaded {
		return batch.Uploaded{FromSequence: from, ToSequence: from + 10, Generation: 1}
	}
	l := newHoledLog(t, batch.LocalStart{Sequence: 10}, row(0))
	l.lose() // the second row
	l.control(row(20))
	l.control(batch.LocalStart{Sequence: 30})
	if rows, local := salvaged[batch.Uploaded](l), salvaged[batch.LocalStart](l); len(rows) != 1 || local[0].Sequence != 10 {
		t.Errorf("the rows are %+v, and the files begin at %+v", rows, local)
	}
}

func TestSalvageAddsAMissingOpening(t *testing.T) {
	l := newHoledLog(t)
	l.lose()
	l.next.Generation = 4
	l.record(0, 0)
	if table := salvaged[batch.Generations](l)[0].Table; len(table) != 2 || table[1].Generation != 4 {
		t.Errorf("the generations are %+v", table)
	}
}

// A cache and a queue assume different horizons, and a repair does not know which it has.
func TestSalvageKeepsTheFormOfTheHorizon(t *testing.T) {
	start := batch.LogStart{Sequence: 1, Offset: 9}
	for _, horizon := range [][]batch.LogStart{nil, {{Offset: 0}}, {{Offset: 4}}} {
		l := newHoledLog(t)
		l.lose()
		entries := []batch.Entry{start}
		for _, h := range horizon {
			entries = slices.Insert(entries, 0, batch.Entry(batch.Horizon{Offset: h.Offset}))
		}
		l.control(entries...)
		// The oldest form of a horizon is a start before the real one.
		if got := salvaged[batch.LogStart](l); !reflect.DeepEqual(got, append(horizon, start)) {
			t.Errorf("the horizon %v has become %v", horizon, got)
		}
	}
}

// A cache's horizon is about tombstones, and hides no copy.
func TestSalvageKeepsACachesRelocatedRecordsForItsGroups(t *testing.T) {
	l := newHoledLog(t, batch.Group{ID: 1, Name: "g"})
	for range 3 {
		l.record(0, 0)
	}
	start := batch.LogStart{Sequence: l.next.Sequence, Offset: 3}
	copied, err := batch.BuildCarried([]batch.Carried{{Key: []byte("k"), Generation: 1, AppendTime: 1}}, batch.None)
	if err != nil {
		t.Fatal(err)
	}
	l.add(copied)
	l.control(batch.Horizon{Offset: 2}, start)
	if got := salvaged[batch.Group](l)[0]; got.Cursor != 0 || got.Totals.Lost != 2 {
		t.Errorf("the group is %+v, want offset 0 outstanding", got)
	}
}
