// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"testing"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// These tests are the shortest paths to bugs that cluster/tests/explore/queues found.

// few is a consumer's credit with a fixed limit.
type few struct{ most, out int }

func (f *few) Take(n int) int {
	n = max(min(n, f.most-f.out), 0)
	f.out += n
	return n
}

func (f *few) TakeStartable(n int) int { return f.Take(n) }
func (*few) Suspend() bool             { return false }
func (f *few) Give(n int)              { f.out -= n }

func (r *groupRig) joinFew(most int) *group.Consumer {
	r.t.Helper()
	c := native(group.Consumer{Credit: &few{most: most}, Concurrency: 1})
	r.step(&JoinGroup{Group: "g", Consumer: c, To: c})
	if a := r.got[c]; a.Err != nil {
		r.t.Fatal(a.Err)
	}
	return c
}

// fail fails the write of the unwritten batches.
func (r *groupRig) fail() {
	r.eff.Append = nil
	r.c.Step(r.now, WriteFailed{Err: code.New(code.StorageFull, "full")}, &r.eff)
	r.perform()
}

// written writes the appended batches without flushing them.
func (r *groupRig) written() {
	r.log = append(r.log, r.eff.Append...)
	r.eff.Append = nil
	r.c.Step(r.now, Written{Length: r.log[len(r.log)-1].Sequence() + 1}, &r.eff)
}

func (r *groupRig) settling(op group.Op, resets uint32, h group.Handed) *Settle {
	return &Settle{List: []*group.Settlement{{
		Group: 7, Generation: r.cfg.Generation, Resets: resets, To: "settle",
		Tokens: []group.Token{{Op: op, HandOut: h.HandOut, Offset: h.Offset, After: 1_000_000}},
	}}}
}

func (r *groupRig) trim(offset uint64) *Trim {
	ev := &Trim{Offset: offset, Sequence: r.log[len(r.log)-1].Sequence(), To: "trim"}
	for _, b := range r.log {
		if b.HasOffsets() && b.BaseOffset() <= offset && offset < b.NextOffset() {
			ev.Sequence = b.Sequence()
		}
	}
	return ev
}

func keyed(k string) batch.Record { return batch.Record{Key: []byte(k)} }

func ordered(s *batch.GroupSettings) { s.OrderByKey = true }

// If the log deletes a message that is claimed or waits for a retry, its key is freed.
func TestTrimFreesTheKeyOfAClaimedMessage(t *testing.T) {
	for _, retry := range []bool{false, true} {
		r := newGroupRig(t, Config{})
		r.create(ordered)
		r.push(keyed("k"), keyed("k"))
		c := r.join()
		h := r.wantOffsets(c, 0)
		if retry {
			r.step(r.settling(group.Nack, 0, h[0]))
		}
		r.step(r.trim(1))
		r.wantOffsets(c, 1)
	}
}

// A lost message does not also count as delayed.
func TestLostMessageIsNotCountedAsDelayed(t *testing.T) {
	r := newGroupRig(t, Config{})
	r.create(nil)
	r.push(batch.Record{Delay: 1_000_000_000}, batch.Record{})
	c := r.join()
	r.wantOffsets(c, 1)
	if i := r.info(); i.Delayed != 1 || i.Ready != 0 {
		t.Fatalf("%+v", i)
	}
	r.step(r.trim(1))
	if i := r.info(); i.Delayed != 0 || i.InFlight != 1 || i.Totals.Lost != 1 {
		t.Fatalf("%+v", i)
	}
}

// A message keeps its record's append time, whatever it has waited for.
func TestDelayDoesNotChangeTheAppendTime(t *testing.T) {
	r := newGroupRig(t, Config{})
	r.create(nil)
	at := r.now
	r.push(batch.Record{Delay: 1_000_000_000})
	c := r.join()
	for _, op := range []group.Op{group.Nack, group.Reject} {
		r.now += 2_000_000
		r.step(Time{})
		r.step(r.settling(op, 0, r.wantOffsets(c, 0)[0]))
	}
	var dead []batch.Dead
	r.step(&Inspect{Look: func(v *group.View) { dead = v.Dead("g", 0, 10) }})
	if len(dead) != 1 || dead[0].AppendTime != at {
		t.Fatalf("dead letters: %+v, want one with append time %d", dead, at)
	}
}

