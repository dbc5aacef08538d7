// SPDX-License-Identifier: Apache-2.0

package queue_test

import (
	"testing"
	"time"

	"margay.dev/cluster/internal/history"
	"margay.dev/cluster/internal/history/queue"
)

// The stories of calls have one push, of message 0.

func (s *story) calls() { s.callsWith(queue.Push{}) }

func (s *story) callsWith(p queue.Push) {
	p.Call = queue.Call{Group: "g", Keep: time.Minute}
	s.push(0, p)
}

func (s *story) passes(d time.Duration) { s.now += d.Microseconds() }

func (s *story) replies(id queue.ClaimID, reply string) {
	s.confirmed(queue.Settlement{Claim: id, Op: queue.Ack, Reply: reply}, queue.SettleAnswer{})
}

func (s *story) mayReply(id queue.ClaimID, reply string) {
	s.Settle(queue.Settlement{Claim: id, Op: queue.Ack, Reply: reply, NotBefore: s.tick()})
}

func (s *story) learns(state queue.CallState) {
	s.Awaited(s.Await(queue.Await{}), queue.AwaitAnswer{State: state, NotAfter: s.tick()})
}

func (s *story) reads(reply string) {
	s.Awaited(s.Await(queue.Await{}), queue.AwaitAnswer{State: queue.CallReplied, Reply: reply, NotAfter: s.tick()})
}

// runsTwice delivers the call under two leaders. Neither confirms the first delivery's reply, "one".
func (s *story) runsTwice() (again queue.ClaimID) {
	s.calls()
	s.mayReply(s.gets("a", 0, 1, 1), "one")
	s.LeaderEnds(0)
	s.gen = 2
	return s.gets("b", 0, 1, 1)
}

func TestCallHasOneOutcome(t *testing.T) {
	each(t, map[string]told{
		"replied": {func(s *story) {
			s.calls()
			s.learns(queue.CallPending)
			s.replies(s.gets("a", 0, 1, 1), "one")
			s.reads("one")
			s.learns(queue.CallUnknown)
			s.reads("one")
		}, nil},
		"either unconfirmed reply": {func(s *story) {
			s.mayReply(s.runsTwice(), "two")
			s.reads("one")
		}, nil},
		"both replies": {func(s *story) {
			s.mayReply(s.runsTwice(), "two")
			s.reads("one")
			s.reads("two")
		}, broken(queue.TwoOutcomes)},
		"not the confirmed reply": {func(s *story) {
			s.replies(s.runsTwice(), "two")
			s.reads("one")
		}, broken(queue.WrongOutcome)},
		"pending after its reply was read": {func(s *story) {
			s.calls()
			s.mayReply(s.gets("a", 0, 1, 1), "one")
			s.reads("one")
			s.learns(queue.CallPending)
		}, broken(queue.TwoOutcomes)},
		"a reply before it was sent": {func(s *story) {
			s.calls()
			s.reads("one")
			s.replies(s.gets("a", 0, 1, 1), "one")
		}, broken(queue.WrongOutcome)},
		"a refused reply": {func(s *story) {
			s.calls()
			s.confirmed(queue.Settlement{Claim: s.gets("a", 0, 1, 1), Op: queue.Ack, Reply: "one"}, queue.SettleAnswer{Outcome: history.Refused})
			s.reads("one")
		}, broken(queue.WrongOutcome)},
		"the reply of another group": {func(s *story) {
			s.Group("h", queue.Group{})
			s.calls()
			s.replies(s.HandOut(queue.Claim{Group: "h", Attempt: 1, Body: body(0)}), "one")
			s.reads("one")
		}, broken(queue.WrongOutcome)},
		"acked although it has a reply": {func(s *story) {
			s.calls()
			s.replies(s.gets("a", 0, 1, 1), "one")
			s.learns(queue.CallAcked)
		}, broken(queue.WrongOutcome)},
		"rejected before a redrive": {func(s *story) {
			s.calls()
			s.settles(s.gets("a", 0, 1, 1), queue.Reject)
			s.orders(queue.Redrive, 0)
			s.replies(s.gets("a", 0, 2, 1), "two")
			s.learns(queue.CallRejected)
		}, nil},
		"perhaps rejected before a redrive": {func(s *story) {
			s.calls()
			s.unconfirmed(s.gets("a", 0, 1, 1), queue.Reject)
			s.orders(queue.Redrive, 0)
			s.replies(s.gets("a", 0, 2, 1), "two")
			s.learns(queue.CallRejected)
		}, nil},
		"the reply after a redrive": {func(s *story) {
			s.calls()
			s.settles(s.gets("a", 0, 1, 1), queue.Reject)
			s.orders(queue.Redrive, 0)
			s.replies(s.gets("a", 0, 2, 1), "two")
			s.reads("two")
		}, broken(queue.WrongOutcome)},
		"rejected for lack of space": {func(s *story) {
			s.Group("g", queue.Group{AckWait: time.Hour, Exact: true, WritesFail: true})
			s.calls()
			s.confirmed(queue.Settlement{Claim: s.gets("a", 0, 1, 1), Op: queue.Ack, Reply: "one"}, queue.SettleAnswer{Outcome: history.Refused})
			s.ends(nil, queue.DeadLetter{Message: msg(0), Attempts: 1, Reason: queue.Rejected})
			s.learns(queue.CallRejected)
		}, nil},
		"failed with attempts left": {func(s *story) {
			s.calls()
			s.settles(s.gets("a", 0, 1, 1), queue.Nack)
			s.learns(queue.CallFailed)
		}, broken(queue.WrongOutcome)},
		"expired": {func(s *story) {
			s.callsWith(queue.Push{TTL: time.Second})
			s.learns(queue.CallExpired)
		}, nil},
		"expired early": {func(s *story) {
			s.callsWith(queue.Push{TTL: time.Hour})
			s.learns(queue.CallExpired)
		}, broken(queue.WrongOutcome)},
		"expired after its reply": {func(s *story) {
			s.callsWith(queue.Push{TTL: 10 * time.Second})
			s.replies(s.gets("a", 0, 1, 1), "one")
			s.passes(10 * time.Second)
			s.learns(queue.CallExpired)
		}, broken(queue.WrongOutcome)},
		"cancelled": {func(s *story) {
			s.calls()
			s.orders(queue.Cancel, 0)
			s.learns(queue.CallCancelled)
		}, nil},
		"cancelled by an earlier restart": {func(s *story) {
			s.orders(queue.Restart)
			s.calls()
			s.learns(queue.CallCancelled)
		}, broken(queue.WrongOutcome)},
		"lost without a limit": {func(s *story) {
			s.calls()
			s.learns(queue.CallLost)
		}, broken(queue.WrongOutcome)},
		"no call": {func(s *story) {
			s.pushes(0)
			s.learns(queue.CallNotFound)
			s.learns(queue.CallPending)
		}, broken(queue.WrongOutcome)},
		"a call that its group does not select": {func(s *story) {
			s.Group("g", queue.Group{Selects: func(string) bool { return false }})
			s.calls()
		}, broken(queue.Misrouted)},
		"an outcome without a push": {func(s *story) { s.learns(queue.CallPending) }, broken(queue.Unusable)},
	})
}

