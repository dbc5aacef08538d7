// SPDX-License-Identifier: Apache-2.0

package shard_test

import (
	"fmt"
	"testing"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Offsets are assigned in order at the append, before anything is durable. No response is sent and
// no record is visible before the flush (S2, S4).
func TestOffsetsAreAssignedBeforeTheFlush(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.publish(1, 1, 0, 3)
	l.publish(2, 1, 0, 2)
	l.write()
	if len(l.responses) != 0 || len(l.seen) != 0 {
		t.Fatalf("before the flush: %d responses and %d visible batches, want none", len(l.responses), len(l.seen))
	}
	l.flush()
	if len(l.responses) != 2 || l.responses[0].Ack.BaseOffset != 0 || l.responses[1].Ack.BaseOffset != 3 {
		t.Fatalf("got responses %+v, want offsets 0 and 3", l.responses)
	}
	for _, a := range l.responses {
		if a.Err != nil || !a.Ack.Flushed || !a.Ack.Committed || a.Ack.Generation != 1 {
			t.Errorf("got response %+v, want flushed and committed in generation 1", a)
		}
	}
	if fmt.Sprint(l.seen) != "[0 3]" {
		t.Errorf("seen %v", l.seen)
	}
}

// The first batches of a shard are its checkpoint and its generation's opening; an idle shard has none.
func TestOpeningPrecedesEverything(t *testing.T) {
	l := newLog(t, shard.Config{Generation: 7})
	if l.core.View().Length != 0 {
		t.Fatal("an idle shard has written something")
	}
	l.publish(0, 0, 0, 1)
	l.flush()
	if !l.batches[0].IsCheckpointStart() || !l.batches[1].IsControl() || l.batches[2].IsControl() {
		t.Fatalf("the log begins with %v, %v, %v", l.batches[0].Attributes(), l.batches[1].Attributes(), l.batches[2].Attributes())
	}
	entries, err := l.batches[1].Entries()
	if err != nil {
		t.Fatal(err)
	}
	if o, ok := entries[0].(batch.Opening); !ok || o.Generation != 7 || o.Leader != "n1" {
		t.Fatalf("the opening is %+v, want generation 7 and leader n1", entries[0])
	}
	l.reopen()
	l.publish(0, 0, 0, 1)
	l.flush()
	if entries, err = l.batches[3].Entries(); err != nil || entries[0].(batch.Opening).Generation != 8 {
		t.Fatalf("the second generation opens with %+v, %v", entries, err)
	}
}

// S7: a retry is stored once and acknowledged with the original's offset, even after a restart.
func TestRetryIsStoredOnce(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.publish(1, 1, 0, 2)
	l.flush()
	l.publish(1, 2, 1, 2)
	l.publish(1, 2, 1, 2) // overtakes its original's commit
	l.write()
	if len(l.responses) != 1 {
		t.Fatalf("a retry got a response before its original committed: %+v", l.responses)
	}
	l.flush()
	for i := range 3 {
		if i == 2 {
			l.reopen()
		}
		l.publish(1, 1, 0, 2)
		l.publish(1, 2, 1, 2)
		l.flush()
	}
	for _, a := range l.responses[2:] {
		if a.Err != nil || !a.Ack.Duplicate {
			t.Errorf("retry got %+v, want a duplicate", a)
		}
		if want := map[any]uint64{"1/1": 0, "1/2": 2}[a.To]; a.Ack.BaseOffset != want {
			t.Errorf("retry %v got offset %d, want %d", a.To, a.Ack.BaseOffset, want)
		}
	}
	if n := l.core.View().NextOffset; n != 4 {
		t.Errorf("the log holds %d records, want 4", n)
	}
}

// A successor may skip an abandoned sequence by naming its predecessor. A batch that skips one
// otherwise, or arrives too late, is out of order.
func TestProducerOrder(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.publish(1, 1, 0, 1)
	l.publish(1, 3, 1, 1) // 2 was abandoned
	l.flush()
	if l.lastResponse().Err != nil {
		t.Fatal(l.lastResponse().Err)
	}
	l.publish(1, 5, 4, 1) // 4 never arrived
	l.collect()
	wantCode(t, l.lastResponse().Err, code.OutOfOrder)
	if last, ok := l.lastResponse().Err.Details.Get(code.DetailLastSequence); !ok || last != 3 {
		t.Errorf("the error names last sequence %d (set %v), want 3", last, ok)
	}
	l.publish(1, 2, 1, 1) // the abandoned batch arrives late
	l.collect()
	wantCode(t, l.lastResponse().Err, code.OutOfOrder)
	l.publish(2, 5, 4, 1)
	l.collect()
	wantCode(t, l.lastResponse().Err, code.ProducerUnknown)
}

// A failed write leaves no trace: its offsets and producer sequences are reused.
func TestFailedWriteLeavesNoTrace(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.publish(1, 1, 0, 2)
	l.flush()
	before := l.core.View()
	l.publish(1, 2, 1, 5)
	l.publish(1, 2, 1, 5) // a retry that depends on it
	l.publish(3, 1, 0, 1)
	l.eff.Append = l.eff.Append[:0]
	l.step(shard.WriteFailed{Err: code.New(code.StorageFull, "full")})
	l.collect()
	if len(l.responses) != 4 {
		t.Fatalf("got %d responses, want 4", len(l.responses))
	}
	for _, a := range l.responses[1:] {
		wantCode(t, a.Err, code.StorageFull)
	}
	after := l.core.View()
	before.LastAppend = after.LastAppend
	if before != after {
		t.Fatalf("before %+v, after %+v", before, after)
	}
	l.publish(1, 2, 1, 5)
	l.flush()
	if a := l.lastResponse(); a.Err != nil || a.Ack.BaseOffset != 2 || a.Ack.Duplicate {
		t.Fatalf("the retry after a failed write: %+v", a)
	}
}

// If the very first write fails, the next append writes the checkpoint and the opening again.
func TestFailedFirstWrite(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.publish(0, 0, 0, 1)
	l.eff.Append = l.eff.Append[:0]
	l.step(shard.WriteFailed{Err: code.New(code.StorageFull, "full")})
	l.collect()
	l.publish(0, 0, 0, 1)
	l.flush()
	if len(l.batches) != 3 || !l.batches[0].IsCheckpointStart() || l.batches[0].Sequence() != 0 {
		t.Fatalf("%d batches, first %v", len(l.batches), l.batches[0].Attributes())
	}
}

// After a failed flush, waiting requests fail with an unknown outcome and new ones are refused.
func TestFailedFlushStopsTheCore(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.publish(1, 1, 0, 1)
	l.flush()
	l.publish(1, 2, 1, 1)
	l.write()
	l.step(shard.Lost{Err: code.New(code.OutcomeUnknown, "flush failed")})
	l.collect()
	if a := l.lastResponse(); a.Err == nil || a.Err.Class != code.ClassUnknown {
		t.Fatalf("response after a failed flush: %+v, want an unknown outcome", a)
	}
	l.publish(1, 3, 2, 1)
	l.collect()
	if l.lastResponse().Err == nil {
		t.Fatal("the shard accepted a batch after a failed flush")
	}
	if v := l.core.View(); v.Ceiling != 1 {
		t.Fatalf("readers may see up to %d, want 1", v.Ceiling)
	}
}

func TestAckLevels(t *testing.T) {
	for _, c := range []struct {
		name        string
		rule, least shard.AckLevel
		fsync       shard.Fsync
		ask         shard.AckLevel
		refused     bool
		early       bool // acknowledged when written
		flushed     bool // at that acknowledgement
	}{
		{"default waits for the flush", shard.AckQuorum, shard.AckNone, shard.FsyncAlways, shard.AckDefault, false, false, true},
		{"leader equals quorum on one copy", shard.AckQuorum, shard.AckNone, shard.FsyncAlways, shard.AckLeader, false, false, true},
		{"none responds after the write", shard.AckQuorum, shard.AckNone, shard.FsyncAlways, shard.AckNone, false, true, false},
		{"less than min-ack", shard.AckQuorum, shard.AckLeader, shard.FsyncAlways, shard.AckNone, true, false, false},
		{"more than the rule", shard.AckLeader, shard.AckNone, shard.FsyncAlways, shard.AckQuorum, true, false, false},
		{"interval responds before the flush and reports it", shard.AckQuorum, shard.AckNone, shard.FsyncInterval, shard.AckDefault, false, true, false},
		{"fsync never responds before the flush", shard.AckQuorum, shard.AckNone, shard.FsyncNever, shard.AckQuorum, false, true, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := newLog(t, shard.Config{Rule: c.rule, MinAck: c.least, Fsync: c.fsync})
			l.publish(0, 0, 0, 1)
			l.flush() // commit the opening
			l.responses = nil
			l.step(&shard.Publish{Batch: records(t, 0, 0, 1), Level: c.ask, To: "x"})
			l.write()
			if c.refused {
				wantCode(t, l.lastResponse().Err, code.BadRequest)
				return
			}
			if (len(l.responses) == 1) != c.early {
				t.Fatalf("after the write: %d responses", len(l.responses))
			}
			l.flush()
			if len(l.responses) != 1 || l.responses[0].Err != nil {
				t.Fatalf("got responses %+v, want one success", l.responses)
			}
			if a := l.responses[0].Ack; a.Flushed != c.flushed {
				t.Errorf("Flushed = %v, want %v", a.Flushed, c.flushed)
			}
		})
	}
}

