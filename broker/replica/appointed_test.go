// SPDX-License-Identifier: Apache-2.0

package replica_test

import (
	"slices"
	"testing"
	"time"

	"margay.dev/broker/replica"
	"margay.dev/wire/control"
)

// This file tests only the protocol in appointed.go. No other test uses its helpers.

// appoint gives the replica an assignment of the control plane. Without a leader, it opens an election.
func (n *node) appoint(leader string, generation uint64, edits ...func(*control.Replication)) {
	set := &control.Replication{Members: []string{"a", "b", "c"}, LeaderStart: "now"}
	for _, edit := range edits {
		edit(set)
	}
	n.Assign(n, control.Assignment{Leader: leader, Generation: generation, Replication: set})
	n.wait(0)
}

// followAppointed makes n follow b.
func (n *node) followAppointed(generation uint64) {
	n.appoint("b", generation)
	n.from("b", replica.Message{Kind: replica.Probe, Generation: generation})
}

func TestAppointedGenerationIsLedOnce(t *testing.T) {
	n := newNode(t)
	n.appoint("a", 1)
	n.Fail(n, "flush failed")
	n.Erase() // the failed flush lost the opening batch, which a follower may hold
	n.wait(time.Minute)
	n.want(n.openings == 1 && len(n.heartbeat().Resignations) == 1, "a resignation and no second opening")
}

func TestRestartedAppointedLeaderResigns(t *testing.T) {
	n := newNode(t, 1)
	n.appoint("a", 2, func(r *control.Replication) { r.LeaderStart = "earlier" })
	n.want(!n.serving && len(n.heartbeat().Resignations) == 1, "a resignation")
}

func TestHeartbeatVoteIsFlushedAndPromised(t *testing.T) {
	n := newNode(t, 1, 1, 1)
	n.partial = 1
	n.appoint("", 2)
	n.want(slices.Equal(n.heartbeat().Votes, []control.Vote{{Generation: 2, Position: at(1, 2), Restarted: true}}) && n.flushed == 2,
		"a vote for the flushed log without its incomplete checkpoint")
	n.restart()
	n.followAppointed(1)
	n.want(n.last("b").Kind == replica.Refuse, "the promise outlasts a restart")
}

func TestAppointedLeaderStopsServingBeforeItVotes(t *testing.T) {
	n := newNode(t)
	n.appoint("a", 1)
	n.appoint("", 2)
	n.want(!n.serving && len(n.heartbeat().Votes) == 1 && n.last("b").Kind == replica.Release, "a release and a vote")
}

func TestHeartbeatVoteWaitsForTheLease(t *testing.T) {
	for name, grant := range map[string]func(*node){
		"granted":          func(n *node) { n.followAppointed(1); n.lastPing = n.now },
		"before a restart": (*node).restart,
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, 1)
			grant(n)
			n.appoint("", 2)
			n.wait(replica.LeaseDuration - 1)
			n.want(len(n.heartbeat().Votes) == 0, "no vote during the lease")
			n.wait(1)
			n.want(len(n.heartbeat().Votes) == 1, "a vote after it")
		})
	}
}

func TestReleaseEndsTheWaitOfAHeartbeatVote(t *testing.T) {
	n := newNode(t, 2)
	n.followAppointed(2)
	n.lastPing = n.now
	n.appoint("", 3)
	for votes, generation := range []uint64{1, 2} {
		n.from("b", replica.Message{Kind: replica.Release, Generation: generation})
		n.wait(0)
		n.want(len(n.heartbeat().Votes) == votes, "a vote once generation 2 is released")
	}
}

func TestLostReplicaOfAnAppointedSetTakesNoPart(t *testing.T) {
	n := newNode(t)
	n.appoint("", 2, func(r *control.Replication) { r.Lost = []string{"a"} })
	n.from("b", replica.Message{Kind: replica.Probe, Generation: 2})
	n.want(n.promised == 0 && n.last("b").Kind == replica.Refuse, "no vote and no following")

	n = newNode(t)
	n.appoint("a", 1)
	n.reply("b", replica.Report, 0, 0)
	n.appoint("a", 1, func(r *control.Replication) { r.Lost = []string{"b"} })
	n.reply("b", replica.Ack, 1, 1)
	n.want(n.Mark() == 0, "no commit on a lost member's acknowledgement")
}
