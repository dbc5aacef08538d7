// SPDX-License-Identifier: Apache-2.0

package replica_test

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/broker/replica"
	"margay.dev/internal/brokerapi"
)

var update = flag.Bool("update", false, "rewrite the traces in testdata")

var kindNames = map[replica.Kind]string{
	replica.Probe: "probe", replica.Truncate: "truncate", replica.Rebuild: "rebuild", replica.Append: "append", replica.Release: "release",
	replica.Report: "report", replica.Ack: "ack", replica.Refuse: "refuse", replica.Poll: "poll", replica.Vote: "vote",
	replica.Announce: "announce", replica.Resign: "resign", replica.Ballot: "ballot", replica.Stored: "stored",
}

// story runs the replicas a, b and c, and records their messages and events.
type story struct {
	t       *testing.T
	began   time.Duration
	now     time.Duration
	members []*actor
	cut     map[[2]string]time.Duration // since when
	queue   []func()
	trace   strings.Builder
}

// actor is one replica of a story.
type actor struct {
	*node
	story *story
	name  string
}

// newStory returns a story in which a leads generation 1, and the others have caught up.
func newStory(t *testing.T) *story {
	s := &story{t: t, now: time.Minute, cut: map[[2]string]time.Duration{}}
	for _, name := range []string{"a", "b", "c"} {
		x := &actor{node: &node{t: t}, story: s, name: name}
		x.Core = replica.New(replica.Config{Node: name, StartID: "now", Disk: name})
		x.Assign(x, elected("a", 1, 0, "abc"))
		s.members = append(s.members, x)
	}
	s.run(time.Second)
	s.began = s.now
	s.trace.Reset()
	return s
}

func (s *story) member(name string) *actor { return s.members[name[0]-'a'] }

func (s *story) printf(format string, args ...any) {
	fmt.Fprintf(&s.trace, "%5d  %s\n", (s.now - s.began).Milliseconds(), fmt.Sprintf(format, args...))
}

func (s *story) cutOff(x string, peers ...string) {
	s.printf("# %s is cut off from %s", x, strings.Join(peers, " and "))
	for _, y := range peers {
		s.cut[[2]string{x, y}], s.cut[[2]string{y, x}] = s.now, s.now
	}
}

func (s *story) heal() {
	s.printf("# all links are restored")
	clear(s.cut)
}

func (s *story) write(x *actor) {
	s.printf("# %s appends a batch", x.name)
	x.log = append(x.log, byte(x.Generation()))
	x.Flush()
	s.run(0)
}

// run lets time pass. Messages take none.
func (s *story) run(d time.Duration) {
	for end := s.now + d; ; s.now += 50 * time.Millisecond {
		for busy := true; busy; {
			for _, x := range s.members {
				x.Advance(s.now, x)
			}
			busy = len(s.queue) > 0
			for ; len(s.queue) > 0; s.queue = s.queue[1:] {
				s.queue[0]()
			}
		}
		if s.now >= end {
			return
		}
	}
}

// finish checks that one of the given replicas leads, and compares the trace with its file.
func (s *story) finish(file string, leaders ...string) {
	s.t.Helper()
	if !slices.ContainsFunc(leaders, func(name string) bool { return s.member(name).Established() }) {
		s.t.Errorf("none of %v leads", leaders)
	}
	file = filepath.Join("testdata", file+".txt")
	if *update {
		if err := os.WriteFile(file, []byte(s.trace.String()), 0o644); err != nil {
			s.t.Fatal(err)
		}
	}
	if want, err := os.ReadFile(file); err != nil || string(want) != s.trace.String() {
		s.t.Errorf("the trace differs from %s (%v); run with -update and review the change:\n%s", file, err, &s.trace)
	}
}

// heard returns when x last received a ping from peer.
func (x *actor) heard(peer string) time.Duration {
	if since, ok := x.story.cut[[2]string{x.name, peer}]; ok {
		return since
	}
	return x.story.now
}

func (x *actor) Outbound(peer string) replica.Session {
	if _, ok := x.story.cut[[2]string{x.name, peer}]; ok {
		return replica.Session{}
	}
	return replica.Session{Peer: peer, ID: 1}
}