func TestOutcomeIsKept(t *testing.T) {
	missing := func(loses bool, after time.Duration) func(*story) {
		return func(s *story) {
			s.Group("g", queue.Group{AckWait: time.Hour, Exact: true, Loses: loses})
			s.calls()
			s.passes(time.Minute) // the time to keep an outcome begins with the reply
			s.replies(s.gets("a", 0, 1, 1), "one")
			s.reads("one")
			s.passes(after)
			s.learns(queue.CallNotFound)
		}
	}
	each(t, map[string]told{
		"forgotten in time":  {missing(false, time.Minute), nil},
		"forgotten early":    {missing(false, 30*time.Second), broken(queue.OutcomeLost)},
		"deleted by a limit": {missing(true, 0), nil},
		"a pending call is forgotten": {func(s *story) {
			s.calls()
			s.passes(time.Hour)
			s.learns(queue.CallNotFound)
		}, broken(queue.OutcomeLost)},
	})
}

func TestCallEndsWithItsMessage(t *testing.T) {
	each(t, map[string]told{
		"pending after a rejection": {func(s *story) {
			s.calls()
			s.settles(s.gets("a", 0, 1, 1), queue.Reject)
			s.learns(queue.CallPending)
		}, broken(queue.Unanswered)},
		"pending during a rejection": {func(s *story) {
			s.calls()
			id := s.Await(queue.Await{})
			s.settles(s.gets("a", 0, 1, 1), queue.Reject)
			s.Awaited(id, queue.AwaitAnswer{State: queue.CallPending})
		}, nil},
		"pending after its last attempt": {func(s *story) {
			s.Group("g", queue.Group{AckWait: time.Hour, MaxAttempts: 1, Exact: true})
			s.calls()
			s.settles(s.gets("a", 0, 1, 1), queue.Nack)
			s.learns(queue.CallPending)
			s.learns(queue.CallFailed)
		}, broken(queue.Unanswered)},
		"pending after a cancellation": {func(s *story) {
			s.calls()
			s.orders(queue.Cancel, 0)
			s.learns(queue.CallPending)
		}, broken(queue.Unanswered)},
		"pending after an expiry": {func(s *story) {
			s.callsWith(queue.Push{TTL: time.Second})
			s.ends(nil)
			s.learns(queue.CallPending)
		}, broken(queue.Unanswered)},
		"pending before an expiry": {func(s *story) {
			s.callsWith(queue.Push{TTL: time.Second})
			s.learns(queue.CallPending)
			s.ends(nil)
		}, nil},
		"pending and unsettled": {func(s *story) {
			s.calls()
			s.ends([]uint64{0})
			s.learns(queue.CallPending)
		}, nil},
	})
}

func TestOnlyTheOwnerReadsAnOutcome(t *testing.T) {
	strangerLearns := func(state queue.CallState) func(*story) {
		return func(s *story) {
			s.calls()
			s.Awaited(s.Await(queue.Await{Stranger: true}), queue.AwaitAnswer{State: state, NotAfter: s.tick()})
		}
	}
	each(t, map[string]told{
		"not found": {strangerLearns(queue.CallNotFound), nil},
		"pending":   {strangerLearns(queue.CallPending), broken(queue.Disclosed)},
	})
}
