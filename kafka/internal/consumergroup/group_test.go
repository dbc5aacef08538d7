// SPDX-License-Identifier: Apache-2.0

package consumergroup

import (
	"strings"
	"testing"
	"time"

	"margay.dev/kafka/internal/assignor"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
)

// pair returns a world in which two clients each consume one partition of topic t.
func pair(t *testing.T, setUp func(first, second *client)) (w *world, first, second *client) {
	w = newWorld(t)
	w.create("t", 2)
	first, second = w.add("t"), w.add("t")
	setUp(first, second)
	w.settle()
	w.expect(first, "[{t 0}]")
	w.expect(second, "[{t 1}]")
	return w, first, second
}

func TestMemberCommitsUntilItReleasesOrTimesOut(t *testing.T) {
	w := newWorld(t)
	w.create("t", 2)
	slow := w.add("t")
	slow.rebalance = 10 * time.Second
	w.settle()
	before := slow.identity()
	second := w.add("t")
	w.beat(second)
	w.beat(slow)
	w.code("commit during the revocation", w.mayCommit(before), errcode.None)
	slow.release()
	w.beat(slow)
	w.code("commit from before the release", w.mayCommit(before), errcode.StaleMemberEpoch)
	w.code("commit from outside", w.mayCommit(group.Identity{Generation: -1}), errcode.UnknownMemberID)

	before = slow.identity()
	w.stop(second, LeaveEpoch)
	w.beat(slow)
	w.code("commit from before a gain", w.mayCommit(before), errcode.None)

	third := w.add("t")
	w.beat(third)
	w.beat(slow)
	w.sleep(9 * time.Second)
	w.code("heartbeat before the timeout", w.beat(slow), errcode.None)
	w.sleep(time.Second)
	w.code("heartbeat after the timeout", w.beat(slow), errcode.UnknownMemberID)
	w.beat(third)
	w.expect(third, "[{t 0} {t 1}]")
}

func TestStaticMemberKeepsItsPartitionsAcrossARestart(t *testing.T) {
	w, static, other := pair(t, func(first, _ *client) { first.instance = "i" })
	successor := w.add("t")
	successor.instance = "i"
	w.code("join while it runs", w.beat(successor), errcode.UnreleasedInstanceID)

	w.stop(static, AwayEpoch)
	w.code("commit after it has stopped", w.mayCommit(static.identity()), errcode.UnknownMemberID)
	w.failOver()
	before := other.epoch
	w.beat(other)
	w.code("join after it has stopped", w.beat(successor), errcode.None)
	w.expect(successor, "[{t 0}]")
	w.beat(other)
	if other.epoch != before || w.State() != group.Stable {
		t.Errorf("the restart has disturbed the group: %+v", w.Describe())
	}
	static.complete = true
	w.code("heartbeat of the predecessor", w.beat(static), errcode.FencedInstanceID)

	w.stop(successor, AwayEpoch)
	w.sleep(session - time.Second)
	w.beat(other)
	w.expect(other, "[{t 1}]")
	w.sleep(time.Second)
	w.beat(other)
	w.expect(other, "[{t 0} {t 1}]")
}

func TestReplacedTopicFencesOnlyItsConsumers(t *testing.T) {
	w, first, second := pair(t, func(_, _ *client) {})
	w.create("u", 1)
	bystander := w.add("u")
	w.settle()
	w.create("t", 2)
	w.failOver()
	w.code("commit", w.mayCommit(first.identity()), errcode.UnknownMemberID)
	w.code("commit of the bystander", w.mayCommit(bystander.identity()), errcode.None)
	before := first.identity()
	w.code("heartbeat", w.beat(first), errcode.FencedMemberEpoch)
	w.code("join", w.beat(first), errcode.None)
	w.expect(first, "[{t 0}]")
	w.code("commit from before the join", w.mayCommit(before), errcode.UnknownMemberID)
	w.code("commit of the other", w.mayCommit(second.identity()), errcode.UnknownMemberID)
}

