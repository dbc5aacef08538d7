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

// fill overwrites one key until the log is mostly garbage, and makes the core start a compaction.
func (l *log) fill() {
	l.t.Helper()
	for i := range 60 {
		l.set("busy", fmt.Sprintf("%d-%0400d", i, 0))
		l.flush()
	}
	l.look()
	if l.head == nil {
		l.t.Fatal("no compaction was requested")
	}
}

// look sends the core a Tick with its segments.
func (l *log) look() {
	var segs []shard.Segment
	start := l.core.View().Start
	for _, b := range l.batches[start.Sequence:] {
		if b.IsCheckpointStart() {
			segs = append(segs, shard.Segment{BaseSequence: b.Sequence(), BaseOffset: b.BaseOffset()})
		}
		segs[len(segs)-1].Bytes += int64(b.Size())
		segs[len(segs)-1].LastAppendTime = b.AppendTime()
	}
	l.step(shard.Tick{Segments: segs, StaleLimits: l.stale})
	l.write()
}

// liveOf returns the records of the oldest segment that are live according to the committed index.
func (l *log) liveOf() *shard.Carry {
	l.t.Helper()
	ev := &shard.Carry{To: "carry"}
	for _, b := range l.batches[l.head.From.Sequence:l.head.To.Sequence] {
		records := b.Records()
		for {
			var r batch.Record
			more, err := records.Next(&r)
			if err != nil {
				l.t.Fatal(err)
			}
			if !more {
				break
			}
			if r.Value != nil && shard.Live(l.core.View().Keys, r.Key, records.Offset(), b.Sequence()) {
				ev.Records = append(ev.Records, batch.Carried{Record: r.Clone(), Offset: records.Offset(), Generation: records.Generation(), AppendTime: records.AppendTime()})
				ev.Sequence = append(ev.Sequence, b.Sequence())
			}
		}
	}
	return ev
}

// relocateAll relocates the live records of the oldest segment and deletes it.
func (l *log) relocateAll() {
	l.t.Helper()
	l.step(l.liveOf())
	l.flush()
	if a := l.lastResponse(); a.To != "carry" || a.Err != nil {
		l.t.Fatalf("got a response to %v with error %v, want a successful relocation", a.To, a.Err)
	}
	l.step(shard.Carried{Head: *l.head})
	l.flush()
	l.head = nil
}

func small(c *shard.Config) { c.SegmentBytes = 4 << 10 }

// A relocated record keeps its value, version and deadline, even after a restart. The start moves
// only once the relocation has committed.
func TestRelocatedRecordsKeepValueVersionAndDeadline(t *testing.T) {
	l := cache(t, small)
	l.set("kept", "value")
	l.set("ends", "1", ttl(time.Hour))
	l.flush()
	end := l.now + time.Hour.Microseconds() - 1
	l.fill()
	l.now += time.Minute.Microseconds()
	ev := l.liveOf()
	l.step(ev)
	l.write()
	if len(l.responses) > 0 && l.lastResponse().To == "carry" {
		t.Fatal("responded before the relocation committed")
	}
	l.flush()
	if a := l.lastResponse(); a.To != "carry" || a.Err != nil || a.Ack.Count != 2 {
		t.Fatalf("got %+v, want 2 relocated records", a)
	}
	head := *l.head
	l.step(shard.Carried{Head: head})
	l.write()
	if len(l.drops) > 0 || l.core.View().Start == head.To {
		t.Fatal("the oldest segment was dropped before the new start committed")
	}
	l.flush()
	if len(l.drops) != 1 || l.drops[0] != head.To.Sequence || l.core.View().Start != head.To {
		t.Fatalf("dropped %v, starts at %+v; want %+v", l.drops, l.core.View().Start, head.To)
	}
	for range 2 {
		l.wantValue("kept", "value")
		l.put("kept", "other", 7)
		l.flush()
		l.wantConflict("other", 1)
		l.put("kept", "absent", 0)
		l.flush()
		l.wantConflict("absent", 1)
		l.wantValue("ends", "1")
		l.reopen()
		l.know()
	}
	l.pass(end + 10)
	l.wantAbsent("ends")
	if got := fmt.Sprint(l.expired()); got != "[ends]" {
		t.Fatalf("expired %s", got)
	}
}

