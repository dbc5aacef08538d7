// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

const callOwner = 11

func (r *groupRig) calling(keep time.Duration, from string, records ...batch.Record) *Publish {
	return &Publish{Batch: r.build(records...), Call: &group.CallSettings{Owner: callOwner, Keep: keep.Microseconds(), Group: from}, To: "call"}
}

func (r *groupRig) tryCall(from string, records ...batch.Record) *code.Error {
	r.step(r.calling(time.Hour, from, records...))
	return r.got["call"].Err
}

func (r *groupRig) call(records ...batch.Record) {
	r.t.Helper()
	if err := r.tryCall("", records...); err != nil {
		r.t.Fatal(err)
	}
}

func (r *groupRig) replying(groupID uint64, h group.Handed, value string) *Settle {
	tokens := []group.Token{{Op: group.Ack, HandOut: h.HandOut, Offset: h.Offset, Replies: true, Reply: value}}
	resets := r.info().Resets
	return &Settle{List: []*group.Settlement{{Group: groupID, Resets: resets, Generation: r.cfg.Generation, Tokens: tokens, To: "reply"}}}
}

func (r *groupRig) reply(h group.Handed, value string) []group.Failed {
	r.step(r.replying(7, h, value))
	return r.got["reply"].Failed
}

// await starts to wait for a call, and returns a function that returns the response if there is one.
func (r *groupRig) await(offset uint64) func() (Answer, bool) {
	to := new(int)
	r.step(&AwaitCall{Offset: offset, Owner: callOwner, Wait: true, To: to})
	return func() (Answer, bool) {
		a, ok := r.got[to]
		return a, ok
	}
}

func (r *groupRig) outcome(offset uint64) Answer {
	r.step(&AwaitCall{Offset: offset, Owner: callOwner, To: "outcome"})
	return r.got["outcome"]
}

// wantReply reads a call's reply from the log, as ingress does.
func (r *groupRig) wantReply(offset uint64, want string) {
	r.t.Helper()
	a := r.outcome(offset)
	if a.Err != nil || a.Outcome.State != batch.CallReplied {
		r.t.Fatalf("got %+v, %v; want a reply", a.Outcome, a.Err)
	}
	entries, _ := r.log[a.Outcome.Sequence-r.log[0].Sequence()].Entries()
	for _, e := range entries {
		if reply, ok := e.(batch.Reply); ok && reply.Offset == offset && string(reply.Value) == want {
			return
		}
	}
	r.t.Fatalf("batch %d lacks the reply %.20q", a.Outcome.Sequence, want)
}

func (r *groupRig) wantNoOutcome(offset uint64) {
	r.t.Helper()
	if a := r.outcome(offset); a.Err == nil || a.Err.Code != code.NotFound {
		r.t.Fatalf("got %+v, %v; want NotFound", a.Outcome, a.Err)
	}
}

// Q16
func TestMessageThatRunsTwiceHasOneReply(t *testing.T) {
	r := newFilterRig(t, Config{})
	r.create(nil)
	c := r.join()
	r.call(batch.Record{})
	r.reply(r.take(c)[0], "first")
	r.command(group.Command{Op: group.Seek, Name: "g"})
	if failed := r.reply(r.wantOffsets(c, 0)[0], "second"); len(failed) > 0 {
		t.Fatalf("the second ack failed: %v", failed)
	}
	r.wantReply(0, "first")
	r.open()
	r.wantReply(0, "first")
}

// Q16
func TestOnlyTheNamedGroupReplies(t *testing.T) {
	r := newFilterRig(t, Config{})
	r.create(nil)
	r.command(group.Command{Op: group.Create, Name: "audit", Group: 8})
	c, audit := r.join(), native(group.Consumer{Credit: &unlimited{}})
	r.step(&JoinGroup{Group: "audit", Consumer: audit, To: audit})
	if err := r.tryCall("g", batch.Record{}); err != nil {
		t.Fatal(err)
	}
	r.step(r.replying(8, r.wantOffsets(audit, 0)[0], "audited"))
	if a := r.outcome(0); a.Outcome.State != batch.CallPending {
		t.Fatalf("got %+v", a.Outcome)
	}
	r.reply(r.take(c)[0], "done")
	r.wantReply(0, "done")
}

