// SPDX-License-Identifier: Apache-2.0

package shard_test

import (
	"fmt"
	"slices"
	"testing"

	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// This file tests the readers of stored bytes: placements that were written below format version 4.

// wronglyScattered returns a log that a search has scattered.
func wronglyScattered(t *testing.T) *log {
	t.Helper()
	return newLog(t, shard.Config{}).load("format3_scattered")
}

func TestUndoSurvivesRecoveryAndLateSearches(t *testing.T) {
	l := wronglyScattered(t)
	wantCode(t, l.place(shard.PlaceUndo), code.Conflict)
	l.place(shard.PlaceReview)
	l.place(shard.PlaceUndo)
	eachRecovery(l, func() {
		l.place(shard.PlaceFoundScattered)
		if got := l.core.View().StoredPlacement; got != (batch.Placement{Level: uint8(shard.PlacementHome), Reviewed: true}) {
			t.Fatalf("after the undo: %+v", got)
		}
	})
	l.place(shard.PlaceDeclare)
	wantCode(t, l.place(shard.PlaceUndo), code.Conflict)
}

func TestDeclarationAtAnyStepOutlastsAnUndo(t *testing.T) {
	undo := []shard.PlacementStep{shard.PlaceReview, shard.PlaceUndo}
	for at := range len(undo) + 1 {
		l := wronglyScattered(t)
		for _, step := range slices.Insert(slices.Clone(undo), at, shard.PlaceDeclare) {
			l.step(shard.ChangePlacement{Step: step, To: "place"}) // all are pending at once
		}
		l.flush()
		eachRecovery(l, func() { l.wantPlacement(fmt.Sprint("after a declaration at step ", at), shard.PlacementScattered) })
	}
}

func TestPendingReviewRefusesUncheckedKafkaBatches(t *testing.T) {
	l := wronglyScattered(t)
	l.step(shard.ChangePlacement{Step: shard.PlaceReview})
	l.step(&shard.Publish{Batch: records(t, 1, 1, 1), FromKafka: true})
	l.write()
	wantCode(t, l.lastResponse().Err, code.Overloaded)
}

func TestOnlyALogThatBeganAtFormat4IsTracked(t *testing.T) {
	old := wronglyScattered(t)
	fresh := newLog(t, shard.Config{})
	fresh.place(shard.PlaceFoundHome)
	for l, want := range map[*log]bool{old: false, fresh: true} {
		eachRecovery(l, func() {
			if got := l.core.View().StoredPlacement; got.Tracked != want {
				t.Errorf("placement %+v, want tracked = %v", got, want)
			}
		})
	}
}

func TestSearchAttributesOnlyWhatTheLogStates(t *testing.T) {
	// An idempotent Kafka producer has written "k" before and after a checkpoint, and then a native one.
	l := newLog(t, shard.Config{}).load("format3_strays")
	want := func(strays shard.Strays) {
		t.Helper()
		var search shard.StraySearch
		for _, b := range l.batches {
			if err := search.Add(b, func(key []byte) bool { return string(key) == "k" }); err != nil {
				t.Fatal(err)
			}
		}
		if search.Found != strays {
			t.Errorf("found %+v, want %+v", search.Found, strays)
		}
	}
	want(shard.Strays{Kafka: 2, Unknown: 1})
	// These batches state their origins.
	l.step(&shard.Publish{Batch: records(t, 0, 0, 1)})
	l.step(&shard.Publish{Batch: records(t, 0, 0, 1), FromKafka: true})
	l.flush()
	want(shard.Strays{Kafka: 3, Unknown: 1})
}