// After a reset is rolled back, the group delivers under its previous reset count.
func TestRolledBackResetRestoresTheResetCount(t *testing.T) {
	r := newGroupRig(t, Config{})
	r.create(nil)
	r.push(batch.Record{})
	c := r.joinFew(1)
	r.wantOffsets(c, 0)
	r.c.Step(r.now, &GroupCommand{group.Command{ID: [16]byte{99}, Op: group.Reset, Name: "g", To: "reset"}}, &r.eff)
	scans := r.eff.Scans
	r.eff.Scans = nil
	for _, x := range scans {
		r.c.Step(r.now, &GroupsScanned{group.Scanned{Scan: x, Batches: r.log[len(r.log)-1:], Next: 1}}, &r.eff)
	}
	if len(r.eff.Hands) != 0 {
		t.Fatalf("unexpected deliveries: %+v", r.eff.Hands)
	}
	r.fail()
	if f := r.settle(group.Ack, r.wantOffsets(c, 0)[0]); f != nil {
		t.Fatal(f)
	}
	if out := c.Credit.(*few).out; out != 0 {
		t.Fatalf("%d messages still hold credit, want 0", out)
	}
}

// A group that is created or reset during a pending deletion does not wait for the deleted
// messages.
func TestGroupStartsAfterAPendingDeletion(t *testing.T) {
	for _, op := range []group.CommandOp{group.Reset, group.Create} {
		r := newGroupRig(t, Config{})
		if op == group.Reset {
			r.create(nil)
		}
		r.push(batch.Record{}, batch.Record{})
		settings := batch.DefaultGroupSettings()
		r.c.Step(r.now, r.trim(1), &r.eff)
		r.c.Step(r.now, &GroupCommand{group.Command{ID: [16]byte{99}, Op: op, Name: "g", Group: 7, Settings: &settings}}, &r.eff)
		r.perform()
		if i := r.info(); i.Ready != 1 || i.Next != 1 {
			t.Errorf("%v: %+v", op, i)
		}
		r.wantOffsets(r.join(), 1)
	}
}

// A key is not freed before its settlement commits, even if a seek in between is rolled back.
func TestKeyIsHeldAfterARolledBackSeek(t *testing.T) {
	r := newGroupRig(t, Config{})
	r.create(ordered)
	r.push(keyed("k"), keyed("k"))
	c := r.join()
	h := r.wantOffsets(c, 0)
	r.c.Step(r.now, r.settling(group.Ack, 0, h[0]), &r.eff)
	r.written()
	r.c.Step(r.now, &GroupCommand{group.Command{ID: [16]byte{99}, Op: group.Seek, Name: "g", Cursor: group.CursorEnd}}, &r.eff)
	r.eff.Append, r.eff.Scans = nil, nil
	r.c.Step(r.now, WriteFailed{Err: code.New(code.StorageFull, "full")}, &r.eff)
	for _, x := range r.eff.Scans {
		r.c.Step(r.now, &GroupsScanned{group.Scanned{Scan: x, Batches: r.log, Next: 2}}, &r.eff)
	}
	r.eff.Scans = nil
	for _, x := range r.eff.Hands {
		if len(x.Items) > 0 { // a hand without items is the notice of the seek
			t.Fatalf("delivered %+v before the ack committed", x.Items)
		}
	}
	r.perform()
	r.wantOffsets(c, 1)
}

// S8: if the end of a claim is rolled back, the claim is restored and the resulting redelivery is
// never sent.
func TestOneHolderAfterARolledBackTimeout(t *testing.T) {
	r := newGroupRig(t, Config{})
	r.create(nil)
	a, b := r.joinFew(1), r.joinFew(1)
	r.push(batch.Record{})
	if len(r.deliveries[a]) == 0 {
		a, b = b, a
	}
	h := r.wantOffsets(a, 0)
	r.now += 30_000_000
	r.c.Step(r.now, Time{}, &r.eff) // the claim ends, and the message is b's
	r.fail()
	if a.Credit.(*few).out != 1 || b.Credit.(*few).out != 0 {
		t.Fatalf("after the rollback: credit of a is %+v and of b %+v; want 1 and 0 in use", a.Credit, b.Credit)
	}
	r.wantOffsets(b)
	r.step(Time{}) // the claim ends again
	if got := append(r.take(a), r.take(b)...); len(got) != 1 || got[0].Attempt != 2 || a.Credit.(*few).out+b.Credit.(*few).out != 1 {
		t.Fatalf("delivered %+v with credits %+v and %+v; want one delivery, at attempt 2, and one holder", got, a.Credit, b.Credit)
	}
	if f := r.settle(group.Ack, h[0]); len(f) != 1 {
		t.Fatal("the first holder's ack was accepted after its claim ended")
	}
}

