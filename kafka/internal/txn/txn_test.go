// SPDX-License-Identifier: Apache-2.0

package txn

import (
	"maps"
	"slices"
	"testing"
	"time"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/wire/batch"
)

// These tests cover what the search in kafka/internal/explore does not reach: rollbacks, exhausted epochs
// and limits.

var (
	now       = time.Unix(1_700_000_000, 0)
	anonymous = Identity{-1, -1}
	partition = []Participant{{Topic: "t"}}
)

// finish completes all calls, and returns them with the responses.
func finish(c *Coordinator) (calls []Call, responses []Response) {
	for {
		effects := c.Effects()
		responses = append(append(responses, effects.Early...), effects.Responses...)
		if len(effects.Calls) == 0 {
			return calls, responses
		}
		for _, call := range effects.Calls {
			c.Done(call)
		}
		calls = append(calls, effects.Calls...)
	}
}

func only(t *testing.T, c *Coordinator, want int16) Response {
	t.Helper()
	_, responses := finish(c)
	responses = slices.DeleteFunc(responses, func(r Response) bool { return r.Code == Decided })
	if len(responses) != 1 || responses[0].Code != want {
		t.Fatalf("got the responses %+v, want one with code %d", responses, want)
	}
	return responses[0]
}

func TestExhaustedEpochGetsANewProducer(t *testing.T) {
	last := Identity{5, lastEpoch - 1}
	for name, timesOut := range map[string]bool{"idle": false, "after a timeout": true} {
		c := Load(now, Start{Record: &Record{Identity: last, Timeout: time.Minute}})
		if timesOut {
			c.Add(now, Request{Identity: last}, partition)
			finish(c)
			c.Tick(now.Add(time.Minute))
			if calls, _ := finish(c); len(calls) != 1 || calls[0].Change != (Change{Identity{5, lastEpoch}, 1, batch.SlotAborted}) {
				t.Errorf("the partition is told %+v", calls)
			}
		}
		c.Init(Request{Identity: last}, time.Minute)
		next := only(t, c, errcode.None).Identity
		c.Init(Request{Identity: last}, time.Minute)
		if again := only(t, c, errcode.None).Identity; next.Producer == 5 || next.Epoch != 0 || again != next {
			t.Errorf("%s: got %+v, and %+v for the retry", name, next, again)
		}
	}
}

func TestRepeatedInitLeavesTheNextTransactionAlone(t *testing.T) {
	first := Identity{5, 0}
	c := Load(now, Start{Record: &Record{Identity: first}})
	c.Init(Request{Identity: first}, time.Minute)
	second := only(t, c, errcode.None).Identity
	c.Add(now, Request{Identity: second}, partition)
	finish(c)
	c.Init(Request{Identity: first}, time.Minute)
	only(t, c, errcode.None)
	c.End(Request{Identity: second}, true)
	only(t, c, errcode.None)

	c.Init(Request{Identity: anonymous}, time.Minute)
	only(t, c, errcode.None)
	for _, replaced := range []Identity{first, second} {
		c.Init(Request{Identity: replaced}, time.Minute)
		only(t, c, errcode.ProducerFenced)
	}
}

func TestRollbackAbortsOnlyWhatIsUndecided(t *testing.T) {
	old := Identity{5, 3}
	for state, want := range map[State]batch.SlotState{Ongoing: batch.SlotAborted, Committing: batch.SlotCommitted} {
		stored := &Record{Identity: old, Transaction: Transaction{Identity: old, Number: 9, State: state, Participants: partition}}
		c := Load(now, Start{Record: stored, RolledBack: true})
		if calls, _ := finish(c); len(calls) != 1 || calls[0].Change.State != want || calls[0].Change.Producer != 5 {
			t.Errorf("%s: the partition is told %+v", state, calls)
		}
		c.Add(now, Request{Identity: old}, partition)
		only(t, c, errcode.InvalidProducerIDMapping)
		for number, want := range map[uint64]batch.SlotState{9: want, 10: batch.SlotAborted} {
			c.Outcome(5, number, nil)
			if got := only(t, c, errcode.None).Standing.Outcome; got != want {
				t.Errorf("%s: transaction %d has the outcome %d", state, number, got)
			}
		}
	}
}

func TestExpireAbortsOnlyTheUndecidedTransactionThatItNames(t *testing.T) {
	id := Identity{5, 0}
	for _, c := range []struct {
		state  State
		number uint64
		want   State
	}{{Ongoing, 9, Aborting}, {Ongoing, 8, Ongoing}, {Committing, 9, Committing}} {
		stored := &Record{Identity: id, Transaction: Transaction{Identity: id, Number: 9, State: c.state, Participants: partition}}
		coordinator := Load(now, Start{Record: stored})
		coordinator.Expire(5, c.number)
		if got := coordinator.Record().State(); got != c.want {
			t.Errorf("expiring number %d of a transaction that is %s leaves it %s", c.number, c.state, got)
		}
	}
}