func TestRegexMatchesWholeNamesThatTheMemberMayRead(t *testing.T) {
	w := newWorld(t)
	first, second, limited := w.add(), w.add(), w.add()
	first.regex, second.regex, limited.regex, limited.hidden = "a|secret", "a|secret", "a|secret", "secret"
	w.settle()
	w.create("ab", 1)
	w.create("secret", 2)
	w.beat(first)
	w.expect(first, "[{secret 0}]") // and not its peer's share
	w.settle()
	w.expect(second, "[{secret 1}]")
	w.expect(limited, "[]")
}

func TestNamedTopicsAreAssignedBeforeMatchedOnes(t *testing.T) {
	w := newWorld(t)
	w.create("a", 1)
	w.create("named", 1)
	c := w.add("named")
	c.regex = ".*"
	w.beat(c)
	w.expect(c, "[{named 0}]")
	w.beat(c)
	w.expect(c, "[{a 0} {named 0}]")
}

func TestMostMembersChooseTheAssignor(t *testing.T) {
	w, _, second := pair(t, func(first, _ *client) { first.assignor = assignor.Range })
	if got := w.Describe().Assignor; got != assignor.Range {
		t.Errorf("one vote selects %s", got)
	}
	second.assignor, second.complete = assignor.Uniform, true
	w.beat(second)
	if got := w.Describe().Assignor; got != assignor.Uniform {
		t.Errorf("a tie selects %s", got)
	}
}

func TestLimitsRefuseOnlyGrowth(t *testing.T) {
	w, first, second := pair(t, func(_, _ *client) {})
	third := w.add("t")
	w.Limits.Members = 2
	w.code("third member", w.beat(third), errcode.GroupMaxSizeReached)
	w.Limits = group.Limits{Members: 3, Bytes: 1}
	w.code("third member's bytes", w.beat(third), errcode.GroupMaxSizeReached)
	w.code("heartbeat", w.beat(first), errcode.None)
	w.create("t2", 1)
	second.names, second.complete = []string{"t", "t2"}, true
	w.code("larger subscription", w.beat(second), errcode.GroupMaxSizeReached)

	w.Limits.Bytes = 4000
	w.create("huge", 1000)
	third.names = []string{"huge"}
	w.code("large assignment", w.beat(third), errcode.GroupMaxSizeReached)
	if members, bytes := w.Size(); members != 2 || bytes < len(w.stored)-200 {
		t.Errorf("%d members count as %d bytes, and take %d", members, bytes, len(w.stored))
	}
	w.Limits.Bytes = 1 << 20
	w.settle()
	w.expectAllConsumed()
}

func TestInvalidHeartbeatsAreRefused(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Heartbeat)
		want   int16
	}{
		"no id":            {func(h *Heartbeat) { h.ID = "" }, errcode.InvalidRequest},
		"long instance id": {func(h *Heartbeat) { h.InstanceID = strings.Repeat("x", 256) }, errcode.InvalidRequest},
		"epoch":            {func(h *Heartbeat) { h.Epoch = -3 }, errcode.InvalidRequest},
		"no subscription":  {func(h *Heartbeat) { h.Names, h.Regex = nil, nil }, errcode.InvalidRequest},
		"no timeout":       {func(h *Heartbeat) { h.RebalanceTimeout = -1 }, errcode.InvalidRequest},
		"owned partitions": {func(h *Heartbeat) { h.Owned = make([]TopicPartitions, 1) }, errcode.InvalidRequest},
		"assignor":         {func(h *Heartbeat) { h.Assignor = "roundrobin" }, errcode.UnsupportedAssignor},
		"unbalanced regex": {func(h *Heartbeat) { h.Regex = new("a)(b") }, errcode.InvalidRegularExpression},
		"open quotation":   {func(h *Heartbeat) { h.Regex = new(`\Qa`) }, errcode.InvalidRegularExpression},
		"expanding regex":  {func(h *Heartbeat) { h.Regex = new(strings.Repeat("[ab]{1000}", 20)) }, errcode.InvalidRegularExpression},
		"unknown member":   {func(h *Heartbeat) { h.Epoch = 1 }, errcode.UnknownMemberID},
	} {
		w := newWorld(t)
		h := w.request(w.add("t"))
		c.change(&h)
		code, _ := w.serve(h).Err.Fields()
		if code != c.want || w.Len() > 0 {
			t.Errorf("%s: got code %d and %d members, want code %d", name, code, w.Len(), c.want)
		}
	}
}