// A key lookup reads a whole batch, so relocated records go into small batches, and a larger record
// into its own. The response waits for all of them.
func TestRelocatedBatchesAreSmall(t *testing.T) {
	l := cache(t, func(c *shard.Config) { c.SegmentBytes = 64 << 10 })
	const keys = 100
	for i := range keys {
		l.set(fmt.Sprint("kept", i), fmt.Sprintf("%d-%01000d", i, 0))
	}
	l.set("large", fmt.Sprintf("%040000d", 0))
	for i := range 400 {
		l.set("busy", fmt.Sprintf("%d-%01000d", i, 0))
		l.flush()
	}
	l.look()
	if l.head == nil {
		t.Fatal("no compaction was requested")
	}
	before := len(l.batches)
	ev := l.liveOf()
	l.step(ev)
	l.flush()
	if a := l.lastResponse(); a.To != "carry" || a.Err != nil || int(a.Ack.Count) != len(ev.Records) || len(ev.Records) < 50 {
		t.Fatalf("got %+v after relocating %d records", a, len(ev.Records))
	}
	records := 0
	for _, b := range l.batches[before:] {
		if b.IsCarried() {
			records += b.Count()
			if b.Count() > 1 && b.Size() > 20<<10 {
				t.Errorf("a batch of %d records and %d bytes", b.Count(), b.Size())
			}
		}
	}
	if records != len(ev.Records) {
		t.Errorf("%d of %d records were relocated", records, len(ev.Records))
	}
	l.wantValue("kept1", fmt.Sprintf("%d-%01000d", 1, 0))
}

// Liveness is decided in append order. A record that is deleted or overwritten during its
// relocation is skipped and does not reappear.
func TestLivenessIsDecidedInAppendOrder(t *testing.T) {
	l := cache(t, small)
	l.set("deleted", "1")
	l.set("again", "1")
	l.flush()
	l.fill()
	ev := l.liveOf()
	if len(ev.Records) != 2 {
		t.Fatalf("%d records are live", len(ev.Records))
	}
	l.set("deleted", "", func(r *batch.Record) { r.Value = nil })
	l.set("again", "2")
	l.step(ev)
	l.flush()
	if a := l.lastResponse(); a.To != "carry" || a.Ack.Count != 0 {
		t.Fatalf("got %+v, want no relocated records", a)
	}
	l.step(shard.Carried{Head: *l.head})
	l.flush()
	for range 2 {
		l.wantAbsent("deleted")
		l.wantValue("again", "2")
		l.reopen()
		l.know()
	}
}

// A record that was skipped because of a pending write is live again if that write is rolled back,
// so its segment is not deleted.
func TestRollbackOfAPendingWriteAbortsCompaction(t *testing.T) {
	l := cache(t, small)
	l.set("k", "1")
	l.flush()
	l.fill()
	ev := l.liveOf()
	l.set("k", "2")
	l.step(ev)
	l.collectResponses()
	if len(l.responses) > 0 && l.lastResponse().To == "carry" {
		t.Fatal("responded before the pending write committed")
	}
	l.eff.Append = l.eff.Append[:0]
	l.step(shard.WriteFailed{Err: code.New(code.StorageFull, "full")})
	l.collect()
	failed := 0
	for _, a := range l.responses {
		if a.To == "carry" && a.Err != nil {
			failed++
		}
	}
	if failed != 1 {
		t.Fatalf("responses to the compaction are %+v, want one failure", l.responses)
	}
	l.step(shard.Carried{Head: *l.head, Err: code.New(code.StorageFull, "full")})
	l.flush()
	l.wantValue("k", "1")
	l.head = nil
	l.now += time.Minute.Microseconds()
	l.look()
	l.relocateAll()
	l.wantValue("k", "1")
}

// Compaction deletes the oldest segment until the log is less than three times its live size. A
// fully live log is not compacted.
func TestCompactionStopsAtItsTargetRatio(t *testing.T) {
	l := cache(t, small)
	for i := range 40 {
		l.set(fmt.Sprintf("k%d", i), fmt.Sprintf("%0400d", i))
		l.flush()
	}
	l.look()
	if l.head != nil {
		t.Fatal("compaction was requested for a log without garbage")
	}
	for i := range 400 {
		l.set(fmt.Sprintf("k%d", i%40), fmt.Sprintf("%0400d", i))
		l.flush()
	}
	for rounds := 0; ; rounds++ {
		l.look()
		if l.head == nil {
			break
		}
		if rounds > 100 {
			t.Fatal("compaction did not finish in 100 rounds")
		}
		l.relocateAll()
		l.now += time.Minute.Microseconds()
	}
	var size int64
	for _, b := range l.batches[l.core.View().Start.Sequence:] {
		size += int64(b.Size())
	}
	if live := l.core.View().Keys.LiveBytes(); size > 3*live {
		t.Fatalf("the log has %d bytes for %d live bytes, want at most three times as many", size, live)
	}
	for i := range 40 {
		l.wantValue(fmt.Sprintf("k%d", i), fmt.Sprintf("%0400d", 360+i))
	}
}