func TestCallNeedsExactlyOneGroup(t *testing.T) {
	r := newFilterRig(t, Config{})
	want := func(err *code.Error, c code.Code, index uint64) {
		t.Helper()
		if err == nil {
			t.Fatal("the call was accepted")
		}
		if got, _ := err.Details.Get(code.DetailIndex); err.Code != c || got != index || r.c.log.nextOffset != 0 {
			t.Errorf("got %v of record %d; want %v of record %d", err, got, c, index)
		}
	}
	want(r.tryCall("", keyed("eu/1"), keyed("eu/2")), code.NotFound, 2)
	r.create(matching("eu/#"))
	r.command(group.Command{Op: group.Create, Name: "vip", Group: 8, Settings: settingsOf(matching("+/vip"))})
	want(r.tryCall("", keyed("eu/1"), keyed("us/1")), code.NotFound, 1)
	want(r.tryCall("", keyed("us/1"), keyed("eu/1")), code.NotFound, 0)
	want(r.tryCall("", keyed("eu/vip"), keyed("us/1")), code.BadRequest, 0)
	want(r.tryCall("vip", keyed("eu/1")), code.NotFound, 1)
	want(r.tryCall("missing", keyed("eu/1")), code.NotFound, 1)
	r.call(keyed("eu/1"), keyed("us/vip"))
}

// Q18
func TestCallerLearnsEveryEnding(t *testing.T) {
	command := func(x group.Command) func(*groupRig) { return func(r *groupRig) { x.Name = "g"; r.command(x) } }
	settle := func(op group.Op) func(*groupRig) { return func(r *groupRig) { r.settle(op, r.take(r.join())[0]) } }
	for name, c := range map[string]struct {
		end  func(*groupRig)
		want batch.CallState
	}{
		"ack":          {settle(group.Ack), batch.CallAcked},
		"reject":       {settle(group.Reject), batch.CallRejected},
		"last attempt": {settle(group.Nack), batch.CallFailed},
		"cancel":       {command(group.Command{Op: group.Cancel, Offsets: []uint64{0}}), batch.CallCancelled},
		"seek":         {command(group.Command{Op: group.Seek, Cursor: 1}), batch.CallCancelled},
		"delete":       {command(group.Command{Op: group.Delete}), batch.CallCancelled},
		"trim":         {func(r *groupRig) { r.step(r.trim(1)) }, batch.CallLost},
		"TTL":          {func(r *groupRig) { r.pass(time.Second) }, batch.CallExpired},
	} {
		t.Run(name, func(t *testing.T) {
			r := newFilterRig(t, Config{KeepUnsettled: true})
			r.create(func(s *batch.GroupSettings) { s.MaxAttempts = 1 })
			r.call(batch.Record{TTL: time.Second})
			r.open()
			response := r.await(0)
			if a, ok := response(); ok {
				t.Fatalf("an early response: %+v", a)
			}
			c.end(r)
			if a, ok := response(); !ok || a.Err != nil || a.Outcome.State != c.want {
				t.Fatalf("got %+v, %v", a.Outcome, a.Err)
			}
			for range 2 { // from the entries, then from a checkpoint
				r.open()
				if a := r.outcome(0); a.Err != nil || a.Outcome.State != c.want {
					t.Fatalf("after a restart: %+v, %v", a.Outcome, a.Err)
				}
				r.c.Roll(r.now, -1, &r.eff)
				r.perform()
			}
		})
	}
}

// Q17
func TestReplyOutlastsCompactionAndStaysOutOfCheckpoints(t *testing.T) {
	r := newFilterRig(t, Config{KeepUnsettled: true, SegmentBytes: 1 << 10})
	r.create(nil)
	c := r.join()
	value := strings.Repeat("reply", 100)
	r.call(batch.Record{})
	r.reply(r.take(c)[0], value)
	for range 100 {
		r.push(large("busy"))
		r.ackAll(r.take(c))
	}
	r.compact()
	if start := r.c.View().Start.Offset; start < 90 {
		t.Errorf("the reply holds the log's start at %d", start)
	}
	for _, b := range r.log {
		if b.IsCheckpoint() && bytes.Contains(b, []byte(value)) {
			t.Fatal("a checkpoint has the reply")
		}
	}
	r.wantReply(0, value)
	r.open()
	r.wantReply(0, value)
	r.pass(time.Hour)
	r.wantNoOutcome(0)
	if r.c.queue.groups.ReplyBytes() != 0 {
		t.Error("a forgotten reply still counts")
	}
}

// Q17
func TestOutcomeOutlastsTheEndOfAHold(t *testing.T) {
	for name, end := range holdEndings {
		t.Run(name, func(t *testing.T) {
			r := newFilterRig(t, Config{})
			r.create(nil)
			r.call(batch.Record{})
			from := r.reopenHeld()
			r.reply(r.take(r.join())[0], "late")
			end(r, from)
			r.open()
			r.pass(59 * time.Minute)
			r.wantReply(0, "late")
		})
	}
}