// A segment rolls by size and starts with a checkpoint. A core restored from it equals one that saw
// every batch.
func TestRollAndCheckpoint(t *testing.T) {
	l := newLog(t, shard.Config{SegmentBytes: 8 << 10})
	for seq := uint64(1); seq <= 300; seq++ {
		l.publish(1+seq%3, seq, max(seq, 3)-3, 1)
		l.flush()
		if a := l.lastResponse(); a.Err != nil {
			t.Fatalf("sequence %d: %v", seq, a.Err)
		}
	}
	starts := 0
	for _, b := range l.batches {
		if b.IsCheckpointStart() {
			starts++
		}
	}
	if starts < 3 {
		t.Fatalf("%d segments", starts)
	}
	was := l.core.View()
	l.reopen()
	is := l.core.View()
	was.Generation, was.Fork, was.Start = is.Generation, is.Fork, is.Start
	if was != is {
		t.Fatalf("replayed %+v, was %+v", is, was)
	}
	l.publish(1, 300, 297, 1) // a retry from before the restart
	l.flush()
	if a := l.lastResponse(); a.Err != nil || !a.Ack.Duplicate || a.Ack.BaseOffset != 299 {
		t.Fatalf("retry across a checkpoint: %+v", a)
	}
}

// An idle log expires too, and its offsets continue.
func TestRetentionByAge(t *testing.T) {
	l := newLog(t, shard.Config{MaxAge: 10 * time.Second})
	l.publish(0, 0, 0, 5)
	l.flush()
	l.now += (11 * time.Second).Microseconds()
	l.step(shard.Tick{Segments: []shard.Segment{{LastAppendTime: l.batches[2].AppendTime(), Bytes: 1000}}})
	l.flush()
	var roll uint64
	for _, b := range l.batches[1:] {
		if b.IsCheckpointStart() {
			roll = b.Sequence()
		}
	}
	if roll == 0 {
		t.Fatal("an idle segment past its age limit was not rolled")
	}
	l.step(shard.Tick{Segments: []shard.Segment{
		{LastAppendTime: l.batches[2].AppendTime(), Bytes: 1000},
		{BaseSequence: roll, BaseOffset: 5, LastAppendTime: l.now, Bytes: 200},
	}})
	if len(l.drops) != 0 || l.eff.Drop != 0 {
		t.Fatal("segments are dropped before the log start is committed")
	}
	l.flush()
	if len(l.drops) != 1 || l.drops[0] != roll {
		t.Fatalf("dropped %v, want %d", l.drops, roll)
	}
	l.reopen()
	if v := l.core.View(); v.Start != (shard.LogStart{Sequence: roll, Offset: 5}) || v.NextOffset != 5 {
		t.Fatalf("after everything expired: %+v", v)
	}
	wantCode(t, l.core.CheckResume(2, 0), code.OutOfRange)
	if err := l.core.CheckResume(5, 0); err != nil {
		t.Fatal(err)
	}
	l.publish(0, 0, 0, 1)
	l.flush()
	if a := l.lastResponse(); a.Ack.BaseOffset != 5 {
		t.Fatalf("the next record got offset %d, want 5", a.Ack.BaseOffset)
	}
}

