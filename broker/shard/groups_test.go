// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"testing"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

func TestGroupDeliversAndSettles(t *testing.T) {
	r := newGroupRig(t, Config{})
	r.create(nil)
	r.push(batch.Record{}, batch.Record{}, batch.Record{})
	c := r.join()
	h := r.wantOffsets(c, 0, 1, 2)
	if f := r.settle(group.Ack, h[1]); f != nil {
		t.Fatal(f)
	}
	if f := r.settle(group.Ack, h[1]); len(f) != 1 || f[0].Code != code.NoLongerOwner {
		t.Fatal("a repeated ack was not refused with NoLongerOwner")
	}
	r.settle(group.Nack, h[0])
	if i := r.info(); i.Delayed != 1 || i.InFlight != 1 || i.Totals.Acked != 1 || i.Totals.Attempts != 1 || i.Ready != 0 {
		t.Fatalf("%+v", i)
	}
	r.wantOffsets(c)
	r.now += 100_000
	r.step(Time{})
	if h := r.wantOffsets(c, 0); h[0].Attempt != 2 {
		t.Fatalf("attempt %d, want 2", h[0].Attempt)
	}
	r.open()
	c = r.join()
	if h := r.wantOffsets(c, 0, 2); h[0].Attempt != 2 || h[1].Attempt != 1 {
		t.Fatalf("%v", h)
	}
}

func TestAckOfAnEarlierGeneration(t *testing.T) {
	r := newGroupRig(t, Config{})
	r.create(nil)
	r.push(batch.Record{}, batch.Record{})
	c := r.join()
	h := r.wantOffsets(c, 0, 1)
	r.open()
	if f := r.settleAt(1, group.Nack, h[0]); f == nil {
		t.Fatal("a nack from an earlier generation was accepted")
	}
	if f := r.settleAt(1, group.Ack, h[0]); f != nil {
		t.Fatal(f)
	}
	c = r.join()
	r.wantOffsets(c, 1)
	if f := r.settleAt(1, group.Ack, h[1]); f == nil {
		t.Fatal("an ack from an earlier generation was accepted after the redelivery")
	}
}

func TestDeadLettersAndRedrive(t *testing.T) {
	r := newGroupRig(t, Config{})
	r.create(func(s *batch.GroupSettings) { s.MaxAttempts = 2; s.Backoff = nil })
	r.push(batch.Record{}, batch.Record{})
	c := r.join()
	h := r.wantOffsets(c, 0, 1)
	r.settle(group.Ack, h[1])
	r.settle(group.Nack, h[0])
	h = r.wantOffsets(c, 0)
	r.settle(group.Nack, h[0])
	if i := r.info(); i.Dead != 1 || i.Next != 2 || i.Totals.Dead != 1 || i.Totals.Attempts != 2 {
		t.Fatalf("%+v", i)
	}
	r.open()
	if i := r.info(); i.Dead != 1 || i.Totals.Dead != 1 {
		t.Fatalf("%+v", i)
	}
	c = r.join()
	r.wantOffsets(c)
	id := [16]byte{9}
	if d := r.command(group.Command{ID: id, Op: group.Redrive, Name: "g"}); d.Count != 1 || d.Again {
		t.Fatalf("%+v", d)
	}
	h = r.wantOffsets(c, 0)
	if h[0].Attempt != 1 {
		t.Fatal(h)
	}
	if d := r.command(group.Command{ID: id, Op: group.Redrive, Name: "g"}); !d.Again || d.Count != 1 {
		t.Fatalf("%+v", d)
	}
	r.settle(group.Ack, h[0])
	if i := r.info(); i.Dead+i.Ready+i.InFlight+i.Delayed != 0 || i.Totals.Acked != 2 {
		t.Fatalf("%+v", i)
	}
}

func TestOrderByKey(t *testing.T) {
	r := newGroupRig(t, Config{})
	r.create(func(s *batch.GroupSettings) { s.OrderByKey = true })
	k := func(k string) batch.Record { return batch.Record{Key: []byte(k)} }
	r.push(k("a"), k("a"), k("b"), k("a"))
	c := r.join()
	h := r.wantOffsets(c, 0, 2)
	r.settle(group.Nack, h[0])
	r.wantOffsets(c)
	d := r.join()
	r.now += 100_000
	r.step(Time{})
	got := append(r.take(c), r.take(d)...)
	if len(got) != 1 || got[0].Offset != 0 {
		t.Fatal(got)
	}
	r.settle(group.Ack, got[0])
	got = append(r.take(c), r.take(d)...)
	if len(got) != 1 || got[0].Offset != 1 {
		t.Fatal(got)
	}
}

// A batch is loaded completely even if it commits after the groups' last time.
func TestBatchesAreLoadedCompletely(t *testing.T) {
	r := newGroupRig(t, Config{})
	r.create(nil)
	c := r.join()
	r.now += 1_000_000
	r.push(batch.Record{}, batch.Record{}, batch.Record{})
	r.wantOffsets(c, 0, 1, 2)
}

