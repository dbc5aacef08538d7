// SPDX-License-Identifier: Apache-2.0

package order

import (
	"errors"
	"slices"
	"testing"
	"time"

	"margay.dev/wire/code"
)

// A process that resumes a named producer resends its batches under their sequences. Stored batches
// are not stored twice, the others are stored unless the shard has passed them, and every result is
// accurate.
func TestNamedProducerResumes(t *testing.T) {
	first := newNamed(nil)
	first.line.Up()
	for range 5 {
		first.push(time.Hour)
	}
	for range 3 {
		first.write()
	}
	first.process() // 1 is stored
	first.wire[0].fatal = true
	for first.process() { // 2 is not, and 3 names it as its predecessor
	}
	first.shard.publish(frame{id: 7, seq: 3, pre: 1, value: 2}) // another process has skipped 2
	again := newNamed(first.shard)
	for range 5 {
		again.push(time.Hour)
	}
	again.settle(t.Fatalf)
	for v, want := range []error{nil, code.OutOfOrder, nil, nil, nil} {
		got := again.fate[v]
		if (want == nil && got != nil) || (want != nil && (got == nil || !errors.Is(got, want) || got.Class != code.ClassFatal)) {
			t.Errorf("sequence %d: %v, want %v", v+1, got, want)
		}
	}
	if !slices.Equal(first.shard.log, []int{0, 2, 3, 4}) {
		t.Errorf("stored %v", first.shard.log)
	}
	if again.line.settled != 5 {
		t.Errorf("line.settled = %d, want 5", again.line.settled)
	}
}

// A duplicate that another producer stored is not named as a predecessor.
func TestDuplicateElsewhere(t *testing.T) {
	r := newRig(true)
	r.shard.groups[1] = true
	r.push(time.Hour)
	r.settle(t.Fatalf)
	r.line.Up()
	r.pushOf(1, time.Hour)
	for moved := true; moved; {
		moved = r.write() || r.process() || r.respond()
	}
	r.push(time.Hour)
	r.write()
	if f := r.wire[0]; f.pre != 1 {
		t.Errorf("the next batch has predecessor %d, want 1", f.pre)
	}
	r.settle(t.Fatalf)
	if !slices.Equal(r.shard.log, []int{0, 2}) || r.fate[1] != nil {
		t.Errorf("stored %v, the duplicate ended with %v", r.shard.log, r.fate[1])
	}
}

// No batch skips a named producer's unstored batch, because a resuming process assumes that all
// earlier sequences are stored.
func TestNamedProducerSkipsNoSequence(t *testing.T) {
	for name, fail := range map[string]func(r *rig){
		"abandoned": func(r *rig) { r.now = r.now.Add(time.Minute); r.line.Expire(r.now, "") },
		"refused":   func(r *rig) { r.fatal[1] = true; r.line.Up() },
		"aborted":   func(r *rig) { r.line.Abort(code.Unauthenticated, "no") },
		"forgotten": func(r *rig) {
			r.line.Up()
			r.write()
			r.lose(1) // it is stored, but the response is lost
			r.shard.forget()
		},
	} {
		r := newNamed(nil)
		r.push(time.Hour)
		r.settle(t.Fatalf)
		r.push(time.Second)
		r.push(time.Hour)
		r.push(time.Hour)
		fail(r)
		r.push(time.Hour)
		r.settle(t.Fatalf)
		r.push(time.Hour)
		r.settle(t.Fatalf)
		r.collect()
		r.check(t.Fatalf, true)
		for v := 2; v <= 5; v++ {
			if e := r.fate[v]; e == nil || (e.Code != code.Closed && name != "aborted") {
				t.Errorf("%s: batch %d ended with %v", name, v, e)
			}
		}
		if r.line.Broken() == nil {
			t.Errorf("%s: Broken() = nil, want an error", name)
		}
	}
}

// R5: if a shard cannot tell whether it has a batch, the outcome stays unknown, whether the batch
// was first in flight or not. The line then continues as usual.
func TestBatchOlderThanTheWindowHasUnknownOutcome(t *testing.T) {
	old := code.New(code.OutOfOrder, "long ago").With(code.DetailLastSequence, 400).WithClass(code.ClassUnknown)
	r := newNamed(nil)
	r.line.Up()
	for range 2 {
		r.push(time.Minute)
		r.write()
	}
	r.line.Failed(r.wire[1].ticket, old, r.now)
	r.line.Failed(r.wire[0].ticket, old, r.now)
	r.now = r.now.Add(time.Hour)
	r.line.Expire(r.now, "")
	r.collect()
	for v, want := range []code.Code{code.OutOfOrder, code.Timeout} {
		if e := r.fate[v]; e == nil || e.Code != want || e.Class != code.ClassUnknown {
			t.Errorf("batch %d ended with %v", v, e)
		}
	}

	r = newNamed(nil)
	r.line.Up()
	r.push(time.Minute)
	r.write()
	r.line.Failed(r.wire[0].ticket, old, r.now)
	if r.line.Broken() != nil || r.line.settled != 400 {
		t.Errorf("Broken() = %v and line.settled = %d, want nil and 400", r.line.Broken(), r.line.settled)
	}
}