// An idle log does not grow, whatever its settings.
func TestIdleLogDoesNotGrow(t *testing.T) {
	l := newLog(t, shard.Config{MaxAge: time.Second, SegmentAge: time.Second, MaxBytes: 1, SegmentBytes: 1})
	l.publish(0, 0, 0, 1)
	l.flush()
	for range 100 {
		l.now += time.Minute.Microseconds()
		var segs []shard.Segment
		for _, b := range l.batches {
			if b.IsCheckpointStart() {
				segs = append(segs, shard.Segment{BaseSequence: b.Sequence(), BaseOffset: b.BaseOffset()})
			}
			s := &segs[len(segs)-1]
			s.Bytes += int64(b.Size())
			s.LastAppendTime = b.AppendTime()
		}
		l.step(shard.Tick{Segments: segs})
		l.flush()
	}
	if len(l.batches) > 8 {
		t.Fatalf("an idle log has grown to %d batches", len(l.batches))
	}
}

func TestCheckResumeReportsTruncation(t *testing.T) {
	l := newLog(t, shard.Config{Memory: true, Generation: 3})
	wantCode(t, l.core.CheckResume(5, 2), code.Cut)
	if err := l.core.CheckResume(0, 2); err != nil {
		t.Fatal(err)
	}
	l.publish(0, 0, 0, 9)
	l.write()
	wantCode(t, l.core.CheckResume(5, 2), code.Cut)
	if err := l.core.CheckResume(5, 3); err != nil {
		t.Fatal(err)
	}
	wantCode(t, l.core.CheckResume(50, 0), code.OutOfRange)
}

