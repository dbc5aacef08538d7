// SPDX-License-Identifier: Apache-2.0

package replica_test

import (
	"slices"
	"testing"
	"time"

	"margay.dev/broker/replica"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

func TestGenerationIsLedOnce(t *testing.T) {
	n := newNode(t)
	n.assign("a", 1)
	n.Fail(n, "flush failed")
	n.Erase() // the failed flush lost the opening batch, which a follower may hold
	n.wait(time.Minute)
	n.want(n.openings == 1 && n.find("b", replica.Release) != nil && n.find("b", replica.Poll) != nil,
		"a release, a poll and no second opening")
}

func TestRestartedLeaderResigns(t *testing.T) {
	n := newNode(t, 1)
	n.assign("a", 2, func(r *brokerapi.Replication) { r.LeaderStart = "earlier" })
	n.want(n.openings == 0 && n.find("b", replica.Poll) != nil, "a poll and no opening")
}

func TestLeaderWithAShorterLogThanItsVoteDoesNotServe(t *testing.T) {
	n := newNode(t, 1)
	n.assign("a", 2, func(r *brokerapi.Replication) { r.Elected = at(1, 2) })
	n.want(!n.serving && len(n.heartbeat().Losses) == 1, "a reported loss")
}

func TestNothingCommitsBeforeTheOpeningBatch(t *testing.T) {
	n := newNode(t, 1, 1)
	n.assign("a", 3)
	n.reply("b", replica.Report, 0, 0)
	n.reply("b", replica.Ack, 1, 2)
	n.want(n.Mark() == 0 && !n.Established(), "no commit of an earlier generation alone")
	n.reply("b", replica.Ack, 3, 3)
	n.want(n.Mark() == 3 && n.Established(), "a commit without the slowest follower")
}

func TestCommitNeedsTheLeaderAndAMajority(t *testing.T) {
	n := newNode(t)
	n.assign("a", 1, func(r *brokerapi.Replication) { r.Members = append(r.Members, "d", "e") })
	n.log = append(n.log, 1)
	for i, peer := range []string{"b", "c"} {
		n.reply(peer, replica.Report, 0, 0)
		n.reply(peer, replica.Ack, 1, 2)
		n.want(n.Mark() == uint64(i), "a commit of the leader's flushed batches once three of five hold them")
	}
	n.Flush()
	n.wait(0)
	n.want(n.Mark() == 2, "a commit after the leader's flush")
}

func TestVoteIsFlushedAndPromised(t *testing.T) {
	n := newNode(t, 1, 1, 1)
	n.partial = 1
	n.assign("b", 1)
	n.revive("c")
	n.want(n.grants("c", 2, at(1, 9), n.Assignment()), "a vote")
	vote := n.find("c", replica.Ballot)
	n.want(vote.Position == at(1, 2) && vote.Election.Restarted && n.flushed == 2, "a vote for the flushed log without its incomplete checkpoint")
	n.restart()
	n.follow(1)
	n.want(n.last("b").Kind == replica.Refuse, "the promise outlasts a restart")
}

func TestFollowerRefusesALeaderOlderThanItsLog(t *testing.T) {
	n := newNode(t, 1, 3)
	n.follow(2)
	n.want(n.last("b").Kind == replica.Refuse, "a leader older than the log is refused")
}

func TestFollowerConfirmsOnlyFlushedBatches(t *testing.T) {
	n := newNode(t, 1)
	n.follow(1)
	n.from("b", appendOf(1, 1, 1, 1))
	n.partial = 1
	n.wait(0)
	ack := n.last("b")
	n.want(ack.Kind == replica.Ack && ack.Position == at(1, 2) && ack.Received == 2, "credit for two batches, confirmation of one")
	n.from("b", appendOf(1, 9, 1))
	n.want(n.last("b").Reason == replica.Gap && len(n.log) == 3, "a gap is refused")
}

func TestElectionEndsConfirmations(t *testing.T) {
	n := newNode(t, 1)
	n.follow(1)
	n.from("b", appendOf(1, 1, 1)) // written, not yet confirmed
	n.revive("c")
	n.from("c", replica.Message{Kind: replica.Vote, Generation: 2, Position: at(1, 9), Election: &replica.Election{Assignment: n.Assignment()}})
	n.from("b", appendOf(1, 2, 1))
	n.wait(0)
	n.want(n.last("b").Kind == replica.Refuse && len(n.sent["b"]) == 2 && len(n.log) == 2, "a refusal and no acknowledgement")
}

func TestLeaderStopsServingBeforeItVotes(t *testing.T) {
	n := newNode(t)
	n.assign("a", 1)
	n.revive("c")
	granted := n.grants("c", 2, at(1, 1), n.Assignment())
	n.want(!n.serving && granted && n.last("b").Kind == replica.Release, "a release and a vote")
}

func TestVoteWaitsForTheLease(t *testing.T) {
	for name, grant := range map[string]func(*node){
		"granted":          func(n *node) { n.follow(1); n.lastPing = n.now },
		"before a restart": func(n *node) { n.follow(1); n.restart() },
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, 1)
			grant(n)
			n.from("b", replica.Message{Kind: replica.Resign, Generation: 1})
			n.wait(replica.LeaseDuration - 1)
			n.want(n.find("c", replica.Poll) == nil, "no poll during the lease, because a candidate votes for itself")
			n.want(!n.grants("c", 2, at(1, 1), n.Assignment()), "no vote during the lease")
			n.wait(1)
			n.want(n.granted("c"), "a vote after it")
		})
	}
}

