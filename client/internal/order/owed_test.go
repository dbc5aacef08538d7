// SPDX-License-Identifier: Apache-2.0

package order

import (
	"testing"
	"time"

	"margay.dev/wire/code"
)

// mute takes the written frames without responding, while the connection stays open. The shard
// processes some now, and perhaps the rest later.
func (r *rig) mute(processed int) {
	for range min(processed, len(r.wire)) {
		r.process()
	}
	r.late = append(r.late, r.wire...)
	r.wire, r.back = nil, nil
}

// straggle makes the shard process frames from an abandoned connection, which get no response.
func (r *rig) straggle() {
	if len(r.late) > 0 {
		_, _ = r.shard.publish(r.late[0])
		r.late = r.late[1:]
	}
}

// pass advances the time, and abandons the connection if a response is overdue.
func (r *rig) pass(d time.Duration, processed int) {
	r.now = r.now.Add(d)
	r.line.Expire(r.now, "")
	r.collect()
	if r.line.Overdue(r.now) {
		r.lose(processed)
		r.line.Up()
	}
}

// If responses never arrive, the window still reopens: for abandoned batches, for those refused
// with them, and for those that can still be sent.
func TestWindowReopensWithoutResponses(t *testing.T) {
	for name, lives := range map[string]time.Duration{"abandoned": 50 * time.Millisecond, "retriable": time.Hour} {
		for _, processed := range []int{0, 2, 4} {
			r := newRig(true)
			r.line.Up()
			for range 4 {
				r.push(lives)
				r.write()
			}
			r.mute(processed)
			r.push(time.Hour)
			if r.write() {
				t.Fatalf("%s: a fifth batch was written while four were in flight", name)
			}
			end := r.now.Add(responseWait + margin)
			for !r.write() {
				at, ok := r.line.Wake(r.now)
				if !ok || at.After(end) || !at.After(r.now) {
					t.Fatalf("%s: the window is full at %v, and Wake = %v, %v", name, r.now, at, ok)
				}
				r.pass(at.Sub(r.now), 0)
			}
			r.settle(t.Fatalf)
			for len(r.late) > 0 {
				r.straggle()
			}
			r.check(t.Fatalf, true)
			for v := range 5 {
				switch err := r.fate[v]; {
				case (lives == time.Hour || v == 4) && err != nil:
					t.Errorf("%s, %d processed: batch %d ended with %v", name, processed, v, err)
				case lives < time.Hour && v < 4 && (err == nil || err.Class != code.ClassUnknown):
					t.Errorf("%s, %d processed: batch %d was sent, and ended with %v", name, processed, v, err)
				}
			}
		}
	}
}

// The response timeout starts when the write ends.
func TestResponseTimeoutStartsAfterTheWrite(t *testing.T) {
	r := newRig(true)
	r.line.Up()
	r.push(time.Hour)
	it, _ := r.line.Take(r.now)
	r.now = r.now.Add(10 * responseWait)
	if r.line.Overdue(r.now) {
		t.Fatal("Overdue = true during the write")
	}
	r.line.Written(r.now)
	r.line.Written(r.now.Add(time.Minute))
	if r.now = r.now.Add(responseWait + margin - 1); r.line.Overdue(r.now) {
		t.Fatal("Overdue = true before the timeout")
	}
	if r.now = r.now.Add(1); !r.line.Overdue(r.now) {
		t.Fatal("Overdue = false at the timeout")
	}
	r.line.Stored(it.Ticket, false)
	if r.line.Overdue(r.now.Add(time.Hour)) || r.line.Owed(it.Ticket) {
		t.Fatal("the batch is overdue or owed after its response")
	}
}

// A refused batch that its owner has amended is resent under its sequence, before its successors. A
// batch that an earlier attempt may have stored is not amended.
func TestAmendedBatchKeepsItsSequence(t *testing.T) {
	now := time.Now()
	line := New[string](Config{
		Window: 4, NewID: func() uint64 { return 7 }, Wait: func(int) time.Duration { return time.Hour }, AnswerWait: responseWait, Margin: margin,
	})
	line.Up()
	take := func() *Item[string] {
		it, _ := line.Take(now)
		return it
	}
	for _, v := range []string{"a", "b"} {
		line.Push(&Item[string]{Value: v, Deadline: now.Add(time.Minute)})
	}
	a, b := take(), take()
	fix := func(v string) bool { return v == "a" }
	if line.Amend(b.Ticket, fix) || !line.Amend(a.Ticket, fix) {
		t.Fatal("Amend must accept the first batch and reject the second")
	}
	if line.Ready(now) {
		t.Fatal("Ready = true while a response is pending")
	}
	line.Failed(b.Ticket, code.New(code.OutOfOrder, "").With(code.DetailLastSequence, 0), now)
	if again := take(); again != a || a.Sequence != 1 || a.Previous != 0 {
		t.Fatalf("first resend is %+v, want the amended batch with sequence 1", again)
	}
	if again := take(); again != b || b.Sequence != 2 || b.Previous != 1 {
		t.Fatalf("second resend is %+v, want the other batch with sequence 2", again)
	}
	line.Lost()
	line.Up()
	if a = take(); line.Amend(a.Ticket, fix) {
		t.Fatal("Amend changed a batch that may already be stored")
	}
}