// A publish past its deadline fails with an unknown outcome. Its batch stays in the log.
func TestDeadline(t *testing.T) {
	l := newLog(t, shard.Config{})
	wake := l.step(&shard.Publish{Batch: records(t, 0, 0, 1), To: "a", Deadline: l.now + 1000})
	if wake != l.now+999 {
		t.Fatalf("wake at %d, want %d", wake, l.now+999)
	}
	l.write()
	l.now += 2000
	l.step(shard.Space{})
	l.collect()
	wantCode(t, l.lastResponse().Err, code.Timeout)
	l.flush()
	if len(l.responses) != 1 || fmt.Sprint(l.seen) != "[0]" {
		t.Fatalf("got responses %+v and visible offsets %v, want one response and [0]", l.responses, l.seen)
	}
}

func TestFullDiskRefusesRecordsOnly(t *testing.T) {
	l := newLog(t, shard.Config{MaxBytes: 1})
	l.publish(0, 0, 0, 1)
	l.flush()
	l.step(shard.Space{Full: true})
	l.publish(0, 0, 0, 1)
	l.collect()
	wantCode(t, l.lastResponse().Err, code.StorageFull)
	l.step(shard.Space{})
	l.publish(0, 0, 0, 1)
	l.flush()
	if l.lastResponse().Err != nil {
		t.Fatal("writes do not resume")
	}
}

func TestProducerTableIsBounded(t *testing.T) {
	l := newLog(t, shard.Config{MaxProducers: 2})
	l.publish(1, 1, 0, 1)
	l.publish(2, 1, 0, 1)
	l.publish(3, 1, 0, 1)
	l.flush()
	var refused int
	for _, a := range l.responses {
		if a.Err != nil {
			wantCode(t, a.Err, code.ProducersFull)
			refused++
		}
	}
	if refused != 1 {
		t.Fatalf("%d refused", refused)
	}
	l.now += (shard.ProducerIdle + time.Second).Microseconds()
	l.publish(2, 2, 1, 1) // active again: its append moves the shard's time
	l.flush()
	l.publish(3, 1, 0, 1)
	l.flush()
	if a := l.lastResponse(); a.Err != nil {
		t.Fatalf("an idle producer's slot was not freed after 15 minutes: %v", a.Err)
	}
	l.publish(1, 2, 1, 1)
	l.collect()
	wantCode(t, l.lastResponse().Err, code.ProducerUnknown)
}