func TestReleaseEndsTheWaitForItsGenerationOnly(t *testing.T) {
	n := newNode(t, 2)
	n.follow(2)
	n.lastPing = n.now
	n.want(!n.grants("c", 3, at(2, 1), n.Assignment()), "no vote during the lease")
	for _, generation := range []uint64{1, 2} {
		n.from("b", replica.Message{Kind: replica.Release, Generation: generation})
		n.wait(0)
		n.want(n.granted("c") == (generation == 2), "a vote once generation 2 is released")
	}
}

func TestLeaseCountsFromAdoptionUntilRefusal(t *testing.T) {
	var l replica.Leases
	for i, step := range []struct {
		m    replica.Message
		held bool
	}{
		{replica.Message{Kind: replica.Pong, Sent: time.Second}, false},
		{replica.Message{Kind: replica.Ack, Generation: 2, Position: at(1, 5)}, false},
		{replica.Message{Kind: replica.Ack, Generation: 2, Position: at(2, 6)}, true},
		{replica.Message{Kind: replica.Refuse, Generation: 1}, true},
		{replica.Message{Kind: replica.Refuse, Generation: 2}, false},
		{replica.Message{Kind: replica.Pong, Sent: time.Minute}, false},
	} {
		l.Observe(&step.m)
		if until := l.Until(control.ShardRef{}, 2); (until > 0) != step.held || until >= time.Second+replica.LeaseDuration {
			t.Errorf("step %d: lease until %v, want held=%t and ending before the follower's", i, until, step.held)
		}
	}
}

func TestLostReplicaTakesNoPart(t *testing.T) {
	n := newNode(t)
	n.assign("b", 2, func(r *brokerapi.Replication) { r.Lost = []string{"a"} })
	n.from("b", replica.Message{Kind: replica.Probe, Generation: 2})
	granted := n.grants("c", 3, at(2, 1), n.Assignment())
	n.want(!granted && n.promised == 0 && n.last("b").Kind == replica.Refuse, "no vote and no following")
	n.want(n.record.Lost != "", "a stored loss")

	n = newNode(t)
	n.assign("a", 1)
	n.reply("b", replica.Report, 0, 0)
	n.assign("a", 1, func(r *brokerapi.Replication) { r.Lost = []string{"b"} })
	n.reply("b", replica.Ack, 1, 1)
	n.want(n.Mark() == 0, "no commit on a lost member's acknowledgement")
}

func TestFollowerThatShrankIsReported(t *testing.T) {
	n := newNode(t)
	n.assign("a", 1)
	n.reply("b", replica.Report, 0, 0)
	n.reply("b", replica.Ack, 1, 1)
	n.reply("b", replica.Refuse, 1, 0)
	n.wait(time.Second)
	n.reply("b", replica.Report, 0, 0)
	n.want(len(n.heartbeat().Losses) == 1 && n.last("b").Kind == replica.Probe, "a reported loss and no batches")
}

