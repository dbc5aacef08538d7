// SPDX-License-Identifier: Apache-2.0

package shard_test

import (
	"testing"

	"margay.dev/broker/shard"
	"margay.dev/wire/code"
)

func (l *log) wantFork(generation uint64) {
	l.t.Helper()
	if got := l.core.View().Fork; got != generation {
		l.t.Errorf("generation %d has the fork %d, want %d", l.cfg.Generation, got, generation)
	}
}

// writeRecord commits a record of a producer that is new in each generation.
func (l *log) writeRecord() {
	l.t.Helper()
	l.publish(l.cfg.Generation, 1, 0, 1)
	l.flush()
}

func TestForkBeginsWithTheSecondLeader(t *testing.T) {
	for name, c := range map[string]struct {
		cfg         shard.Config
		first, next uint64
	}{
		"one copy":   {shard.Config{}, 0, 2},
		"replicated": {shard.Config{Replicas: []string{"n1", "n2", "n3"}}, 0, 2},
		"in memory":  {shard.Config{Memory: true}, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLog(t, c.cfg)
			l.core.Recovered(0, 0, true)
			l.wantFork(c.first)
			l.writeRecord()
			l.reopen()
			l.wantFork(c.next)
		})
	}
}

func TestForkNeverMoves(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.writeRecord()
	l.reopen() // nothing is written, so no record has this generation
	l.reopen()
	l.wantFork(3)
	l.writeRecord()
	l.reopen() // from the opening
	l.wantFork(3)
	l.writeRecord()
	l.core.Roll(l.now, 0, &l.eff)
	l.flush()
	l.reopen() // from the checkpoint
	l.wantFork(3)

	if got := l.core.View().Producers; got != 3 {
		t.Errorf("the shard has %d producers, want 3", got)
	}
}

func TestForkSurvivesAFailedOpening(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.writeRecord()
	l.reopen()
	l.publish(9, 1, 0, 1)
	l.eff.Reset()
	l.step(shard.WriteFailed{Err: code.New(code.Unavailable, "the disk has failed")})
	l.writeRecord()
	l.reopen()
	l.wantFork(2)
}
