// SPDX-License-Identifier: Apache-2.0

package replica_test

import (
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"margay.dev/broker/replica"
	"margay.dev/internal/brokerapi"
)

// quietLeader is a leader whose log may be lazy. The test plays its followers.
type quietLeader struct {
	*node
	lazy  bool
	acked map[string]int // how many of the messages sent to each follower it has responded to
}

func (n *quietLeader) State() replica.LogState {
	s := n.node.State()
	s.Lazy = n.lazy
	return s
}

// respond returns a follower's response to its oldest unanswered message, or nil if there is none.
func (n *quietLeader) respond(peer string) *replica.Message {
	if n.acked[peer] == len(n.sent[peer]) {
		return nil
	}
	n.acked[peer]++
	seen := n.sent[peer][:n.acked[peer]]
	request := seen[len(seen)-1]
	m := &replica.Message{Generation: request.Generation, Round: request.Round}
	switch request.Kind {
	case replica.Announce:
		m.Kind, m.Election = replica.Stored, request.Election
	case replica.Probe:
		m.Kind = replica.Report
	default:
		m.Kind, m.Written = replica.Ack, request.Position.Length+uint64(len(request.Batches))
		m.Position = at(1, m.Written)
		for _, earlier := range seen {
			m.Received += uint64(earlier.Bytes())
		}
	}
	return m
}

// outcome is what a turn can change for anyone else.
type outcome struct {
	mark, written uint64
	sent          int
	heartbeat     brokerapi.Heartbeat
}

func (n *quietLeader) outcome() outcome {
	o := outcome{mark: n.Mark(), heartbeat: n.heartbeat()}
	if n.lazy {
		o.written = n.Written()
	}
	for _, messages := range n.sent {
		o.sent += len(messages)
	}
	return o
}

// The leader takes every turn, so the test sees what a skipped one would have missed.
func TestSkippedTurnsWouldHaveDoneNothing(t *testing.T) {
	for name, tc := range map[string]struct {
		followers []string
		learner   string
		lazy      bool
		proposal  []string // members that are proposed halfway
		skips     bool
	}{
		"three replicas": {followers: []string{"b", "c"}, skips: true},
		"five replicas":  {followers: []string{"b", "c", "d", "e"}, skips: true},
		"lazy":           {followers: []string{"b", "c"}, lazy: true},
		"learner":        {followers: []string{"b", "c"}, learner: "d"},
		"removal":        {followers: []string{"b", "c", "d"}, proposal: []string{"a", "b", "c"}, skips: true},
	} {
		t.Run(name, func(t *testing.T) {
			skipped := 0
			for seed := range uint64(200) {
				rng := rand.New(rand.NewPCG(seed, 1))
				n := &quietLeader{node: newNode(t), lazy: tc.lazy, acked: map[string]int{}}
				n.env = n
				n.assign("a", 1, func(r *brokerapi.Replication) {
					r.Members, r.Learner = append([]string{"a"}, tc.followers...), tc.learner
					if tc.learner != "" {
						r.Move = &brokerapi.Move{}
					}
				})
				peers := append([]string{tc.learner}, tc.followers...)
				var quiet replica.Quiet
				for step := range 200 {
					needsTurn, before := true, n.outcome()
					switch peer, action := peers[rng.IntN(len(peers))], rng.IntN(40); {
					case step == 100 && tc.proposal != nil:
						n.propose(tc.proposal)
					case action < 3:
						n.log = append(n.log, 1)
					case action == 3:
						n.now += time.Duration(rng.IntN(2500)) * time.Millisecond
					case action == 4:
						n.start = min(n.start+1, n.FollowersFlushed(), n.flushed-1)
					case action < 12 && n.flushed < uint64(len(n.log)):
						n.Flush()
						needsTurn = quiet.FlushEnded(n.flushed)
					default:
						m := n.respond(peer)
						if m == nil {
							continue
						}
						needsTurn = quiet.Receive(n.Outbound(peer), m)
						n.from(peer, *m)
					}
					n.wait(0)
					if needsTurn {
						quiet.Begin(n.Core, false)
						continue
					}
					skipped++
					if after := n.outcome(); !reflect.DeepEqual(before, after) {
						t.Fatalf("seed %d, step %d: a skipped turn would have changed %+v to %+v", seed, step, before, after)
					}
				}
			}
			if (skipped > 0) != tc.skips {
				t.Errorf("%d turns were skipped", skipped)
			}
		})
	}
}

func (n *quietLeader) propose(members []string) {
	a := n.Assignment()
	set := *a.Replication
	set.Proposal = &brokerapi.Proposal{Generation: a.Generation, Version: set.Version, Members: members}
	a.Replication = &set
	n.Assign(n, a)
}

func TestQuietLeaderWakesForTheUnexpected(t *testing.T) {
	n := &quietLeader{node: newNode(t), acked: map[string]int{}}
	n.assign("a", 1, func(r *brokerapi.Replication) { r.Members = append(r.Members, "d") })
	for range 3 { // the announcement, the probe and the opening batch
		for _, peer := range []string{"b", "c", "d"} {
			n.from(peer, *n.respond(peer))
			n.wait(0)
		}
	}
	var quiet replica.Quiet
	wakes := func(kind replica.Kind) bool {
		return quiet.Receive(n.Outbound("b"), &replica.Message{Kind: kind, Generation: 1, Round: n.last("b").Round, Position: at(1, 1)})
	}
	quiet.Begin(n.Core, false)
	n.want(!wakes(replica.Ack), "no turn for an ack of a committed batch")
	n.want(wakes(replica.Refuse), "a turn for a refusal")
	n.want(quiet.FlushEnded(1), "a turn for the end of a flush that the leader has counted already")
	n.propose([]string{"a", "b", "c"})
	n.wait(0)
	quiet.Begin(n.Core, false)
	n.want(n.Assignment().Replication.Changing && wakes(replica.Ack), "a turn for each ack while the set changes")
}