func TestInterruptedRebuildIsNotALoss(t *testing.T) {
	n := newNode(t)
	n.assign("a", 1)
	n.reply("b", replica.Report, 0, 0)
	n.reply("b", replica.Ack, 1, 1)
	n.log, n.start = append(n.log, 1, 1), 2
	n.wait(0)
	n.wait(time.Second)
	n.reply("b", replica.Report, 1, 1) // behind retention, so it is told to erase its log
	n.reply("b", replica.Refuse, 1, 0)
	n.wait(time.Second)
	n.reply("b", replica.Report, 0, 0)
	n.want(len(n.heartbeat().Losses) == 0 && n.last("b").Position.Length == 2, "a second rebuild")
}

func TestDivergentLogsConverge(t *testing.T) {
	for _, log := range [][]byte{{}, {1}, {1, 1, 1, 1, 1, 1, 1}, {1, 1, 2, 2}, {1, 1, 1, 4, 4}, {2, 2}, {1, 1, 3, 3, 3}} {
		leader, follower := newNode(t, 1, 1, 3, 3), newNode(t, log...)
		leader.assign("a", 5)
		follower.assign("b", 5)
		for range 10 {
			for _, pair := range [][2]*node{{leader, follower}, {follower, leader}} {
				for _, m := range pair[0].sent["b"] {
					pair[1].from("b", m)
				}
				clear(pair[0].sent)
				pair[1].wait(0)
			}
		}
		follower.want(slices.Equal(follower.log, leader.log) && leader.Mark() == 5, "the leader's log, committed")
	}
}

func TestFollowerNeverTruncatesCommittedBatches(t *testing.T) {
	n := newNode(t, 1, 1)
	n.follow(2)
	n.from("b", replica.Message{Kind: replica.Append, Generation: 2, Position: at(0, 2), Mark: 2})
	n.wait(0)
	n.from("b", replica.Message{Kind: replica.Truncate, Generation: 2, Position: at(1, 1)})
	n.want(len(n.log) == 2 && len(n.heartbeat().Losses) == 1, "the log is kept and the conflict reported")
	n.want(n.heartbeat().Losses[0].Diverged, "a report that keeps healing from deleting the log")
}

func TestFollowerDropsSegmentsOnlyAfterCatchingUp(t *testing.T) {
	n := newNode(t, 1, 1)
	n.follow(1)
	for i := range uint64(2) {
		m := appendOf(1, 2+i, 1)
		m.Mark, m.Start = 4, 1
		n.from("b", m)
		n.wait(0)
		n.want(n.start == i, "the start moves once the log reaches the mark")
	}
}

func TestWindowBoundsBatchesInFlight(t *testing.T) {
	n := newNode(t, 1, 1, 1, 1, 1, 1)
	n.assign("a", 2)
	n.reply("b", replica.Report, 0, 0)
	n.want(n.last("b").Position.Length == 3, "four batches sent")
	n.from("b", replica.Message{Kind: replica.Ack, Generation: 2, Round: 1, Received: 2})
	n.wait(0)
	n.want(n.last("b").Position.Length == 5, "two more after two were written")
}

func TestBacklogIsPacedUnlessAMajorityNeedsIt(t *testing.T) {
	n := newNode(t, 1, 1)
	n.pace = time.Second
	n.assign("a", 2)
	n.reply("b", replica.Report, 0, 0)
	n.want(n.last("b").Position.Length == 2, "the first follower gets everything at once")
	n.reply("b", replica.Ack, 2, 3)
	n.reply("c", replica.Report, 0, 0)
	for sequence := range uint64(3) {
		n.want(n.last("c").Position.Length == sequence, "the second gets one batch a second")
		n.wait(time.Second)
	}
}

func TestLearnerGetsTheCopyRatePlusTwiceTheWriteRate(t *testing.T) {
	n := newNode(t, 1, 1, 1, 1, 1, 1, 1, 1, 1)
	n.pace = time.Hour
	n.assign("a", 2, func(r *brokerapi.Replication) { r.Learner = "d" })
	n.reply("d", replica.Report, 0, 0)
	for i := range uint64(8) { // to beyond the log's end when the copy began
		n.want(n.last("d").Position.Length == 2*i, "one batch at the copy rate, and two for each write")
		n.from("d", replica.Message{Kind: replica.Ack, Generation: 2, Round: 1, Received: 2*i + 1})
		n.log, n.start, n.appended = append(n.log, 2), i+1, n.appended+1
		n.wait(time.Second)
	}
}
