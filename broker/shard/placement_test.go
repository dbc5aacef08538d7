// SPDX-License-Identifier: Apache-2.0

package shard_test

import (
	"testing"

	"margay.dev/broker/shard"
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
