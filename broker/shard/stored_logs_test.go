// SPDX-License-Identifier: Apache-2.0

package shard_test

import (
	"encoding/hex"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// This file tests the readers of stored bytes. Release 0.13 has written the logs in testdata, at the format
// versions in their names. Each line is a batch.

// load replaces an empty log with a stored one, and opens that.
func (l *log) load(name string) *log {
	l.t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", name+".hex"))
	if err != nil {
		l.t.Fatal(err)
	}
	for line := range strings.FieldsSeq(string(text)) {
		b, err := hex.DecodeString(line)
		if err != nil {
			l.t.Fatal(err)
		}
		l.batches = append(l.batches, b)
	}
	l.now = l.batches[len(l.batches)-1].AppendTime()
	l.reopen()
	return l
}

// entryTypes counts the entries from a sequence on, by their stored types.
func (l *log) entryTypes(from int) map[batch.EntryType]int {
	l.t.Helper()
	types := map[batch.EntryType]int{}
	for _, b := range l.batches[from:] {
		entries, err := b.Entries()
		if err != nil {
			l.t.Fatal(err)
		}
		for _, e := range entries {
			types[e.Type()]++
		}
	}
	return types
}

// reopenFromNote replaces the core with one that has replayed nothing but a state note.
func (l *log) reopenFromNote() {
	l.t.Helper()
	l.reopen()
	checkpoint, extra := l.core.Note()
	l.core = shard.New(l.cfg)
	for _, b := range checkpoint {
		if err := l.core.Replay(b); err != nil {
			l.t.Fatal(err)
		}
	}
	if err := l.core.RestoreNote(extra); err != nil {
		l.t.Fatal(err)
	}
	l.core.Recovered(uint64(len(l.batches)), l.batches[len(l.batches)-1].NextOffset(), false)
}

func TestDisguisedEntriesOutlastANoteACheckpointAndACompaction(t *testing.T) {
	// The cache has a placement, epoch 1 of a Kafka producer, and a horizon of 0 after two compactions.
	l := cache(t, small, func(c *shard.Config) { c.TombstoneRetention = time.Hour }).load("format3_cache")
	stored := len(l.batches)
	check := func() {
		t.Helper()
		l.know()
		v := l.core.View()
		if v.Horizon != 0 || v.Start.Offset < 16 || v.StoredPlacement != (batch.Placement{Level: 1}) || v.Keys.Len() != 3 {
			t.Fatalf("horizon %d, start %+v, placement %+v and %d keys", v.Horizon, v.Start, v.StoredPlacement, v.Keys.Len())
		}
		wantCode(t, l.publishEpoch(7, 0, 1).Err, code.TakenOver)
	}
	check()
	l.reopenFromNote()
	eachRecovery(l, check)
	types := l.entryTypes(stored)
	for _, want := range []batch.EntryType{batch.TypePlacement, batch.TypeKafkaProducer, batch.TypeHorizon, batch.TypeLogStart} {
		if types[want] != 1 {
			t.Errorf("the new checkpoint has %d entries of type %d, want 1", types[want], want)
		}
	}
	l.fill()
	l.relocateAll()
	eachRecovery(l, check)
}

func TestDisguisedVerdictOutlastsANoteAndACheckpoint(t *testing.T) {
	// A full disk has refused the attempt at 2 s.
	l := newLog(t, shard.Config{}).load("format6_verdict")
	stored := len(l.batches)
	l.reopenFromNote()
	l.external(8, 1, 0) // a segment ends only after a write
	eachRecovery(l, func() { wantCode(t, l.external(7, 1<<40, time.Second).Err, code.OutOfOrder) })
	if types := l.entryTypes(stored); types[batch.TypeVerdict] == 0 || types[batch.TypeCursor] > 0 {
		t.Errorf("the new entries by type are %v", types)
	}
}

func TestRepairWritesOnlyWhatEveryVersionPermits(t *testing.T) {
	for _, name := range []string{"format3_cache", "format6_verdict"} {
		l, salvage := newLog(t, shard.Config{}).load(name), shard.NewSalvage(time.Hour)
		for _, b := range l.batches {
			if err := salvage.Replay(b); err != nil {
				t.Fatal(err)
			}
		}
		stored := l.entryTypes(0)
		last := l.batches[len(l.batches)-1]
		l.batches = salvage.Checkpoint(batch.Assigned{
			Sequence: last.Sequence() + 2, BaseOffset: last.NextOffset(), Generation: 1, AppendTime: l.now,
		})
		for entryType := range l.entryTypes(0) {
			if entryType > batch.TypeStaged && stored[entryType] == 0 {
				t.Errorf("%s: the repair has added an entry of type %d", name, entryType)
			}
		}
	}
}

func TestDisguisedEntriesOutlastARecoveryFromTheStore(t *testing.T) {
	seeded := func(name string) *log {
		l := newLog(t, shard.Config{}).load(name)
		seed, _ := l.core.Seed(l.now, shard.Seed{Generation: l.cfg.Generation})
		l.batches = append(l.batches, seed...)
		l.reopen()
		return l
	}
	l := seeded("format3_cache")
	l.wantPlacement("after the recovery", shard.PlacementHome)
	wantCode(t, l.publishEpoch(7, 0, 1).Err, code.TakenOver)
	wantCode(t, seeded("format6_verdict").external(7, 1<<40, time.Second).Err, code.OutOfOrder)
}
