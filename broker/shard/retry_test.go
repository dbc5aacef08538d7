// SPDX-License-Identifier: Apache-2.0

package shard_test

import (
	"testing"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/wire/code"
)

// If the first write after a repair's gap fails, the next one starts with a checkpoint again.
// Storage accepts nothing else after a gap.
func TestFailedWriteAfterAGapRepeatsTheCheckpoint(t *testing.T) {
	l := newLog(t, shard.Config{})
	const length, offset = 10, 100
	l.core.Recovered(length, offset, true)
	for try := range 3 {
		l.publish(1, 1, 0, 1)
		if len(l.eff.Append) < 3 || !l.eff.Append[0].IsCheckpointStart() {
			t.Fatalf("try %d does not begin with a checkpoint: %d batches", try, len(l.eff.Append))
		}
		if b := l.eff.Append[0]; b.Sequence() != length || b.BaseOffset() != offset {
			t.Fatalf("try %d begins at %d, offset %d", try, b.Sequence(), b.BaseOffset())
		}
		l.step(shard.Written{Length: length})
		l.eff.Append = l.eff.Append[:0]
		l.step(shard.WriteFailed{Err: code.New(code.StorageFull, "full")})
		l.collect()
		wantCode(t, l.lastResponse().Err, code.StorageFull)
	}
	l.publish(1, 1, 0, 1)
	all := uint64(length + len(l.eff.Append))
	l.eff.Append = l.eff.Append[:0]
	l.step(shard.Written{Length: all})
	l.step(shard.Flushed{Length: all})
	l.collect()
	if a := l.lastResponse(); a.Err != nil || a.Ack.BaseOffset != offset {
		t.Fatalf("after disk space was freed: %+v", a)
	}
	l.publish(1, 2, 1, 1)
	if l.eff.Append[0].IsCheckpoint() {
		t.Fatal("the checkpoint was written again after a successful write")
	}
}

// R5: a skipped sequence is certainly not stored if the shard remembers sequences on both sides of
// it. One that is older than the window has an unknown outcome, and is not stored again.
func TestSequenceOlderThanTheWindow(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.publish(1, 10, 0, 1)
	last := uint64(10)
	next := func(seq uint64) {
		l.publish(1, seq, last, 1)
		l.flush()
		last = seq
	}
	refused := func(seq uint64, class code.Class) {
		t.Helper()
		l.publish(1, seq, 0, 1)
		l.collect()
		wantCode(t, l.lastResponse().Err, code.OutOfOrder)
		if got := l.lastResponse().Err.Class; got != class {
			t.Errorf("sequence %d of up to %d is refused as %s, want %s", seq, last, got, class)
		}
	}
	next(12)
	refused(11, code.ClassFatal)
	refused(9, code.ClassUnknown) // its producer may have been forgotten since
	for last < 12+2*shard.ProducerWindow {
		next(last + 2)
	}
	l.reopen()
	refused(10, code.ClassUnknown) // it is stored
	refused(11, code.ClassUnknown)
	refused(last-1, code.ClassFatal)
	if n := l.core.View().NextOffset; n != 2+shard.ProducerWindow {
		t.Errorf("the log holds %d records, want %d", n, 2+shard.ProducerWindow)
	}
}

// S7: an out-of-order error is sent only once the last sequence that it names is committed. If that
// is rolled back, the publisher is not told to continue after it.
func TestOutOfOrderErrorWaitsForPendingBatches(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.publish(1, 1, 0, 1)
	l.flush()
	l.publish(1, 2, 1, 1)
	l.publish(1, 4, 3, 1)
	if n := len(l.eff.Answers); n != 0 {
		t.Fatalf("%d responses before the flush, want none: %+v", n, l.eff.Answers)
	}
	l.flush()
	for _, a := range l.responses[1:] {
		if want := map[any]code.Code{"1/4": code.OutOfOrder}[a.To]; want != 0 {
			wantCode(t, a.Err, want)
		}
	}
	if n := len(l.responses); n != 3 {
		t.Fatalf("got %d responses, want 3: %+v", n, l.responses)
	}
	l.publish(1, 5, 2, 1)
	l.publish(1, 7, 6, 1)
	l.eff.Append = l.eff.Append[:0]
	l.step(shard.WriteFailed{Err: code.New(code.StorageFull, "full")})
	l.collect()
	for _, a := range l.responses[3:] {
		wantCode(t, a.Err, code.StorageFull)
	}
	l.publish(1, 7, 6, 1)
	l.collect()
	if last, _ := l.lastResponse().Err.Details.Get(code.DetailLastSequence); last != 2 {
		t.Errorf("the error names last sequence %d, want 2: %v", last, l.lastResponse().Err)
	}
}

// S7, R8: on a full disk, a retry of a stored batch is still acknowledged with the original's
// offset. A refusal would mean that it is not stored.
func TestRetryOnAFullDiskIsAcknowledged(t *testing.T) {
	l := newLog(t, shard.Config{DedupWindow: time.Minute})
	l.publish(1, 1, 0, 3)
	l.tell("order-7")
	l.flush()
	l.step(shard.Space{Full: true})
	l.publish(1, 1, 0, 3)
	l.flush()
	if a := l.lastResponse(); a.Err != nil || !a.Ack.Duplicate || a.Ack.BaseOffset != 0 || a.Ack.Count != 3 {
		t.Fatalf("the retry by sequence: %+v", a)
	}
	l.tell("order-7")
	l.flush()
	if a := l.lastResponse(); a.Err != nil || !a.Ack.Duplicate || a.Ack.BaseOffset != 3 {
		t.Fatalf("the retry by dedup id: %+v", a)
	}
	l.publish(1, 2, 1, 1)
	l.collect()
	wantCode(t, l.lastResponse().Err, code.StorageFull)
	if v := l.core.View(); v.NextOffset != 4 {
		t.Fatalf("the full disk accepted records up to offset %d, want 4", v.NextOffset)
	}
}
