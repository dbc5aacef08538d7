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

func (l *log) wantPlacement(when string, want shard.Placement) {
	l.t.Helper()
	if got := l.core.View().Placement; got != want {
		l.t.Fatalf("placement %s: %d, want %d", when, got, want)
	}
}

func TestPlacementCountsOnceCommittedAndSurvivesCheckpoints(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.step(shard.RaisePlacement{Level: shard.PlacementScattered, To: "raise"})
	l.write()
	if len(l.responses) > 0 {
		t.Fatal("the response did not wait for the commit")
	}
	l.wantPlacement("before the flush", shard.PlacementUnknown)
	l.flush()
	l.wantPlacement("after the flush", shard.PlacementScattered)

	l.step(shard.RaisePlacement{Level: shard.PlacementHome, To: "lower"})
	l.core.Roll(l.now, 0, &l.eff)
	l.flush()
	l.reopen()
	l.wantPlacement("after a checkpoint and a restart", shard.PlacementScattered)
	if n := l.core.View().Producers; n != 0 {
		t.Errorf("the placement counts as %d producers", n)
	}
}

func TestPlacementThatWasNotWrittenIsRolledBack(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.publish(1, 1, 0, 1)
	l.flush()
	l.step(shard.RaisePlacement{Level: shard.PlacementScattered, To: "raise"})
	l.eff.Append = nil
	l.step(shard.WriteFailed{Err: code.New(code.StorageFull, "the disk is full")})
	l.collect()
	wantCode(t, l.lastResponse().Err, code.StorageFull)
	l.publish(1, 2, 1, 1)
	l.flush()
	l.wantPlacement("after the rollback", shard.PlacementUnknown)
}

func TestPendingScatterRefusesLaterConditions(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.step(shard.RaisePlacement{Level: shard.PlacementScattered, To: "raise"})
	l.step(&shard.Publish{Batch: records(t, 1, 1, 1), Conditions: []shard.Condition{{}}, To: "conditional"})
	l.flush()
	wantCode(t, l.lastResponse().Err, code.Unsupported)
	if len(l.seen) > 0 {
		t.Error("the conditional record was stored")
	}
}

// place applies a step, and returns its result once that is committed.
func (l *log) place(step shard.PlacementStep) *code.Error {
	l.step(shard.ChangePlacement{Step: step, To: "place"})
	l.flush()
	return l.lastResponse().Err
}

// wronglyScattered returns a log that a search has scattered before format version 4.
func wronglyScattered(t *testing.T) (l *log, fields *bool) {
	t.Helper()
	fields = new(bool)
	l = newLog(t, shard.Config{Fields: func() bool { return *fields }})
	l.place(shard.PlaceFoundScattered)
	wantCode(t, l.place(shard.PlaceReview), code.Unsupported)
	*fields = true
	return l, fields
}

func TestUndoSurvivesRecoveryAndLateSearches(t *testing.T) {
	l, fields := wronglyScattered(t)
	wantCode(t, l.place(shard.PlaceUndo), code.Conflict)
	l.place(shard.PlaceReview)
	l.place(shard.PlaceUndo)
	*fields = false // as for a new leader whose catalog is behind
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
	fresh := newLog(t, shard.Config{Fields: func() bool { return true }})
	fresh.place(shard.PlaceFoundHome)
	for l, want := range map[*log]bool{old: false, fresh: true} {
		eachRecovery(l, func() {
			if got := l.core.View().StoredPlacement; got.Tracked != want {
				t.Errorf("placement %+v, want tracked = %v", got, want)
			}
		})
	}
}