// Q16
func TestLostCallDoesNotGetTheReplyOfItsSuccessor(t *testing.T) {
	r := newFilterRig(t, Config{})
	r.create(nil)
	kept, generation := len(r.log), r.cfg.Generation
	r.call(keyed("lost"))
	r.log = r.log[:kept]
	r.open()
	r.call(keyed("successor"))
	r.reply(r.take(r.join())[0], "the successor's")
	r.step(&AwaitCall{Generation: generation, Owner: callOwner, To: "lost"})
	if a := r.got["lost"]; a.Err != nil || a.Outcome.State != batch.CallLost {
		t.Errorf("got %+v, %v", a.Outcome, a.Err)
	}
}

func TestCallOfALaterLeaderDoesNotGetAnEarlierReply(t *testing.T) {
	r := newFilterRig(t, Config{})
	r.create(nil)
	r.call(keyed("earlier"))
	r.reply(r.take(r.join())[0], "the earlier call's")
	r.step(&AwaitCall{Generation: r.cfg.Generation + 1, Owner: callOwner, To: "later"})
	if a := r.got["later"]; a.Err == nil || a.Err.Code != code.Unavailable {
		t.Errorf("got %+v, %v", a.Outcome, a.Err)
	}
}

func TestAnnouncementWithoutItsRecordsMakesNoCall(t *testing.T) {
	r := newFilterRig(t, Config{})
	r.create(nil)
	r.c.Step(r.now, r.calling(time.Hour, "", keyed("call")), &r.eff)
	r.eff.Append = r.eff.Append[:1]
	r.written()
	r.fail()
	r.push(keyed("other"))
	r.wantNoOutcome(0)
	r.open()
	r.wantNoOutcome(0)
}

// Q16
func TestReplyThatIsRolledBackReachesNobody(t *testing.T) {
	r := newFilterRig(t, Config{})
	r.create(nil)
	c := r.join()
	r.call(batch.Record{})
	h, response := r.take(c)[0], r.await(0)
	r.c.Step(r.now, r.replying(7, h, "lost"), &r.eff)
	r.fail()
	if a, ok := response(); !ok || a.Err == nil || a.Err.Class == code.ClassFatal {
		t.Fatalf("got %+v, want an error that is retried", a)
	}
	r.reply(h, "kept")
	r.wantReply(0, "kept")
}

func TestPendingCallStaysWithItsGroupWhenTheFilterChanges(t *testing.T) {
	r := newFilterRig(t, Config{})
	r.create(matching("old"))
	r.c.Step(r.now, r.calling(time.Hour, "", keyed("old")), &r.eff) // not committed yet
	r.refilter("new")
	r.push(keyed("old"), keyed("new"))
	for range 2 {
		r.wantOffsets(r.join(), 0, 2)
		r.open()
	}
}

func TestLargeReplyOnAFullDiskRejectsItsCall(t *testing.T) {
	r := newFilterRig(t, Config{})
	r.create(nil)
	c := r.join()
	r.call(batch.Record{}, batch.Record{})
	r.step(Space{Full: true})
	h := r.take(c)
	r.reply(h[0], "small")
	r.wantReply(0, "small")
	failed := r.reply(h[1], strings.Repeat("x", 1000))
	if o := r.outcome(1).Outcome; len(failed) != 1 || failed[0].Code != code.StorageFull || o.State != batch.CallRejected || !strings.Contains(o.Reason, "full") {
		t.Errorf("got %v and %+v", failed, o)
	}
}

func TestCallsAreRefusedAtTheirMemoryLimitUntilOutcomesAreForgotten(t *testing.T) {
	budget := group.NewBudget(1 << 20)
	r := newFilterRig(t, Config{GroupMemory: budget})
	r.create(nil)
	c := r.join()
	var refused *code.Error
	for i := 0; refused == nil && i < 100; i++ {
		refused = r.tryCall("", make([]batch.Record, 100)...)
		r.ackAll(r.take(c))
	}
	if refused == nil || refused.Code != code.TooMany || budget.Used() > 1<<19 {
		t.Fatalf("got %v with %d bytes in use", refused, budget.Used())
	}
	r.pass(time.Hour + time.Second)
	r.call(batch.Record{})
	r.c.Close()
	if budget.Used() != 0 {
		t.Errorf("%d bytes are in use after Close", budget.Used())
	}
}

func TestWaitingCallerIsReviewedAndDismissed(t *testing.T) {
	r := newFilterRig(t, Config{})
	r.create(nil)
	r.call(batch.Record{})
	response := r.await(0)
	r.pass(awaitReview)
	r.pass(awaitReview)
	if a, ok := response(); !ok || a.Outcome.State != batch.CallPending || r.c.queue.callers.count != 0 {
		t.Errorf("got %+v", a)
	}
	response = r.await(0)
	r.step(Lost{Err: code.New(code.OutcomeUnknown, "stepped down")})
	if a, _ := response(); a.Err == nil || a.Err.Code != code.Unavailable {
		t.Errorf("got %+v", a)
	}
}
