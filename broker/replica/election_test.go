// SPDX-License-Identifier: Apache-2.0

package replica_test

import (
	"errors"
	"testing"
	"time"

	"margay.dev/broker/replica"
	"margay.dev/internal/brokerapi"
)

func TestVoterGrantsOneCandidatePerGeneration(t *testing.T) {
	a := elected("d", 1, 0, "abcd")
	e := newElector(t, a)
	e.want(e.grants("b", 2, at(0, 0), a), "a vote for the first candidate")
	e.want(!e.grants("c", 2, at(0, 0), a), "no vote for the second")
	e.reopen(false)
	e.now += time.Minute
	e.want(!e.grants("c", 2, at(0, 0), a), "no vote for the second after a restart")
	e.want(e.grants("c", 3, at(0, 0), a), "a vote in the next generation")
}

func TestVoterRefusesAnOlderAssignment(t *testing.T) {
	e := newElector(t, elected("c", 2, 5, "abc"))
	e.want(!e.grants("b", 3, at(0, 0), elected("c", 2, 4, "abcd")), "no vote for an earlier version")
	e.want(!e.grants("b", 4, at(0, 0), elected("c", 1, 9, "abcd")), "no vote for an earlier generation")
	e.want(e.find("b", replica.Ballot).Election.Assignment.Replication.Version == 5, "a ballot that carries the assignment")
	e.want(e.grants("b", 5, at(0, 0), elected("c", 3, 4, "abcd")), "a vote for a later generation with an earlier version")
}

func TestVoterRefusesAShorterLog(t *testing.T) {
	a := elected("c", 2, 0, "abc")
	e := newElector(t, a, 1, 2)
	e.want(!e.grants("b", 3, at(1, 9), a) && !e.grants("b", 4, at(2, 1), a), "no vote for a candidate whose log is behind")
	e.want(e.grants("b", 5, at(2, 2), a) && e.flushed == 2 && e.promised == 5, "a flushed and promised vote")
}

func TestVoterWaitsForItsLease(t *testing.T) {
	a := elected("c", 1, 0, "abc")
	for _, restart := range []bool{false, true} {
		e := newElector(t, a)
		e.from("c", replica.Message{Kind: replica.Probe, Generation: 1})
		if e.lastPing = e.now; restart {
			e.reopen(false)
		}
		e.from("c", replica.Message{Kind: replica.Resign, Generation: 1})
		e.grants("b", 2, at(0, 0), a)
		e.wait(replica.LeaseDuration - 1)
		e.want(!e.granted("b"), "no vote during the lease")
		e.wait(1)
		e.want(e.granted("b"), "a vote after it")
	}
}

func TestPollIsDeclinedWhileTheLeaderLives(t *testing.T) {
	a := elected("c", 1, 0, "abc")
	e := newElector(t, a)
	e.revive("c")
	e.want(!e.grants("b", 0, at(0, 0), a), "a declined poll")
	e.from("c", replica.Message{Kind: replica.Resign, Generation: 1})
	e.want(e.grants("b", 0, at(0, 0), a) && e.Generation() == 1, "a granted poll that changes no promise")
}

func TestMemberAsksALeaderThatDoesNotProbe(t *testing.T) {
	e := newElector(t, elected("c", 1, 0, "abc"))
	e.revive("c")
	e.wait(0)
	e.wait(2 * time.Second)
	e.want(e.find("c", replica.Poll) != nil && e.find("b", replica.Poll) == nil, "a poll of the leader only")
	e.from("c", *e.find("c", replica.Poll).Absence(brokerapi.Assignment{}))
	e.wait(0)
	e.want(e.find("b", replica.Poll) != nil, "a poll of all members")
}

