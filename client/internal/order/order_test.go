// SPDX-License-Identifier: Apache-2.0

package order

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"margay.dev/wire/code"
)

// S7: after any losses, refusals, timeouts and evictions, the line drains and accepts more. An
// acknowledged batch is stored once, a refused one is not stored, and order holds.
func TestLineReportsTrueOutcomes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		kind := rapid.IntRange(0, 7).Draw(t, "kind")
		idempotent := kind > 0
		r := newRig(idempotent)
		if kind > 5 {
			r = newNamed(nil)
		}
		r.line.Up()
		evicted := false // S7 allows an unknown outcome after that
		actions := map[string]func(*rapid.T){
			"push": func(t *rapid.T) {
				group := 0
				if idempotent && !r.named {
					group = max(0, rapid.IntRange(-3, 3).Draw(t, "dedup id"))
				}
				if r.named && rapid.IntRange(0, 3).Draw(t, "leaves some out") == 0 {
					r.next += 2
				}
				v := r.pushOf(group, time.Duration(rapid.IntRange(1, 400).Draw(t, "timeout"))*time.Millisecond)
				r.fatal[v] = rapid.IntRange(0, 9).Draw(t, "fatal") == 0
			},
			"write":   func(*rapid.T) { r.write() },
			"process": func(*rapid.T) { r.process() },
			"answer":  func(*rapid.T) { r.respond() },
			"round": func(*rapid.T) {
				for moved := true; moved; {
					moved = r.write() || r.process() || r.respond()
				}
			},
			"lose": func(t *rapid.T) { r.lose(rapid.IntRange(0, 4).Draw(t, "processed")); r.line.Up() },
			"down": func(*rapid.T) { r.lose(0) },
			"up":   func(*rapid.T) { r.line.Up() },
			"refuse": func(t *rapid.T) {
				r.shard.refuse = rapid.Bool().Draw(t, "refuse")
			},
			"forget": func(*rapid.T) {
				// A producer is never evicted while it has a batch, which the idle period ensures.
				if r.line.Len() == 0 && len(r.wire) == 0 {
					r.late = nil
					evicted = evicted || len(r.shard.last) > 0
					r.shard.forget()
				}
			},
			"time": func(t *rapid.T) {
				ms := rapid.IntRange(1, 200).Draw(t, "ms")
				r.pass(time.Duration(ms)*time.Millisecond, rapid.IntRange(0, 4).Draw(t, "processed"))
			},
			"mute":     func(t *rapid.T) { r.mute(rapid.IntRange(0, 4).Draw(t, "processed")) },
			"straggle": func(*rapid.T) { r.straggle() },
			"failover": func(t *rapid.T) {
				r.lose(rapid.IntRange(0, 4).Draw(t, "processed"))
				clear(r.shard.passed)
				r.line.Up()
			},
		}
		t.Repeat(actions)
		r.push(time.Hour) // the line must still accept batches
		r.settle(t.Fatalf)
		for len(r.late) > 0 {
			r.straggle()
		}
		r.check(t.Fatalf, idempotent)
		for v, err := range r.fate {
			if idempotent && !evicted && err != nil && err.Code == code.OutcomeUnknown {
				t.Fatalf("batch %d has an unknown outcome before its deadline: %v", v, err)
			}
		}
	})
}

func TestSequenceIsAssignedWhenWritten(t *testing.T) {
	r := newRig(true)
	r.push(time.Millisecond)
	r.push(time.Hour)
	r.now = r.now.Add(time.Second)
	r.line.Expire(r.now, "")
	r.collect()
	r.line.Up()
	if !r.write() {
		t.Fatal("the second batch is not written")
	}
	if f := r.wire[0]; f.seq != 1 || f.pre != 0 {
		t.Errorf("the first batch written has sequence %d after %d, want 1 after 0", f.seq, f.pre)
	}
	if e := r.fate[0]; e == nil || e.Class != code.ClassRefused || e.Code != code.Timeout {
		t.Errorf("a batch that was never sent ended with %v", e)
	}
}

// A batch that was abandoned after it was sent is skipped by its successor.
func TestSuccessorSkipsAnAbandonedBatch(t *testing.T) {
	for _, stored := range []bool{false, true} {
		r := newRig(true)
		r.line.Up()
		r.push(time.Millisecond)
		r.write()
		if stored {
			r.process()
		}
		r.now = r.now.Add(time.Second)
		r.line.Expire(r.now, "")
		r.collect()
		if e := r.fate[0]; e == nil || e.Class != code.ClassUnknown {
			t.Fatalf("a batch abandoned after it was sent ended with %v, want an unknown outcome", e)
		}
		r.lose(0)
		r.push(time.Hour)
		r.settle(t.Fatalf)
		want := []int{1}
		if stored {
			want = []int{0, 1}
		}
		if !slices.Equal(r.shard.log, want) {
			t.Errorf("stored %v: log is %v, want %v", stored, r.shard.log, want)
		}
		r.check(t.Fatalf, true)
	}
}

// S7: while the shard refuses the first batch, it refuses later ones as out of order. If they time
// out, each fails with the first one's cause, and none with a fatal error.
func TestSuccessorsFailWithTheFirstBatchsError(t *testing.T) {
	full := code.New(code.StorageFull, "full")
	r := newRig(true)
	r.line.Up()
	for range 3 {
		r.push(time.Minute)
	}
	for r.write() {
	}
	r.line.Failed(r.wire[0].ticket, full, r.now)
	for _, f := range r.wire[1:] {
		r.line.Failed(f.ticket, code.New(code.ProducerUnknown, "who"), r.now)
	}
	r.now = r.now.Add(time.Hour)
	r.line.Expire(r.now, "")
	r.collect()
	for v := range 3 {
		if e := r.fate[v]; e == nil || e.Code != full.Code || e.Class != code.ClassRefused {
			t.Errorf("batch %d ended with %v", v, e)
		}
	}
}