// If a settlement is rolled back, the holder keeps its claim and may settle again.
func TestRolledBackSettlementRestoresTheClaim(t *testing.T) {
	r := newGroupRig(t, Config{})
	r.create(nil)
	r.push(batch.Record{}, batch.Record{}, batch.Record{})
	c := r.join()
	h := r.wantOffsets(c, 0, 1, 2)
	for i, op := range []group.Op{group.Ack, group.Nack, group.Reject} {
		r.c.Step(r.now, &Settle{List: []*group.Settlement{{
			Group: 7, Generation: 1, Tokens: []group.Token{{Op: op, HandOut: h[i].HandOut, Offset: h[i].Offset}}, To: "settle",
		}}}, &r.eff)
		r.eff.Append = nil
		r.c.Step(r.now, WriteFailed{Err: code.New(code.StorageFull, "full")}, &r.eff)
		r.perform()
		if a := r.got["settle"]; a.Err == nil {
			t.Fatal("the settlement succeeded although its write failed")
		}
	}
	if i := r.info(); i.InFlight != 3 || i.Totals.Acked+i.Totals.Attempts+i.Totals.Dead != 0 || c.Credit.(*unlimited).out != 3 {
		t.Fatalf("%+v, credit %d", i, c.Credit.(*unlimited).out)
	}
	r.wantOffsets(c)
	for i, op := range []group.Op{group.Ack, group.Nack, group.Reject} {
		if f := r.settle(op, h[i]); f != nil {
			t.Fatal(op, f)
		}
	}
	if i := r.info(); i.InFlight != 0 || i.Totals.Acked != 1 || i.Dead != 1 || i.Delayed != 1 {
		t.Fatalf("%+v", i)
	}
}

// A queue's disk use is bounded by its unsettled messages. One stuck message is relocated, and
// existing and new groups find it after a restart.
func TestStuckMessageIsRelocated(t *testing.T) {
	r := newGroupRig(t, Config{KeepUnsettled: true, SegmentBytes: 1 << 10})
	r.create(nil)
	c := r.join()
	for range 100 {
		r.push(batch.Record{Value: make([]byte, 200)})
	}
	h := r.take(c)
	if len(h) != 100 {
		t.Fatal(len(h))
	}
	for _, x := range h[1:] {
		r.settle(group.Ack, x)
	}
	r.push(batch.Record{})
	for range 100 {
		r.step(Tick{Segments: r.segments()})
	}
	if n := len(r.segments()); n > 4 {
		t.Fatalf("%d segments are kept for one message", n)
	}
	r.open()
	if i := r.info(); i.Next != 0 || i.Ready != 2 {
		t.Fatalf("%+v", i)
	}
	c = r.join()
	h = r.wantOffsets(c, 0, 100)
	if h[0].Sequence == 0 {
		t.Fatal("the delivery lacks the relocated message's sequence")
	}
	r.command(group.Command{Op: group.Create, Name: "h", Group: 8})
	d := native(group.Consumer{Credit: &unlimited{}})
	r.step(&JoinGroup{Group: "h", Consumer: d, To: d})
	r.wantOffsets(d, 0, 100)
}

// A message that is relocated before a group has loaded it is not skipped, although the log then
// starts after its offset.
func TestMessageRelocatedBeforeLoadingIsDelivered(t *testing.T) {
	r := newGroupRig(t, Config{KeepUnsettled: true, SegmentBytes: 1 << 10})
	r.create(nil)
	c := r.join()
	for range 100 {
		r.push(batch.Record{Value: make([]byte, 200)})
	}
	for _, x := range r.take(c)[1:] {
		r.settle(group.Ack, x)
	}
	r.push(batch.Record{})
	r.open()
	r.slow = true
	c = r.join()
	for range 100 {
		r.step(Tick{Segments: r.segments()})
	}
	if r.c.View().Start.Offset == 0 {
		t.Fatal("the oldest segment was not compacted")
	}
	r.slow = false
	for _, x := range r.waiting {
		ev := &GroupsScanned{group.Scanned{Scan: x, Next: x.From}}
		for _, b := range r.log {
			if b.HasOffsets() {
				ev.Batches, ev.Next = append(ev.Batches, b), b.NextOffset()
			}
		}
		r.c.Step(r.now, ev, &r.eff)
		r.perform()
	}
	r.wantOffsets(c, 0, 100)
}