func TestAssignmentIsStoredBeforeItIsConfirmed(t *testing.T) {
	e := newElector(t, elected("b", 1, 0, "abc"))
	announce := func() {
		e.from("c", replica.Message{Kind: replica.Announce, Generation: 2, Round: 1, Election: &replica.Election{Assignment: elected("c", 2, 0, "abc")}})
		e.from("c", replica.Message{Kind: replica.Probe, Generation: 2, Round: 1})
	}
	e.storeErr = errors.New("disk full")
	announce()
	e.want(e.find("c", replica.Stored) == nil && e.last("c").Kind == replica.Refuse, "a refusal")
	e.storeErr = nil
	announce()
	e.want(e.find("c", replica.Stored) != nil && e.last("c").Kind == replica.Report, "a confirmation and a report")
	e.reopen(false)
	e.Assign(e, elected("b", 1, 0, "abc"))
	e.want(e.Generation() == 2 && e.Assignment().Leader == "c", "the stored assignment after a restart")
}

func TestCopyThatMayHaveForgottenDoesNotVote(t *testing.T) {
	a := elected("c", 1, 0, "abc")
	for name, harm := range map[string]func(*node){
		"another disk": func(e *node) { e.disk, e.record = "new", replica.Record{}; e.reopen(false) },
		"damaged":      func(e *node) { e.Lose(e, "damaged"); e.reopen(false) },
		"memory":       func(e *node) { e.reopen(true) },
		"memory before the switch": func(e *node) {
			e.Core = replica.New(replica.Config{Node: "a", StartID: "now", Started: e.now, Disk: e.disk, Empty: true, Unregistered: true})
		},
	} {
		t.Run(name, func(t *testing.T) {
			e := newElector(t, a)
			harm(e)
			e.now += time.Minute
			e.Assign(e, a)
			e.want(!e.grants("b", 2, at(0, 0), a) && len(e.heartbeat().Losses) == 1, "a reported loss and no vote")
			e.want(e.heartbeat().Losses[0].Copy == a.Replication.Copy("a"), "a report that names the copy")

			rebuilt := elected("c", 3, 4, "abc")
			rebuilt.Replication.Copies[0] = brokerapi.Copy{Node: "a", Disk: e.disk, Generation: 3, Version: 2}
			e.want(e.grants("b", 4, at(0, 0), rebuilt), "a vote as a new copy")
		})
	}
}

func TestElectionWithARestartedVoterProvesNothing(t *testing.T) {
	for _, restarted := range []bool{false, true} {
		e := newElector(t, elected("a", 3, 0, "abc"))
		e.adopt("b")
		e.Fail(e, "settings changed")
		e.wait(0)
		e.support("b", 0, at(3, 1), replica.Election{Restarted: restarted})
		want := uint64(3)
		if e.want(e.Generation() > 10 == restarted, "a skip over generations that the voter may have forgotten"); restarted {
			want = e.Generation()
		}
		e.support("b", e.Generation(), at(3, 1), replica.Election{Restarted: restarted})
		e.wait(time.Second)
		e.want(e.Leading() && e.record.Assignment.Replication.CompleteSince == want, "a leader with the expected CompleteSince")
	}
}

func TestRestartedCandidateWaitsForLiveMembers(t *testing.T) {
	a := elected("c", 1, 0, "abc")
	a.Replication.LeaderStart = "earlier"
	e := newElector(t, a, 1)
	e.revive("b", "c")
	e.wait(0)
	e.support("b", 0, at(0, 0), replica.Election{})
	e.wait(time.Second)
	e.want(e.find("b", replica.Vote) == nil, "no campaign without c's ballot")
	e.support("c", 0, at(1, 2), replica.Election{Unfit: true})
	e.support("b", 0, at(0, 0), replica.Election{})
	e.want(e.find("b", replica.Vote) == nil, "no campaign against a longer log, even on an unfit broker")
}