func (x *actor) LastPing(s replica.Session) time.Duration { return x.heard(s.Peer) }

func (x *actor) Broker(node string) replica.Broker {
	return replica.Broker{StartID: "now", Alive: x.story.now-x.heard(node) < time.Second, Inbound: replica.Session{Peer: node, ID: 1}}
}

func (x *actor) Send(to replica.Session, m *replica.Message) bool {
	s, sent := x.story, *m
	if x.Outbound(to.Peer) != to {
		return false
	}
	s.printf("%s -> %s  %s", x.name, to.Peer, describe(m))
	s.queue = append(s.queue, func() {
		peer := s.member(to.Peer)
		peer.Receive(s.now, peer, replica.Session{Peer: x.name, ID: 1}, &sent)
	})
	return true
}

func (x *actor) Observe(e replica.Event) {
	line := fmt.Sprintf("%s %s, generation %d", x.name, e.Kind, e.Generation)
	if e.Peer != "" {
		line += ", peer " + e.Peer
	}
	if e.Reason != "" {
		line += ": " + e.Reason
	}
	x.story.printf("* %s", line)
}

func describe(m *replica.Message) string {
	parts := []string{kindNames[m.Kind]}
	if m.Generation != 0 {
		parts = append(parts, fmt.Sprint("generation=", m.Generation))
	}
	if m.Position != (brokerapi.Position{}) {
		parts = append(parts, fmt.Sprintf("position=%d/%d", m.Position.Generation, m.Position.Length))
	}
	if len(m.Batches) > 0 {
		parts = append(parts, fmt.Sprint("batches=", len(m.Batches)))
	}
	if m.Kind == replica.Ballot {
		parts = append(parts, fmt.Sprint("granted=", m.Election.Granted))
	}
	if m.Election != nil && m.Election.Successor != "" {
		parts = append(parts, "successor="+m.Election.Successor)
	}
	return strings.Join(parts, " ")
}

func TestTraceOfASilentLeader(t *testing.T) {
	s := newStory(t)
	s.cutOff("a", "b", "c")
	s.write(s.member("a"))
	s.run(3 * time.Second)
	s.heal()
	s.run(time.Second)
	s.finish("silent_leader", "b", "c")
}

func TestTraceOfAHandover(t *testing.T) {
	s := newStory(t)
	a := s.member("a")
	a.HandOver(a, "c", "it transferred leadership to c")
	s.run(time.Second)
	s.finish("handover", "c")
}

func TestTraceOfAMemberThatLostOnlyItsLeader(t *testing.T) {
	s := newStory(t)
	s.cutOff("c", "a")
	s.run(1700 * time.Millisecond)
	s.heal()
	s.run(time.Second)
	s.finish("partial_partition", "a")
}

func TestTraceOfABlockedLeader(t *testing.T) {
	s := newStory(t)
	a := s.member("a")
	s.cutOff("a", "c")
	s.write(a)
	s.printf("# a blocks on its disk, and its broker resigns for it")
	a.Send(a.Outbound("b"), &replica.Message{Kind: replica.Resign, Generation: 1})
	s.run(0)
	s.cutOff("a", "b") // a blocked replica reads no message
	s.run(3 * time.Second)
	s.finish("blocked_leader", "b")
}

// A follower whose disk hangs still responds to pings, so the leader keeps its lease and commits nothing.
func TestLeaderResignsIfAHungFollowerCompletesItsMajority(t *testing.T) {
	for hung, resigns := range map[string]bool{"c": true, "cde": false} {
		e := newElector(t, elected("a", 1, 0, "abcde"))
		e.confirm("b", 1)
		for _, peer := range []string{"c", "d", "e"} {
			if strings.Contains(hung, peer) {
				e.brokers[peer] = replica.Broker{Hung: true}
			} else {
				e.reply(peer, replica.Refuse, 0, 0)
			}
		}
		e.wait(0)
		e.wait(time.Second)
		e.want(e.Leading() != resigns, "a resignation only if the other members can form a majority; hung: "+hung)
	}
}
