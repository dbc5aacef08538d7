// SPDX-License-Identifier: Apache-2.0

package shard_test

import (
	"testing"

	"margay.dev/broker/shard"
	"margay.dev/wire/code"
)

func newReplicatedLog(t *testing.T, cfg shard.Config) *log {
	cfg.Replicas = []string{"n1", "n2", "n3"}
	l := newLog(t, cfg)
	l.core.Open(l.now, &l.eff)
	l.confirm()
	return l
}

// confirm flushes the log on a majority.
func (l *log) confirm() {
	l.flush()
	l.step(shard.Quorum{Length: uint64(len(l.batches))})
	l.collect()
}

func TestWeakenedRuleDoesNotApplyToPendingBatches(t *testing.T) {
	l := newReplicatedLog(t, shard.Config{})
	l.publish(1, 1, 0, 1)
	l.core.Update(shard.Config{Rule: shard.AckLeader})
	if l.flush(); len(l.responses) > 0 {
		t.Fatalf("acknowledged without a majority: %+v", l.responses)
	}
	l.confirm()
	for range 2 { // the second is a retry
		l.publish(1, 2, 1, 1)
		l.flush()
		if ack := l.lastResponse().Ack; ack.BaseOffset != 1 || ack.Replicas != 1 || !ack.Committed {
			t.Errorf("under the new rule: %+v", ack)
		}
	}
}

func TestTrimNeedsAFlushedMajorityInEveryMode(t *testing.T) {
	l := newReplicatedLog(t, shard.Config{Rule: shard.AckLeader, Fsync: shard.FsyncNever})
	l.publish(1, 1, 0, 2)
	l.write()
	l.step(&shard.Trim{Offset: 1, Sequence: 2})
	l.flush()
	l.step(shard.Quorum{Written: uint64(len(l.batches))})
	if l.collect(); len(l.moves) > 0 {
		t.Fatal("the start moved before a majority had flushed")
	}
	if l.confirm(); len(l.moves) != 1 {
		t.Fatal("the start did not move")
	}
}

func TestResumeFromAGenerationThatAForcedLeaderMissed(t *testing.T) {
	l := newReplicatedLog(t, shard.Config{})
	l.publish(1, 1, 0, 10)
	l.flush()
	l.cfg.Generation, l.cfg.Forced = 2, true // another leader wrote other records in generation 2
	l.reopen()
	l.core.Roll(l.now, 0, &l.eff)
	l.confirm()
	l.cfg.Forced = false
	l.reopen() // from the checkpoint
	if err := l.core.CheckResume(5, 2); err == nil || err.Code != code.Cut || err.Details.ResumeAt != 0 {
		t.Errorf("resume from the missed generation: %v", err)
	}
	if err := l.core.CheckResume(5, 1); err != nil {
		t.Errorf("resume from the surviving generation: %v", err)
	}
}

func TestResumeFromAForgottenGeneration(t *testing.T) {
	for rule, wantCut := range map[shard.AckLevel]bool{shard.AckQuorum: false, shard.AckLeader: true} {
		l := newReplicatedLog(t, shard.Config{Rule: rule})
		l.publish(1, 1, 0, 10)
		l.flush()
		for range shard.MaxGenerations {
			l.cfg.Generation++
			l.core = shard.New(l.cfg)
			l.core.Recovered(uint64(len(l.batches)), 10, false)
			l.core.Open(l.now, &l.eff)
			l.flush()
		}
		l.reopen()
		if err := l.core.CheckResume(5, 1); (err != nil) != wantCut {
			t.Errorf("ack %v: %v", rule, err)
		}
	}
}