func TestProposalAppliesToOneAssignment(t *testing.T) {
	for _, p := range []brokerapi.Proposal{{Generation: 1, Version: 3}, {Generation: 2, Version: 2}} {
		a := elected("a", 2, 3, "abc")
		p.Members, a.Replication.Proposal = []string{"a", "b"}, &p
		e := newElector(t, a)
		e.adopt("b")
		e.want(e.members() == "abc", "no change")
	}
}

func TestProposalChangesOneMember(t *testing.T) {
	e := newElector(t, elected("a", 1, 0, "abc"))
	e.adopt("b")
	for _, members := range []string{"a", "bc", "abcd"} {
		e.propose(members, "")
		e.want(e.members() == "abc", "no change to "+members)
	}
	e.propose("ab", "")
	e.want(e.members() == "ab" && e.record.Assignment.Replication.Changing, "a stored change")
}

func TestMembersChangeOnlyAfterAdoption(t *testing.T) {
	e := newElector(t, elected("a", 2, 0, "abcd"), 1)
	e.propose("abc", "")
	e.want(e.members() == "abcd", "no change of a set that only an earlier leader adopted")
	e.adopt("b")
	e.confirm("c", 2)
	e.want(e.Established() && e.members() == "abcd", "no change before a majority has stored the assignment")
	e.log = append(e.log, 2)
	e.Flush()
	e.stored("c", 2)
	e.want(e.members() == "abc", "the first change")

	e.propose("ab", "")
	e.stored("b", 2)
	e.want(e.members() == "abc", "no second change before a majority has flushed the log")
	e.confirm("c", 3)
	e.want(e.members() == "abc", "no second change while that majority has only the earlier assignment")
	e.confirm("b", 3)
	e.want(e.members() == "ab", "the second change")
}

func TestFollowerThatVotedAdoptsNothing(t *testing.T) {
	e := newElector(t, elected("a", 1, 0, "abc"))
	e.confirm("b", 1)
	e.propose("ab", "")
	e.stored("b", 2)
	e.want(e.members() == "abc" && !e.Leading(), "no change and no leader")
}

func TestLeaderReturnsToItselfWithoutAdoption(t *testing.T) {
	e := newElector(t, elected("a", 1, 0, "a"))
	e.wait(0)
	e.propose("a", "b")
	e.propose("ab", "")
	e.want(e.members() == "ab", "an added member")
	e.propose("a", "")
	e.want(e.members() == "a", "the removal of a member that never responded")

	// Here b and c may elect a leader, because they have not stored the set of two.
	e = newElector(t, elected("a", 1, 0, "abc"))
	e.adopt("b")
	e.propose("ab", "")
	e.propose("a", "")
	e.want(e.members() == "ab", "no shortcut")
}

func TestLeaderStopsIfItCannotStoreAChange(t *testing.T) {
	e := newElector(t, elected("a", 1, 0, "abc"))
	e.adopt("b")
	e.storeErr = errors.New("disk full")
	e.propose("ab", "")
	e.want(!e.Leading() && len(e.Assignment().Replication.Members) == 3, "a resignation")
}

func TestRetiredCopyIsDeletedByACurrentDecision(t *testing.T) {
	retired := func(version uint64, changing bool) brokerapi.Assignment {
		a := elected("b", 1, version, "bc")
		a.Replication.Retired, a.Replication.Changing = []string{"a"}, changing
		return a
	}
	record := newElector(t, elected("b", 1, 4, "abc")).record
	if _, ok := record.Retire("a", retired(5, true)); ok {
		t.Error("the copy may be deleted before its removal is adopted")
	}
	if _, ok := record.Retire("a", retired(2, false)); ok {
		t.Error("the copy may be deleted by a decision from before it joined again")
	}
	if next, ok := record.Retire("a", retired(6, false)); !ok || next.Lost == "" || next.Assignment.Replication.Version != 6 {
		t.Errorf("Retire = %+v, %t; want a lost copy and the catalog's assignment", next, ok)
	}
}

