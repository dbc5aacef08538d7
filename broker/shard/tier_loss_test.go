// SPDX-License-Identifier: Apache-2.0

package shard_test

import (
	"testing"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/wire/code"
)

func TestAcceptedLossRemovesOnlyItsRow(t *testing.T) {
	for i, left := range [][]uint64{{4, 8}, {0, 8}, {0, 4}} {
		l := archived(t)
		loss := &shard.AcceptLoss{Rows: l.core.View().Manifest.Rows[i : i+1], To: "loss"}
		l.step(loss)
		l.confirm()
		l.wantTiers(0, 12, left...)
		length := len(l.batches)
		l.step(loss)
		l.confirm()
		if a := l.lastResponse(); a.To != "loss" || a.Err != nil || len(l.batches) != length || l.core.Depth() != 16 {
			t.Errorf("a repetition got %+v and appended %d batches; %d records remain", a, len(l.batches)-length, l.core.Depth())
		}
		l.upload(1)
		l.seal(1)
		l.wantTiers(0, 12, append(left, 12)...)
	}
}

func TestLossOfALocalSegmentIsRefused(t *testing.T) {
	l := archived(t)
	l.upload(1)
	l.step(&shard.AcceptLoss{Rows: l.core.View().Manifest.Rows[2:]})
	l.confirm()
	wantCode(t, l.lastResponse().Err, code.Conflict)
	l.wantTiers(0, 12, 0, 4, 8, 12)
}

func TestAcceptedLossIsRolledBack(t *testing.T) {
	l := archived(t)
	l.step(&shard.AcceptLoss{Rows: l.core.View().Manifest.Rows[1:2], To: "loss"})
	l.eff.Append = nil
	l.step(shard.WriteFailed{Err: code.New(code.Unavailable, "the write failed")})
	l.collect()
	wantCode(t, l.lastResponse().Err, code.Unavailable)
	l.seal(1)
	l.wantTiers(0, 12, 0, 4, 8)
}

func TestAcceptedLossNeedsAFlushedMajorityInEveryMode(t *testing.T) {
	l := newReplicatedLog(t, shard.Config{Tiered: true, Rule: shard.AckLeader, Fsync: shard.FsyncNever})
	l.seal(2)
	l.upload(2)
	l.retain(shard.Tick{DiskFull: true})
	l.step(&shard.AcceptLoss{Rows: l.core.View().Manifest.Rows[:1], To: "loss"})
	l.flush()
	if len(l.core.View().Manifest.Rows) != 2 || l.lastResponse().To == "loss" {
		t.Fatal("the loss took effect before a majority had flushed")
	}
	l.confirm()
	l.wantTiers(0, 8, 4)
}

func TestAgeOutObeysTheCurrentLimit(t *testing.T) {
	l := archived(t)
	found := &shard.AgeOut{Offset: 6, Before: l.now - time.Hour.Microseconds()}
	for _, raised := range []time.Duration{0, 2 * time.Hour} {
		l.core.Update(shard.Config{SegmentAge: time.Second, MaxAge: raised})
		l.step(found)
		l.confirm()
		l.wantTiers(0, 12, 0, 4, 8)
	}
	l.core.Update(shard.Config{SegmentAge: time.Second, MaxAge: time.Hour})
	l.step(found)
	l.confirm()
	l.wantTiers(6, 12, 4, 8)
}
