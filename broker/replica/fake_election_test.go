// SPDX-License-Identifier: Apache-2.0

package replica_test

import (
	"slices"
	"strings"
	"testing"

	"margay.dev/broker/replica"
	"margay.dev/internal/brokerapi"
)

// This file is the part of a [node] that elections and changes of the replica set need.

// elected returns an assignment of the members named by single letters.
func elected(leader string, generation, version uint64, members string) brokerapi.Assignment {
	set := &brokerapi.Replication{Members: strings.Split(members, ""), LeaderStart: "now", Version: version}
	addCopies(set)
	return brokerapi.Assignment{Leader: leader, Generation: generation, Replication: set}
}

// newElector returns replica a with an assignment, a minute after its start. It has yet to advance,
// its window is the default, and no other broker is alive.
func newElector(t *testing.T, a brokerapi.Assignment, log ...byte) *node {
	t.Helper()
	n := startNode(t, 0, log)
	n.Assign(n, a)
	return n
}

func (n *node) Store(r replica.Record) error {
	if n.storeErr == nil {
		n.record = r
	}
	return n.storeErr
}

func (n *node) Broker(node string) replica.Broker { return n.brokers[node] }

func (n *node) revive(nodes ...string) {
	for _, node := range nodes {
		n.brokers[node] = replica.Broker{StartID: "now", Alive: true, Inbound: n.Outbound(node)}
	}
}

// find returns the latest message of a kind that was sent to peer, or nil.
func (n *node) find(peer string, kind replica.Kind) *replica.Message {
	for _, m := range slices.Backward(n.sent[peer]) {
		if m.Kind == kind {
			return &m
		}
	}
	return nil
}

// grants sends a poll, or a request for a vote in a generation, and reports whether it is granted.
func (n *node) grants(peer string, generation uint64, position brokerapi.Position, a brokerapi.Assignment) bool {
	m := replica.Message{Kind: replica.Vote, Generation: generation, Position: position, Election: &replica.Election{Assignment: a}}
	if generation == 0 {
		m.Kind = replica.Poll
	}
	n.sent[peer] = nil
	n.from(peer, m)
	n.wait(0)
	return n.granted(peer)
}

func (n *node) granted(peer string) bool {
	m := n.find(peer, replica.Ballot)
	return m != nil && m.Election.Granted
}

// support grants the poll, or the campaign of a generation.
func (n *node) support(peer string, generation uint64, position brokerapi.Position, ballot replica.Election) {
	ballot.Granted = true
	n.from(peer, replica.Message{Kind: replica.Ballot, Generation: generation, Position: position, Election: &ballot})
	n.wait(0)
}

// confirm makes a follower acknowledge the log up to length, which must be all of it or nothing.
func (n *node) confirm(peer string, length uint64) {
	n.wait(0)
	if n.last(peer).Kind == replica.Probe {
		n.reply(peer, replica.Report, 0, 0)
	}
	n.reply(peer, replica.Ack, n.Generation(), length)
}

func (n *node) stored(peer string, promise uint64) {
	n.wait(0)
	n.from(peer, replica.Message{Kind: replica.Stored, Generation: n.Generation(), Mark: promise, Election: n.find(peer, replica.Announce).Election})
	n.wait(0)
}

func (n *node) adopt(peers ...string) {
	for _, peer := range peers {
		n.stored(peer, n.Generation())
		n.confirm(peer, uint64(len(n.log)))
	}
}

func (n *node) propose(members, learner string) {
	a := n.Assignment()
	set := *a.Replication
	set.Proposal = &brokerapi.Proposal{
		Generation: a.Generation, Version: set.Version, Members: strings.Split(members, ""), Learner: learner, Disk: learner,
	}
	a.Replication = &set
	n.Assign(n, a)
	n.wait(0)
}

func (n *node) members() string { return strings.Join(n.record.Assignment.Replication.Members, "") }