func TestSingleCopyElectsItselfUnlessItHasMoved(t *testing.T) {
	single := elected("a", 3, 2, "a").Collapse()
	record, ok := replica.Record{}.ElectSelf("a", "a", single, 5)
	if again, _ := record.ElectSelf("a", "a", single, 0); !ok || record.Assignment.Generation != 6 || again.Assignment.Generation != 7 {
		t.Errorf("generations %d and %d; want 6 and 7", record.Assignment.Generation, again.Assignment.Generation)
	}
	if _, ok := (replica.Record{}).ElectSelf("a", "new", single, 0); ok {
		t.Error("a wiped broker elected itself")
	}
	if _, ok := (replica.Record{Assignment: elected("b", 4, 9, "b")}).ElectSelf("a", "a", single, 0); ok {
		t.Error("a broker elected itself from a catalog that predates the move")
	}
}

// With weak acks, a leader that resigns may hold the only copy of acknowledged records.
func TestCandidateWaitsForALeaderThatResigned(t *testing.T) {
	e := newElector(t, elected("c", 1, 0, "abc"))
	e.revive("b", "c")
	e.from("c", replica.Message{Kind: replica.Probe, Generation: 1})
	e.from("c", appendOf(1, 0, 1))
	e.wait(0)
	e.from("c", replica.Message{Kind: replica.Release, Generation: 1})
	e.wait(0)
	for _, d := range []time.Duration{0, time.Second} {
		e.wait(d)
		e.support("b", 0, at(0, 0), replica.Election{})
		e.want(e.find("b", replica.Vote) == nil, "no campaign while that leader flushes its log")
	}
	e.wait(time.Second)
	e.support("b", 0, at(0, 0), replica.Election{})
	e.want(e.find("b", replica.Vote) != nil, "a campaign after a bounded wait")
}

func TestLeaderResignsIfOnlyAMinorityFollows(t *testing.T) {
	e := newElector(t, elected("a", 1, 0, "abcde"))
	e.confirm("b", 1)
	for _, peer := range []string{"c", "d", "e"} {
		e.reply(peer, replica.Refuse, 0, 0)
	}
	e.want(e.Leading(), "a wait for more followers")
	e.wait(time.Second)
	e.want(!e.Leading() && e.find("b", replica.Release) != nil, "a release of the follower that would decline polls")
}

// Two members with slow disks and the best logs could otherwise depose each other forever.
func TestWinnerThatWasTooSlowLetsAnotherCampaignFirst(t *testing.T) {
	for took, yields := range map[time.Duration]bool{time.Second: false, 8 * time.Second: true} {
		e := newElector(t, elected("c", 1, 0, "abc"), 1)
		e.wait(0)
		e.support("b", 0, at(0, 0), replica.Election{})
		e.support("b", e.Generation(), at(0, 0), replica.Election{})
		e.support("c", e.Generation(), at(0, 0), replica.Election{})
		e.want(e.Leading(), "a leader")
		e.now += took // it wrote its assignment meanwhile
		e.Fail(e, "deposed")
		e.sent["b"] = nil
		e.wait(0)
		e.support("b", 0, at(0, 0), replica.Election{})
		e.want(e.find("b", replica.Vote) == nil == yields, "a pause after a slow campaign only")
		e.wait(5 * time.Second)
		e.support("b", 0, at(0, 0), replica.Election{})
		e.want(e.find("b", replica.Vote) != nil, "a campaign once the others have had their turn")
	}
}

// After a restart of all members, the longest log goes first even if its broker is unfit.
func TestOpeningBatchDoesNotKeepAnUnfitLeader(t *testing.T) {
	for length, yields := range map[uint64]bool{3: false, 4: true} {
		a := elected("c", 2, 0, "abc")
		a.Replication.Elected = at(1, 2)
		e := newElector(t, a, 1, 1)
		e.revive("b", "c")
		e.from("c", replica.Message{Kind: replica.Resign, Generation: 2})
		e.wait(0)
		e.wait(replica.LeaseDuration)
		e.support("c", 0, at(2, length), replica.Election{Restarted: true, Unfit: true})
		e.support("b", 0, at(1, 2), replica.Election{Restarted: true, Unfit: true})
		if waits := e.find("b", replica.Vote) == nil; waits != yields {
			t.Errorf("the leader has %d batches, and had 2 when it was elected: yields = %t, want %t", length, waits, yields)
		}
	}
}

