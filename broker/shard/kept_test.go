// SPDX-License-Identifier: Apache-2.0

package shard_test

import (
	"slices"
	"testing"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// The state caches of two processors.
var stateA, stateB = batch.LogID{1}, batch.LogID{2}

func keptLog(t *testing.T, cfg shard.Config) *log {
	cfg.SharedIDs = true
	return newLog(t, cfg)
}

func (l *log) keptBatch(state batch.LogID, id, sequence, previous uint64) *shard.Publish {
	return &shard.Publish{Batch: records(l.t, id, sequence, 3), Previous: previous, Kept: state, To: "kept"}
}

func (l *log) answerTo(ev shard.Event) shard.Answer {
	l.t.Helper()
	l.responses = nil
	l.step(ev)
	l.flush()
	return l.lastResponse()
}

func (l *log) wantKeptStored(state batch.LogID, id, sequence, previous uint64) {
	l.t.Helper()
	if a := l.answerTo(l.keptBatch(state, id, sequence, previous)); a.Err != nil || a.Ack.Duplicate || a.Ack.Count != 3 {
		l.t.Fatalf("sequence %d after %d: %+v, %v; want it stored", sequence, previous, a.Ack, a.Err)
	}
}

// wantKeptMismatch sends a batch of stateA.
func (l *log) wantKeptMismatch(id, sequence, previous, last uint64) {
	l.t.Helper()
	a := l.answerTo(l.keptBatch(stateA, id, sequence, previous))
	if a.Err == nil || a.Err.Code != code.OutOfOrder || a.Err.Details.LastSequence != last {
		l.t.Fatalf("sequence %d after %d: %+v, %v; want out of order at %d", sequence, previous, a.Ack, a.Err, last)
	}
}

func (l *log) wantKeptLast(id, want uint64) {
	l.t.Helper()
	if a := l.answerTo(shard.ReadKept{ID: id, To: "read"}); a.Err != nil || a.KeptLast != want {
		l.t.Fatalf("the last sequence of %d is %d, %v; want %d", id, a.KeptLast, a.Err, want)
	}
}

func (l *log) forgetKept(state batch.LogID) {
	l.t.Helper()
	if err := l.answerTo(shard.ForgetKept{State: state, To: "forget"}).Err; err != nil {
		l.t.Fatal(err)
	}
}

// afterEachRestart runs a test once for each way in which a leader can obtain its state.
func afterEachRestart(t *testing.T, test func(t *testing.T, restart func(*log))) {
	for name, restart := range map[string]func(*log){
		"none":       func(*log) {},
		"replay":     (*log).reopen,
		"checkpoint": func(l *log) { l.checkpoint(); l.reopen() },
		"note":       (*log).reopenFromNote,
	} {
		t.Run(name, func(t *testing.T) { test(t, restart) })
	}
}

func TestKeptBatchMustFollowTheLastOne(t *testing.T) {
	afterEachRestart(t, func(t *testing.T, restart func(*log)) {
		l := keptLog(t, shard.Config{})
		l.wantKeptMismatch(7, 50, 40, 0)
		l.wantKeptStored(stateA, 7, 40, 0)
		restart(l)
		l.wantKeptStored(stateA, 7, 1<<40, 40)
		restart(l)
		if a := l.answerTo(l.keptBatch(stateA, 7, 1<<40, 40)); !a.Ack.Duplicate || a.Ack.BaseOffset != 3 {
			t.Errorf("the retry: %+v, %v", a.Ack, a.Err)
		}
		l.wantKeptMismatch(7, 40, 0, 1<<40)
		l.wantKeptMismatch(7, 50, 1<<40, 1<<40)
		l.wantKeptMismatch(7, 1<<41, 40, 1<<40)
		l.wantKeptMismatch(7, 1<<41, 0, 1<<40)
		l.wantKeptLast(7, 1<<40)
	})
}

func TestKeptProducerOutlastsIdleOnes(t *testing.T) {
	l := keptLog(t, shard.Config{MaxProducers: 2})
	l.wantKeptStored(stateA, 7, 5, 0)
	l.step(shard.CloseProducer{ID: 7})
	for id := range uint64(6) {
		l.now += (24 * time.Hour).Microseconds()
		l.publish(100+id, 1, 0, 1)
		l.flush()
	}
	l.wantKeptLast(7, 5)
}

func TestKeptResponsesWaitForTheCommit(t *testing.T) {
	l := keptLog(t, shard.Config{})
	l.wantKeptStored(stateA, 7, 5, 0)
	l.responses = nil
	l.step(l.keptBatch(stateA, 7, 9, 5))
	l.step(l.keptBatch(stateA, 7, 9, 5))
	l.step(l.keptBatch(stateA, 7, 5, 0))
	l.step(shard.ReadKept{ID: 7, To: "read"})
	l.write()
	if len(l.responses) != 0 {
		t.Fatalf("before the flush: %+v", l.responses)
	}
	l.flush()
	if len(l.responses) != 4 {
		t.Fatalf("after the flush: %+v", l.responses)
	}
}

func TestRollbackRestoresKeptProducers(t *testing.T) {
	l := keptLog(t, shard.Config{})
	l.wantKeptStored(stateA, 7, 5, 0)
	l.step(l.keptBatch(stateA, 7, 9, 5))
	l.step(l.keptBatch(stateA, 8, 9, 0))
	l.step(shard.ForgetKept{State: stateA, To: "forget"})
	l.eff.Append = nil
	l.step(shard.WriteFailed{Err: code.New(code.StorageFull, "no space")})
	l.flush()
	l.wantKeptLast(7, 5)
	l.wantKeptLast(8, 0)
	l.wantKeptStored(stateA, 7, 9, 5)
	l.wantKeptStored(stateA, 8, 9, 0)
}

func TestAnnouncementWithoutItsBatchIsNoKeptProducer(t *testing.T) {
	l := keptLog(t, shard.Config{})
	l.wantKeptStored(stateA, 7, 5, 0)
	l.batches = l.batches[:len(l.batches)-1]
	l.reopen()
	l.wantKeptLast(7, 0)
	l.wantKeptStored(stateA, 7, 5, 0)
}

func TestFreedKeptProducerRepeatsNoBatch(t *testing.T) {
	afterEachRestart(t, func(t *testing.T, restart func(*log)) {
		l := keptLog(t, shard.Config{})
		l.wantKeptStored(stateA, 7, 5, 0)
		l.wantKeptStored(stateA, 7, 9, 5)
		l.wantKeptStored(stateB, 8, 5, 0)
		l.forgetKept(stateA)
		restart(l)
		if live := l.core.KeptStates(); !slices.Equal(live, []batch.LogID{stateB}) {
			t.Errorf("the states with live producers are %v, want only %v", live, stateB)
		}
		l.wantKeptLast(7, 9)
		l.wantKeptLast(8, 5)
		l.wantKeptMismatch(7, 5, 0, 9)
		l.wantKeptMismatch(7, 9, 5, 9)
		l.wantKeptMismatch(7, 12, 0, 9)
		l.wantKeptStored(stateA, 7, 12, 9)
		restart(l)
		l.wantKeptLast(7, 12)
	})
}

func TestKeptProducersHaveTheirOwnLimit(t *testing.T) {
	const limit = shard.MaxKeptProducers
	l := keptLog(t, shard.Config{MaxProducers: 2})
	for id := range uint64(limit) {
		l.wantKeptStored(stateA, 100+id, 5, 0)
	}
	l.checkpoint()
	l.reopen()
	l.now += (24 * time.Hour).Microseconds()
	wantCode(t, l.answerTo(l.keptBatch(stateB, 7, 5, 0)).Err, code.ProducersFull)
	l.wantKeptStored(stateA, 100, 6, 5)
	l.forgetKept(stateA)
	l.wantKeptStored(stateB, 7, 5, 0)
	l.wantKeptMismatch(100, 5, 0, 6)
}

func TestOldestFencesOfKeptProducersAreRemoved(t *testing.T) {
	afterEachRestart(t, func(t *testing.T, restart func(*log)) {
		l := keptLog(t, shard.Config{MaxKept: 2})
		for _, id := range []uint64{8, 7, 9} {
			l.wantKeptStored(stateA, id, 5, 0)
			l.forgetKept(stateA)
		}
		restart(l)
		l.wantKeptMismatch(7, 5, 0, 5)
		l.wantKeptMismatch(9, 5, 0, 5)
		l.wantKeptStored(stateA, 8, 5, 0)
	})
}

func TestNoOtherProducerUsesAKeptID(t *testing.T) {
	afterEachRestart(t, func(t *testing.T, restart func(*log)) {
		l := keptLog(t, shard.Config{})
		l.answerTo(&shard.Publish{Batch: records(t, 7, 5, 1), Attempt: 3, To: "earlier"})
		l.setLast(7)
		l.wantKeptStored(stateA, 7, 5, 0)
		l.step(shard.ConnectionLost{ID: 7})
		l.flush()
		restart(l)
		wantCode(t, l.answerTo(&shard.Publish{Batch: records(t, 7, 6, 1), Previous: 5, To: "native"}).Err, code.PermissionDenied)
		wantCode(t, l.external(7, 6, 0).Err, code.PermissionDenied)
		wantCode(t, l.answerTo(l.keptBatch(stateB, 7, 6, 5)).Err, code.PermissionDenied)
		l.wantKeptLast(7, 5)
	})
}

func TestKeptIncrementsApplyOnceThroughCompaction(t *testing.T) {
	l := cache(t, func(c *shard.Config) { c.SharedIDs, c.SegmentBytes = true, 4<<10 })
	add := func(sequence, previous uint64) shard.Answer {
		r := batch.Record{Key: []byte("n"), Value: []byte("2"), Timestamp: 1}
		return l.answerTo(&shard.Publish{
			Batch: build(t, 7, sequence, r, r), Previous: previous, Kept: stateA, To: "add",
			Derives: []shard.Derive{{Record: 0, Op: shard.OpAdd}, {Record: 1, Op: shard.OpAdd}},
		})
	}
	add(5, 0)
	add(9, 5)
	l.fill()
	l.look()
	l.relocateAll()
	l.reopen()
	l.know()
	if a := add(9, 5); !a.Ack.Duplicate {
		t.Errorf("the retry: %+v, %v", a.Ack, a.Err)
	}
	l.wantValue("n", "8")
}

func TestUnmatchedKeptBatchCountsOnlyIfItIsDropped(t *testing.T) {
	l := keptLog(t, shard.Config{KeepUnsettled: true, Unmatched: shard.UnmatchedRefuse})
	if a := l.answerTo(l.keptBatch(stateA, 7, 5, 0)); a.Err == nil {
		t.Fatalf("a queue without groups has stored %+v", a.Ack)
	}
	l.wantKeptLast(7, 0)

	l = keptLog(t, shard.Config{KeepUnsettled: true, Unmatched: shard.UnmatchedDrop})
	l.wantKeptStored(stateA, 7, 5, 0)
	l.reopen()
	l.wantKeptLast(7, 5)
}

func TestRepairKeepsTheSurvivingSequenceOfAKeptProducer(t *testing.T) {
	l := keptLog(t, shard.Config{})
	l.wantKeptStored(stateA, 7, 5, 0)
	l.wantKeptStored(stateA, 7, 9, 5)
	salvage := shard.NewSalvage(time.Hour)
	for _, b := range l.batches[:len(l.batches)-1] {
		if err := salvage.Replay(b); err != nil {
			t.Fatal(err)
		}
	}
	lost := l.batches[len(l.batches)-1]
	l.batches = append(l.batches, salvage.Checkpoint(batch.Assigned{Sequence: lost.Sequence() + 1, BaseOffset: lost.NextOffset(), Generation: 1})...)
	l.reopen()
	l.wantKeptMismatch(7, 12, 9, 5)
}

func TestKeptBatchRefusals(t *testing.T) {
	l := newLog(t, shard.Config{})
	wantCode(t, l.answerTo(l.keptBatch(stateA, 7, 5, 0)).Err, code.Unsupported)
	wantCode(t, l.answerTo(shard.ReadKept{ID: 7, To: "read"}).Err, code.Unsupported)
	l.raiseFormat()
	withID := batch.Record{Timestamp: 1, Headers: []batch.Header{{Key: batch.DedupHeader, Value: []byte("id")}}}
	for _, edit := range []func(*shard.Publish){
		func(p *shard.Publish) { p.Batch = build(t, 7, 5, withID) },
		func(p *shard.Publish) { p.Conditions = []shard.Condition{{}} },
		func(p *shard.Publish) { p.Independent = true },
		func(p *shard.Publish) { p.External = true },
		func(p *shard.Publish) { p.Level = shard.AckNone },
	} {
		p := l.keptBatch(stateA, 7, 5, 0)
		edit(p)
		wantCode(t, l.answerTo(p).Err, code.BadRequest)
	}
	l.wantKeptStored(stateA, 7, 5, 0)
}