// A group whose creation is rolled back delivers nothing more, even to consumers that have joined.
// Otherwise a group created with the same id would exist twice.
func TestRolledBackCreationRemovesTheGroup(t *testing.T) {
	r := newGroupRig(t, Config{})
	r.push(batch.Record{}, batch.Record{})
	create := &GroupCommand{group.Command{ID: [16]byte{1}, Op: group.Create, Name: "g", Group: 7, To: "create"}}
	early := native(group.Consumer{Credit: &unlimited{}})
	r.c.Step(r.now, create, &r.eff)
	r.c.Step(r.now, &JoinGroup{Group: "g", Consumer: early, To: early}, &r.eff)
	r.eff.Append = nil
	r.c.Step(r.now, WriteFailed{Err: code.New(code.StorageFull, "full")}, &r.eff)
	r.perform()
	if r.got["create"].Err == nil || r.got[early].Err == nil {
		t.Fatal("the creation or the join succeeded although the write failed")
	}
	r.take(early)
	r.step(create)
	c := r.join()
	r.push(batch.Record{})
	r.wantOffsets(early)
	r.wantOffsets(c, 0, 1, 2)
	if out := early.Credit.(*unlimited).out; out != 0 {
		t.Errorf("a consumer of the rolled-back group holds %d messages, want 0", out)
	}
}

// A lost message frees its key, or later messages of that key would wait forever.
func TestLostMessageFreesItsKey(t *testing.T) {
	for name, lose := range map[string]func(r *groupRig, h group.Handed){
		"claimed": func(*groupRig, group.Handed) {},
		"waiting": func(r *groupRig, h group.Handed) {
			if f := r.settle(group.Nack, h); f != nil {
				r.t.Fatal(f)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newGroupRig(t, Config{})
			r.create(func(s *batch.GroupSettings) { s.OrderByKey = true })
			r.push(batch.Record{Key: []byte("k")})
			r.push(batch.Record{Key: []byte("k")})
			c := r.join()
			lose(r, r.wantOffsets(c, 0)[0])
			last := r.log[len(r.log)-1]
			for _, b := range r.log {
				if b.HasOffsets() && b.BaseOffset() == 1 {
					last = b
				}
			}
			r.step(&Trim{Offset: 1, Sequence: last.Sequence(), To: "trim"})
			if a := r.got["trim"]; a.Err != nil {
				t.Fatal(a.Err)
			}
			r.wantOffsets(c, 1)
		})
	}
}

// A full command table blocks new commands for at most a minute. The oldest are forgotten then, and
// no earlier.
func TestFullCommandTableBlocksForAtMostAMinute(t *testing.T) {
	r := newGroupRig(t, Config{})
	r.create(nil)
	id := func(n int) (id [16]byte) {
		id[0], id[14], id[15] = 77, byte(n>>8), byte(n)
		return id
	}
	for n := range group.MaxCommands - 1 {
		r.command(group.Command{ID: id(n), Op: group.Pause, Name: "g"})
	}
	more := func() *code.Error {
		r.step(&GroupCommand{group.Command{ID: id(20_000), Op: group.Resume, Name: "g", To: "more"}})
		return r.got["more"].Err
	}
	if err := more(); err == nil || err.Code != code.TooMany {
		t.Fatalf("command over the limit: got %v, want TooMany", err)
	}
	if d := r.command(group.Command{ID: id(0), Op: group.Pause, Name: "g"}); !d.Again {
		t.Fatal("a command was forgotten within a minute")
	}
	r.now += 61_000_000
	if err := more(); err != nil {
		t.Fatal(err)
	}
}

// A compaction that ends while a trim beyond its segment is pending leaves the start to the trim.
func TestCompactionDoesNotUndoAPendingTrim(t *testing.T) {
	r := newGroupRig(t, Config{KeepUnsettled: true, SegmentBytes: 1 << 10})
	for range 100 {
		r.push(batch.Record{Value: make([]byte, 200)})
	}
	second, last := r.segments()[1], r.log[len(r.log)-1]
	r.c.Step(r.now, &Trim{Offset: last.BaseOffset(), Sequence: last.Sequence(), To: "trim"}, &r.eff)
	r.step(Carried{Head: ReclaimHead{To: LogStart{second.BaseSequence, second.BaseOffset}}})
	want := LogStart{last.Sequence(), last.BaseOffset()}
	if start := r.c.View().Start; start != want {
		t.Errorf("the log starts at %+v, but was trimmed to %+v", start, want)
	}
}

// Q2: a postponed message keeps its attempts, its delay and its key, also over a restart.
func TestPostponementCountsNoAttempt(t *testing.T) {
	r := newGroupRig(t, Config{})
	r.create(func(s *batch.GroupSettings) { s.MaxAttempts, s.OrderByKey = 1, true })
	r.push(batch.Record{Key: []byte("k")}, batch.Record{Key: []byte("k")})
	c := r.join()
	h := r.wantOffsets(c, 0)
	for _, restart := range []bool{false, true, false} {
		r.step(r.settling(group.Postpone, 0, h[0]))
		if restart {
			r.open()
			c = r.join()
		}
		r.now += 900_000
		r.step(Time{})
		r.wantOffsets(c)
		r.now += 100_000
		r.step(Time{})
		if h = r.wantOffsets(c, 0); h[0].Attempt != 1 {
			t.Fatalf("attempt %d, want 1", h[0].Attempt)
		}
	}
	if i := r.info(); i.Dead != 0 || i.Totals.Attempts != 0 {
		t.Fatalf("%+v", i)
	}
	r.settle(group.Ack, h[0])
	r.wantOffsets(c, 1)
}
