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

// wronglyScattered returns a log that a search has scattered before format version 4.
func wronglyScattered(t *testing.T) (l *log, version *shard.Format) {
	t.Helper()
	version = new(shard.FormatFields - 1)
	l = newLog(t, shard.AtFormat(version, shard.Config{}))
	l.place(shard.PlaceFoundScattered)
	wantCode(t, l.place(shard.PlaceReview), code.Unsupported)
	*version = shard.FormatNewest
	return l, version
}

func TestUndoSurvivesRecoveryAndLateSearches(t *testing.T) {
	l, version := wronglyScattered(t)
	wantCode(t, l.place(shard.PlaceUndo), code.Conflict)
	l.place(shard.PlaceReview)
	l.place(shard.PlaceUndo)
	*version = shard.FormatFields - 1 // as for a new leader whose catalog is behind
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
		l, _ := wronglyScattered(t)
		for _, step := range slices.Insert(slices.Clone(undo), at, shard.PlaceDeclare) {
			l.step(shard.ChangePlacement{Step: step, To: "place"}) // all are pending at once
		}
		l.flush()
		eachRecovery(l, func() { l.wantPlacement(fmt.Sprint("after a declaration at step ", at), shard.PlacementScattered) })
	}
}

func TestPendingReviewRefusesUncheckedKafkaBatches(t *testing.T) {
	l, _ := wronglyScattered(t)
	l.step(shard.ChangePlacement{Step: shard.PlaceReview})
	l.step(&shard.Publish{Batch: records(t, 1, 1, 1), FromKafka: true})
	l.write()
	wantCode(t, l.lastResponse().Err, code.Overloaded)
}

func TestOnlyALogThatBeganAtFormat4IsTracked(t *testing.T) {
	old, _ := wronglyScattered(t)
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
