// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"strings"
	"testing"
	"time"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// answerCalls makes n calls, and gives each a reply of 1,000 bytes.
func (r *groupRig) answerCalls(n int) {
	r.t.Helper()
	c := r.join()
	r.call(make([]batch.Record, n)...)
	for _, h := range r.take(c) {
		r.reply(h, strings.Repeat("r", 1000))
	}
}

func (r *groupRig) trimAll() {
	r.t.Helper()
	delete(r.got, "trim")
	r.step(r.trim(r.c.log.nextOffset))
	if a, ok := r.got["trim"]; !ok || a.Err != nil {
		r.t.Fatalf("the trim got %+v", a)
	}
}

func TestPurgedRepliesAreFree(t *testing.T) {
	for name, before := range map[string]func(*groupRig){
		"at once":          func(*groupRig) {},
		"after compaction": (*groupRig).compact, // which has already deleted the messages
	} {
		t.Run(name, func(t *testing.T) {
			r := newFilterRig(t, Config{KeepUnsettled: true, SegmentBytes: 4 << 10})
			r.create(nil)
			r.answerCalls(40)
			before(r)
			r.trimAll()
			for range 2 {
				if n := r.c.queue.groups.ReplyBytes(); n != 0 {
					t.Errorf("%d bytes of replies still count", n)
				}
				r.wantNoOutcome(39)
				r.open()
			}
			r.pass(time.Second)
			r.compact()
			if n := len(r.segments()); n > 1 {
				t.Errorf("%d segments remain", n)
			}
		})
	}
}

func TestRepliesThatALimitHasDeletedAreFree(t *testing.T) {
	r := newFilterRig(t, Config{SegmentBytes: 4 << 10, MaxBytes: 8 << 10})
	r.create(nil)
	r.answerCalls(40)
	r.step(Tick{Segments: r.segments()})
	for range 2 {
		if n := r.c.queue.groups.ReplyBytes(); n == 0 || n > 20<<10 {
			t.Errorf("%d bytes of replies count", n)
		}
		r.wantNoOutcome(0)
		r.wantReply(39, strings.Repeat("r", 1000))
		r.open()
	}
}

func TestPurgeEndsTheRefusalOfCallsAtTheLimitOnOutcomes(t *testing.T) {
	for _, restart := range []bool{false, true} {
		r := newFilterRig(t, Config{KeepUnsettled: true, GroupMemory: group.NewBudget(1 << 20)})
		r.create(nil)
		c := r.join()
		var refused *code.Error
		for i := 0; refused == nil && i < 100; i++ {
			refused = r.tryCall("", make([]batch.Record, 100)...)
			r.ackAll(r.take(c))
		}
		if refused == nil || refused.Code != code.TooMany {
			t.Fatalf("got %v, want the limit", refused)
		}
		r.trimAll()
		if restart {
			r.c.Close()
			r.open()
		}
		r.call(make([]batch.Record, 100)...)
	}
}

// Q17
func TestTrimKeepsTheOutcomesOfLaterMessages(t *testing.T) {
	r := newFilterRig(t, Config{KeepUnsettled: true})
	r.create(nil)
	r.answerCalls(2)
	r.step(r.trim(1))
	for range 2 {
		r.wantNoOutcome(0)
		r.wantReply(1, strings.Repeat("r", 1000))
		r.open()
	}
}

// Q17
func TestTrimThatIsRolledBackKeepsTheOutcomes(t *testing.T) {
	r := newFilterRig(t, Config{KeepUnsettled: true})
	r.create(nil)
	r.answerCalls(1)
	r.c.Step(r.now, r.trim(1), &r.eff)
	r.fail()
	if a := r.got["trim"]; a.Err == nil {
		t.Errorf("the trim got %+v", a)
	}
	r.wantReply(0, strings.Repeat("r", 1000))
}