func TestParticipantsAndWaitingRequestsAreBounded(t *testing.T) {
	id := Identity{5, 0}
	c := Load(now, Start{Record: &Record{Identity: id, Timeout: time.Minute}})
	many := make([]Participant, MaxParticipants+1)
	for i := range many {
		many[i].Shard = uint32(i)
	}
	c.Add(now, Request{Identity: id}, many)
	only(t, c, errcode.PolicyViolation)
	if state := c.Record().State(); state != Empty {
		t.Errorf("a refused request has left the id %s", state)
	}
	for range maxWaiting + 1 {
		c.Add(now, Request{Identity: id}, partition)
	}
	if responses := c.Effects().Responses; len(responses) != 1 || responses[0].Code != errcode.ConcurrentTransactions {
		t.Errorf("got the responses %+v", responses)
	}
}

func TestHandoverIgnoresTheMembersOwnOffsetsAndOtherPartitions(t *testing.T) {
	g := LoadGroupSlots[int, int](now, nil)
	open := Change{Producer: 5, Number: 1}
	g.Change(now, "id", open)
	g.Add(5, "a", map[int]int{0: 10, 1: 11})
	is := func(want int) func(int, int) bool { return func(p, _ int) bool { return p == want } }
	if own, elsewhere, needed := g.Handover("a", is(0)), g.Handover("b", is(2)), g.Handover("b", is(0)); len(own)+len(elsewhere) > 0 || len(needed) != 1 {
		t.Errorf("the handovers are %v, %v and %v", own, elsewhere, needed)
	}
	g.Supersede(map[int]int{1: 20})
	open.State = batch.SlotCommitted
	if committed := g.Change(now, "id", open); len(committed) != 1 || committed[0] != 10 {
		t.Errorf("the transaction commits %v after a later commit in partition 1", committed)
	}
}

func TestOffsetThatWasSentLaterWinsInAnyOrderOfOutcomes(t *testing.T) {
	const commit, abort = batch.SlotCommitted, batch.SlotAborted
	type end struct {
		producer int64
		state    batch.SlotState
	}
	for name, c := range map[string]struct {
		ends []end
		want map[int]int
	}{
		"in order":         {[]end{{1, commit}, {2, commit}}, map[int]int{0: 20, 1: 31, 2: 12}},
		"overtaken":        {[]end{{2, commit}, {1, commit}}, map[int]int{0: 20, 1: 31, 2: 12}},
		"the later aborts": {[]end{{2, abort}, {1, commit}}, map[int]int{0: 10, 1: 31, 2: 12}},
	} {
		g := LoadGroupSlots[int, int](now, nil)
		for _, producer := range []int64{1, 2} {
			g.Change(now, "id", Change{Producer: producer, Number: 1})
		}
		g.Add(1, "a", map[int]int{0: 10, 1: 11, 2: 12})
		g.Add(2, "a", map[int]int{0: 20, 1: 21})
		g.Add(1, "a", map[int]int{1: 31})
		got, stored := map[int]int{}, map[int64]GroupSlot[int, int]{}
		for _, e := range c.ends {
			for _, s := range g.Unsaved() {
				stored[s.Producer] = s
			}
			g = LoadGroupSlots(now, slices.Collect(maps.Values(stored))) // the coordinator fails over
			if _, pending := g.Pending(1)[0]; e.producer == 1 && !pending {
				t.Errorf("%s: a new owner of partition 0 would not wait for the first transaction", name)
			}
			maps.Copy(got, g.Change(now, "id", Change{Identity{Producer: e.producer}, 1, e.state}))
		}
		if !maps.Equal(got, c.want) {
			t.Errorf("%s: the group has the offsets %v, want %v", name, got, c.want)
		}
	}
}

func TestEndOffsetWaitsOnlyForWhatItsRuleIncludes(t *testing.T) {
	for standing, want := range map[Standing][2]bool{
		{State: Ongoing}:             {false, true},
		{State: Committing}:          {true, true},
		{State: Aborting}:            {},
		{Outcome: batch.SlotAborted}: {},
	} {
		if got := [2]bool{ForCommits.Includes(standing), ForAll.Includes(standing)}; got != want {
			t.Errorf("%+v: the rules wait %v, want %v", standing, got, want)
		}
	}
}

// aiokafka sends no abort after a group has refused it. kafkajs may continue instead.
func TestRefusedTransactionIsAbortedOnlyIfItsClientForgetsIt(t *testing.T) {
	for forgot, want := range map[bool]State{true: Aborted, false: Ongoing} {
		id := Identity{5, 3}
		c := Load(now, Start{Record: &Record{Identity: id}})
		c.Add(now, Request{Identity: id}, []Participant{{Group: "g"}})
		c.Refused(c.Effects().Calls[0])
		only(t, c, errcode.GroupAuthorizationFailed)
		c.Add(now, Request{Identity: id, Forgot: forgot}, partition)
		finish(c)
		if got := c.Record().Transaction.State; got != want {
			t.Errorf("forgot=%t: the transaction is %s, want %s", forgot, got, want)
		}
	}
}
