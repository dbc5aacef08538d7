// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// newErrorRig returns a rig with the group g.
func newErrorRig(t *testing.T, cfg Config) *groupRig {
	r := newFilterRig(t, cfg)
	r.create(nil)
	return r
}

func (r *groupRig) failing(groupID uint64, h group.Handed, message string) *Settle {
	ev := r.replying(groupID, h, "")
	ev.List[0].Tokens[0] = group.Token{Op: group.ErrorReply, HandOut: h.HandOut, Offset: h.Offset, Reason: "not_found", Reply: message}
	return ev
}

func (r *groupRig) replyError(h group.Handed, message string) {
	r.t.Helper()
	r.step(r.failing(7, h, message))
	if a := r.got["reply"]; a.Err != nil || len(a.Failed) > 0 {
		r.t.Fatalf("got %v, %v", a.Failed, a.Err)
	}
}

func (r *groupRig) wantErrorReply(offset uint64, message string) {
	r.t.Helper()
	a := r.outcome(offset)
	if a.Err != nil || a.Outcome.State != batch.CallErrored {
		r.t.Fatalf("got %+v, %v; want an error reply", a.Outcome, a.Err)
	}
	entries, _ := r.log[a.Outcome.Sequence-r.log[0].Sequence()].Entries()
	if !slices.ContainsFunc(entries, func(e batch.Entry) bool {
		reply, ok := e.(batch.Reply)
		return ok && reply.Offset == offset && reply.ErrorType == "not_found" && string(reply.Value) == message
	}) {
		r.t.Fatalf("batch %d lacks the error %.20q", a.Outcome.Sequence, message)
	}
}

// Q17
func TestErrorReplyIsFinalAndOutlastsCompaction(t *testing.T) {
	r := newErrorRig(t, Config{KeepUnsettled: true, SegmentBytes: 1 << 10})
	c := r.join()
	message := strings.Repeat("no such user ", 50)
	r.call(batch.Record{})
	response := r.await(0)
	r.replyError(r.take(c)[0], message)
	if a, ok := response(); !ok || a.Outcome.State != batch.CallErrored {
		t.Errorf("the caller got %+v", a)
	}
	if i := r.info(); i.Dead != 0 || i.Totals.Acked != 1 || i.Totals.Attempts != 0 {
		t.Errorf("got %+v", i)
	}
	for range 100 {
		r.push(large("busy"))
		r.ackAll(r.take(c))
	}
	r.compact()
	if start := r.c.View().Start.Offset; start < 90 {
		t.Errorf("the reply holds the log's start at %d", start)
	}
	r.wantErrorReply(0, message)
	r.open()
	r.wantErrorReply(0, message)
	r.pass(time.Hour)
	r.wantNoOutcome(0)
}

func TestErrorReplyWithoutACallerBecomesADeadLetter(t *testing.T) {
	r := newErrorRig(t, Config{})
	r.command(group.Command{Op: group.Create, Name: "audit", Group: 8})
	c, audit := r.join(), r.joinAudit()
	r.callWithin(0)
	r.push(batch.Record{})
	r.step(r.failing(8, r.take(audit)[0], "of another group"))
	r.replyError(r.take(c)[1], "of a plain push")
	var dead []string
	for _, b := range r.log {
		entries, _ := b.Entries()
		for _, e := range entries {
			if d, ok := e.(batch.Dead); ok {
				dead = append(dead, d.Error)
			}
		}
	}
	if want := []string{"not_found: of another group", "not_found: of a plain push"}; !slices.Equal(dead, want) || r.info().Dead != 1 {
		t.Errorf("the dead letters are %q", dead)
	}
	if a := r.outcome(0); a.Outcome.State != batch.CallPending {
		t.Errorf("got %+v", a.Outcome)
	}
}

func TestErrorReplyOnAFullDiskIsShortened(t *testing.T) {
	r := newErrorRig(t, Config{})
	c := r.join()
	r.call(batch.Record{})
	r.step(Space{Full: true})
	r.replyError(r.take(c)[0], strings.Repeat("x", batch.MaxErrorMessage))
	r.wantErrorReply(0, strings.Repeat("x", batch.MaxGroupReason))
}

// Q16
func TestErrorReplyCountsOnceAfterAChangeOfLeader(t *testing.T) {
	r := newErrorRig(t, Config{})
	r.call(batch.Record{})
	h := r.take(r.join())[0]
	first, repeat := r.failing(7, h, "first"), r.failing(7, h, "repeat")
	r.open()
	r.step(first)
	r.step(repeat)
	if failed := r.got["reply"].Failed; len(failed) != 1 || failed[0].Code != code.NoLongerOwner || r.info().Dead != 0 {
		t.Errorf("the repeat got %v", failed)
	}
	r.wantErrorReply(0, "first")
}

// Q16
func TestErrorReplyThatIsRolledBackLeavesItsCallPending(t *testing.T) {
	r := newFilterRig(t, Config{})
	r.create(nil)
	c := r.join()
	r.call(batch.Record{})
	h := r.take(c)[0]
	r.c.Step(r.now, r.failing(7, h, "lost"), &r.eff)
	r.fail()
	if a := r.outcome(0); a.Outcome.State != batch.CallPending || r.info().Dead != 0 {
		t.Errorf("got %+v", a.Outcome)
	}
	r.reply(h, "kept")
	r.wantReply(0, "kept")
}