func TestMemberWithSlowLinksCampaignsLast(t *testing.T) {
	for _, slow := range []bool{false, true} {
		e := newElector(t, elected("c", 2, 0, "abc"), 1, 1)
		e.revive("b")
		e.brokers["a"] = replica.Broker{Unfit: true, SlowLinks: slow}
		e.wait(0)
		e.wait(replica.LeaseDuration)
		e.support("b", 0, at(1, 1), replica.Election{})
		e.want((e.find("b", replica.Vote) == nil) == slow, "a campaign at once, unless its links are slow")
		if slow {
			e.wait(5 * time.Second)
			e.support("b", 0, at(1, 1), replica.Election{})
			e.want(e.find("b", replica.Vote) != nil, "a campaign if no other member has won")
		}
	}
}

// The leader of generation 3 has committed a batch of generation 1 with b, whose disk then went back
// unnoticed. This member led generation 2 without that batch.
func TestDivergedLogWaitsForAnUnfitLeader(t *testing.T) {
	a := elected("c", 3, 0, "abc")
	a.Replication.Elected = at(1, 3)
	e := newElector(t, a, 1, 1, 2)
	e.revive("b", "c")
	e.from("c", replica.Message{Kind: replica.Resign, Generation: 3})
	e.wait(0)
	e.wait(replica.LeaseDuration)
	e.support("c", 0, at(3, 4), replica.Election{Unfit: true})
	e.support("b", 0, at(1, 2), replica.Election{Restarted: true})
	e.want(e.find("b", replica.Vote) == nil, "no campaign before the only member that has the batch")
}

// All members stop waiting for a ballot at about the same time. If they then campaigned at once, they
// would split the vote.
func TestPreferredMemberGoesFirstAfterTheWaitForABallot(t *testing.T) {
	for name, endWait := range map[string]func(*node){
		"the member falls silent": func(e *node) { delete(e.brokers, "c") },
		"the wait times out":      func(e *node) { e.now += time.Second },
	} {
		t.Run(name, func(t *testing.T) {
			e := newElector(t, elected("b", 1, 0, "abc"))
			e.revive("c")
			e.brokers["b"] = replica.Broker{StartID: "later", Alive: true} // preferred, as the last leader
			campaignsAfter := func(d time.Duration) bool {
				e.wait(d)
				e.support("b", 0, at(0, 0), replica.Election{Restarted: true})
				return e.find("b", replica.Vote) != nil
			}
			e.want(!campaignsAfter(0) && !campaignsAfter(time.Second), "a wait for the third ballot")
			endWait(e)
			e.want(!campaignsAfter(0) && !campaignsAfter(250*time.Millisecond), "a head start for the preferred member")
			e.want(campaignsAfter(350*time.Millisecond), "a campaign after the head start")
		})
	}
}

// The conversion retires a learner that has stored no record, and the planner may add it again.
func TestBrokerThatDeletedAnUnrecordedCopyMayLearnAgain(t *testing.T) {
	retired := elected("b", 2, 2, "bc")
	retired.Replication.Retired = []string{"a"}
	n := newNode(t)
	n.record, _ = replica.Record{}.Retire("a", retired)
	n.restart()
	n.assign("b", 2, func(r *brokerapi.Replication) { r.Members, r.Learner, r.Version = []string{"b", "c"}, "a", 3 })
	n.want(n.Lost() == "" && n.record.Lost == "", "a new copy without the loss of the old one")
}
