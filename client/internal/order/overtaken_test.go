// SPDX-License-Identifier: Apache-2.0

package order

import (
	"slices"
	"testing"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

// overtake returns a line whose only batch expects version 5, and has lost its response. The shard has stored
// the batch's successor. If stored is set, the line has stored a batch before those.
func overtake(stored bool) (*rig, *Item[int]) {
	r := newRig(true)
	r.line.Up()
	if stored {
		r.line.Push(&Item[int]{Deadline: r.now.Add(time.Hour)})
		first, _ := r.line.Take(r.now)
		r.line.Stored(first.Ticket, false)
	}
	it := &Item[int]{Deadline: r.now.Add(time.Hour), Conditions: []wire.Condition{{Version: 5}}}
	r.line.Push(it)
	r.line.Take(r.now)
	r.line.Lost()
	r.line.Up()
	r.line.Take(r.now)
	r.line.Finished()
	return r, it
}

func pastIt(it *Item[int]) *code.Error {
	return code.New(code.OutOfOrder, "gap").With(code.DetailLastSequence, it.Sequence+1)
}

// R16: an overtaken batch cannot be stored, and its conflict names the current version, even if the
// condition holds again.
func TestOvertakenConditionGetsTheCurrentVersion(t *testing.T) {
	for _, current := range []uint64{9, 5} {
		r, it := overtake(false)
		r.line.Failed(it.Ticket, pastIt(it).WithClass(code.ClassUnknown), r.now)
		r.line.Take(r.now)
		r.line.Lost() // the inquiry's own attempts leave no doubt
		r.line.Up()
		r.line.Take(r.now)
		var f wire.Publish
		it.Describe(&f, 1)
		if it.ID != 0 || f.Conditions[0].Version != noVersion || it.Conditions[0].Version != 5 {
			t.Fatalf("the inquiry has producer %d and the conditions %v", it.ID, f.Conditions)
		}
		conflict := code.New(code.Conflict, "no").With(code.DetailIndex, 0).With(code.DetailLatest, current)
		r.line.Failed(it.Ticket, r.line.Fence(it.Ticket, conflict), r.now)
		err := r.line.Finished()[0].Err
		latest, named := err.Details.Get(code.DetailLatest)
		if err.Code != code.Conflict || err.Class != code.ClassFatal || !named || latest != current {
			t.Errorf("at version %d: %v, with %+v", current, err, err.Details)
		}
	}
}

func TestOvertakenBatchStartsAgainOnlyIfItIsCertainlyNotStored(t *testing.T) {
	awaited := func(int) bool { return true }
	r, it := overtake(true)
	if r.line.Requeue(it.Ticket, pastIt(it).WithClass(code.ClassUnknown), awaited) {
		t.Fatal("it was requeued although the shard has forgotten earlier batches")
	}
	if r.line.Requeue(it.Ticket, pastIt(it), func(int) bool { return false }) {
		t.Fatal("it was requeued after the later writes of its own caller")
	}
	last := it.Sequence + 1
	r.line.next = last + 1
	if !r.line.Requeue(it.Ticket, pastIt(it), awaited) {
		t.Fatal("it was not requeued")
	}
	if r.line.Take(r.now); it.Sequence != last+1 || it.Previous != last {
		t.Errorf("it has sequence %d after %d, want the one after %d", it.Sequence, it.Previous, last)
	}
}

// R18: the next process of a named producer may give a sequence to another record.
func TestNamedProducersBatchIsNotPassable(t *testing.T) {
	for _, r := range []*rig{newRig(true), newNamed(nil)} {
		r.line.Up()
		r.pushOf(1, time.Hour)
		it, _ := r.line.Take(r.now)
		var f wire.Publish
		if it.Describe(&f, 1); f.Passable == r.named {
			t.Errorf("named: %t, passable: %t", r.named, f.Passable)
		}
	}
}

// S7: a batch's successors must not push it out of the shard's memory.
func TestUnansweredBatchBoundsItsSuccessors(t *testing.T) {
	r := newRig(true)
	r.line.Up()
	for range 300 {
		r.pushOf(1, time.Hour)
	}
	oldest, _ := r.line.Take(r.now)
	var sequences []uint64
	for it, ok := r.line.Take(r.now); ok; it, ok = r.line.Take(r.now) {
		sequences = append(sequences, it.Sequence)
		r.line.Stored(it.Ticket, false)
	}
	if newest := slices.Max(sequences); newest-oldest.Sequence >= 256 || len(sequences) < 192 {
		t.Errorf("sequences up to %d were sent while %d had no response", newest, oldest.Sequence)
	}
	r.line.Stored(oldest.Ticket, true)
	if _, ok := r.line.Take(r.now); !ok {
		t.Error("the line has not resumed")
	}
}