// S8: if the end of a claim is rolled back after the redelivery was sent, the claim is not restored.
func TestOneHolderAfterALostTimeout(t *testing.T) {
	r := newGroupRig(t, Config{Replicas: threeReplicas})
	r.create(nil)
	a, b := r.joinFew(1), r.joinFew(1)
	r.push(batch.Record{})
	if len(r.deliveries[a]) == 0 {
		a, b = b, a
	}
	r.lagging = true
	r.now += 30_000_000
	r.step(Time{}) // the claim ends without a quorum
	r.wantOffsets(b, 0)
	r.c.Step(r.now, Lost{Err: code.New(code.NotLeader, "deposed")}, &r.eff)
	if first, second := a.Credit.(*few).out, b.Credit.(*few).out; first != 0 || second != 1 {
		t.Fatalf("the first consumer holds %d messages and the second %d, want 0 and 1", first, second)
	}
}

// If an ack from an earlier generation is rolled back, its retry still counts.
func TestRolledBackAckOfAnEarlierGenerationCanBeRetried(t *testing.T) {
	r := newGroupRig(t, Config{})
	r.create(nil)
	r.push(batch.Record{})
	ack := r.settling(group.Ack, 0, r.wantOffsets(r.join(), 0)[0])
	r.open()
	r.c.Step(r.now, ack, &r.eff)
	r.fail()
	if a := r.got["settle"]; a.Err == nil {
		t.Fatalf("the settlement succeeded although its write failed: %+v", a)
	}
	r.step(ack)
	if a := r.got["settle"]; a.Err != nil || a.Failed != nil {
		t.Fatalf("%+v", a)
	}
}

// If a claim's attempt entry is rolled back and the message is then released, it is redelivered
// with the attempt count from the log.
func TestRolledBackAttemptIsNotCounted(t *testing.T) {
	r := newGroupRig(t, Config{})
	r.create(nil)
	a, b := r.joinFew(1), r.joinFew(1)
	r.push(batch.Record{})
	if len(r.deliveries[a]) == 0 {
		a, b = b, a
	}
	r.c.Step(r.now, &LeaveGroup{Consumer: a, Delivered: 1}, &r.eff) // its attempt ends, and the message is b's
	r.fail()
	if h := r.wantOffsets(b, 0); h[0].Attempt != 1 { // the failed attempt is not in the log
		t.Fatalf("%+v", h)
	}
	r.step(&LeaveGroup{Consumer: b, Orderly: true})
	if h := r.wantOffsets(r.join(), 0); h[0].Attempt != 1 {
		t.Fatalf("%+v", h)
	}
}

// S8: after a rollback the group reads its messages again. One that is released meanwhile is queued once.
func TestMessageReleasedDuringAReloadHasOneHolder(t *testing.T) {
	for _, ordered := range []bool{false, true} {
		r := newGroupRig(t, Config{})
		r.create(func(s *batch.GroupSettings) { s.OrderByKey = ordered })
		r.push(batch.Record{Key: []byte("a")}, batch.Record{Key: []byte("b")}, batch.Record{Key: []byte("b")})
		first := r.joinFew(2)
		r.joinFew(0) // keeps the group loaded
		h := r.wantOffsets(first, 0, 1)
		r.slow = true
		r.c.Step(r.now, &Settle{List: []*group.Settlement{{
			Group: 7, Generation: 1, Tokens: []group.Token{{Op: group.Ack, HandOut: h[0].HandOut}},
		}}}, &r.eff)
		r.fail()
		r.step(&LeaveGroup{Consumer: first, Orderly: true})
		r.slow = false
		for _, x := range r.waiting {
			r.step(&GroupsScanned{group.Scanned{Scan: x, Batches: r.log, Next: 3}})
		}
		want := []uint64{0, 1, 2}
		if ordered {
			want = want[:2]
		}
		r.wantOffsets(r.join(), want...)
	}
}