// S7: after a refusal the line resends only once every response has arrived. A batch in flight may
// be stored, and without a producer id would be stored twice.
func TestNoResendWhileAResponseIsPending(t *testing.T) {
	r := newRig(false)
	r.line.Up()
	for range 3 {
		r.push(time.Hour)
	}
	for r.write() {
	}
	r.shard.refuse = true
	r.process()
	r.shard.refuse = false
	r.process()
	r.process()
	r.respond() // the first is refused; the others are stored, with their responses in flight
	r.now = r.now.Add(time.Minute)
	if r.write() {
		t.Fatal("a batch was written while two responses were pending")
	}
	r.settle(t.Fatalf)
	r.check(t.Fatalf, false)
}

// An evicted producer recovers automatically: it resends under a new id the batches that were
// certainly not stored.
func TestEvictedProducerRecovers(t *testing.T) {
	r := newRig(true)
	r.push(time.Hour)
	r.settle(t.Fatalf)
	r.shard.forget()
	for range 6 {
		r.push(time.Hour)
	}
	r.settle(t.Fatalf)
	r.check(t.Fatalf, true)
	for v := range 7 {
		if r.fate[v] != nil {
			t.Errorf("batch %d ended with %v", v, r.fate[v])
		}
	}
}

func TestEvictedProducerReportsUnknownOutcomes(t *testing.T) {
	r := newRig(true)
	r.push(time.Hour)
	r.settle(t.Fatalf)
	r.push(time.Hour)
	r.write()
	r.lose(1) // stored, but the response is lost
	r.shard.forget()
	r.push(time.Hour)
	r.settle(t.Fatalf)
	r.check(t.Fatalf, true)
	if e := r.fate[1]; e == nil || e.Code != code.OutcomeUnknown || e.Class != code.ClassUnknown {
		t.Errorf("the batch whose response was lost ended with %v, want OutcomeUnknown", e)
	}
	if r.fate[2] != nil {
		t.Errorf("the batch that was never sent ended with %v", r.fate[2])
	}
}

// After a lossy promotion the shard lacks acknowledged batches. The line adopts the shard's
// sequence.
func TestLineFollowsAShardThatLostItsTail(t *testing.T) {
	r := newRig(true)
	for range 3 {
		r.push(time.Hour)
		r.settle(t.Fatalf)
	}
	id := uint64(101)
	r.shard.log, r.shard.last[id] = r.shard.log[:1], 1
	delete(r.shard.stored, [2]uint64{id, 2})
	delete(r.shard.stored, [2]uint64{id, 3})
	r.push(time.Hour)
	r.settle(t.Fatalf)
	if r.fate[3] != nil || !slices.Equal(r.shard.log, []int{0, 3}) {
		t.Errorf("log %v, last batch ended with %v", r.shard.log, r.fate[3])
	}
}

func TestWindowAndPause(t *testing.T) {
	r := newRig(true)
	r.line.Up()
	for range 6 {
		r.push(time.Hour)
	}
	for range 4 {
		if !r.write() {
			t.Fatal("the window closed early")
		}
	}
	if r.write() {
		t.Fatal("a fifth batch was written while four were in flight")
	}
	r.shard.refuse = true
	for r.process() {
	}
	r.respond()
	if r.write() {
		t.Fatal("a batch was written after a refusal while responses were pending")
	}
	for r.respond() {
	}
	if r.write() {
		t.Fatal("written before the pause ended")
	}
	if at, ok := r.line.Wake(r.now); !ok || !at.Equal(r.now.Add(time.Millisecond)) {
		t.Fatalf("wakes at %v", at)
	}
	r.now = r.now.Add(time.Millisecond)
	if !r.write() || r.wire[0].seq != 1 {
		t.Fatal("the refused batch is not written again first")
	}
	r.settle(t.Fatalf)
	r.check(t.Fatalf, true)
}

func TestAbortReportsKnownOutcomes(t *testing.T) {
	r := newRig(true)
	r.line.Up()
	r.push(time.Hour)
	r.push(time.Hour)
	r.write()
	r.line.Abort(code.Closed, "the publisher was closed")
	r.collect()
	if r.fate[0].Class != code.ClassUnknown || r.fate[1].Class != code.ClassFatal {
		t.Errorf("written: %v, unwritten: %v", r.fate[0].Class, r.fate[1].Class)
	}
}

// R5: a batch that was in flight when the connection broke may be stored.
func TestLostConnectionLeavesTheOutcomeUnknown(t *testing.T) {
	r := newRig(true)
	r.line.Up()
	r.push(time.Hour)
	r.write()
	r.lose(1)
	r.line.Abort(code.Closed, "the publisher was closed")
	r.collect()
	if e := r.fate[0]; e == nil || e.Class != code.ClassUnknown {
		t.Errorf("ended with %v", e)
	}
}

func TestWithoutIdentityNothingIsSentTwice(t *testing.T) {
	r := newRig(false)
	r.line.Up()
	r.push(time.Hour)
	r.write()
	r.lose(1)
	if e := r.fate[0]; e == nil || e.Class != code.ClassUnknown {
		t.Errorf("ended with %v", e)
	}
	r.push(time.Hour)
	r.shard.refuse = true
	r.line.Up()
	r.write()
	r.process()
	r.respond()
	r.settle(t.Fatalf)
	if r.fate[1] != nil || len(r.shard.log) != 2 {
		t.Errorf("a refused batch is not retried: %v", r.fate[1])
	}
}
