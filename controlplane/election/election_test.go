// SPDX-License-Identifier: Apache-2.0

package election

import (
	"slices"
	"strings"
	"testing"

	"margay.dev/internal/brokerapi"
)

// scene is one shard at generation 5 and the brokers a to d, which all have a fresh heartbeat.
type scene struct {
	a     brokerapi.Assignment
	nodes []brokerapi.Node
	beats map[string]*brokerapi.Heartbeat
	leads map[string]int
}

// newScene returns a scene in which the members have elected a.
func newScene(members string) *scene {
	set := &brokerapi.Replication{Members: strings.Split(members, ""), LeaderStart: "a"}
	s := &scene{beats: map[string]*brokerapi.Heartbeat{}, leads: map[string]int{}}
	s.a = brokerapi.Assignment{Leader: "a", Generation: 5, Replication: set}
	for _, node := range []string{"a", "b", "c", "d"} {
		run := brokerapi.Incarnation{Disk: "disk of " + node, StartID: node}
		s.nodes = append(s.nodes, brokerapi.Node{ID: node, Incarnation: run})
		s.beats[node] = &brokerapi.Heartbeat{Node: node, Incarnation: run}
		if slices.Contains(set.Members, node) {
			set.Copies = append(set.Copies, brokerapi.Copy{Node: node, Disk: run.Disk, Generation: 5})
		}
	}
	return s
}

func (s *scene) vote(node string, generation, length uint64) *scene {
	s.beats[node].Votes = []brokerapi.Vote{{Generation: 5, Position: brokerapi.Position{Generation: generation, Length: length}}}
	return s
}

func (s *scene) cut(node, peers string) *scene {
	s.beats[node].Unreachable = strings.Split(peers, "")
	return s
}

func (s *scene) silence(nodes string) *scene {
	for _, n := range nodes {
		delete(s.beats, string(n))
	}
	return s
}

func (s *scene) view() *View {
	var fresh []brokerapi.Heartbeat
	for _, h := range s.beats {
		fresh = append(fresh, *h)
	}
	v := NewView(s.nodes, fresh)
	v.Leads = s.leads
	return v
}

func (s *scene) decide() Decision { return s.view().Decide(s.a) }

func TestWhenALeaderIsAboutToBeReplaced(t *testing.T) {
	for _, tc := range []struct {
		name, reason string
		arrange      func(*scene)
	}{
		{"healthy", "", func(*scene) {}},
		{"leader is silent", "", func(s *scene) { s.silence("a") }},
		{"all are silent", "", func(s *scene) { s.silence("abc") }},
		{"three of four are silent", "", func(s *scene) { s.silence("acd").a = newScene("abcd").a }},
		{"one link is down", "", func(s *scene) { s.cut("b", "a") }},
		{"all links are down", "", func(s *scene) { s.cut("a", "bc").cut("b", "c") }},
		{"leader is dead", "cannot reach a majority", func(s *scene) { s.silence("a").cut("b", "a").cut("c", "a") }},
		{"one-way partition", "cannot reach a majority", func(s *scene) { s.cut("a", "bc") }},
		{"leader restarted", "restarted", func(s *scene) {
			s.nodes[0].Incarnation.StartID, s.beats["a"].Incarnation.StartID = "again", "again"
		}},
		{"leader resigned", "resigned", func(s *scene) { s.vote("a", 5, 1) }},
		{"report of another process", "", func(s *scene) { s.vote("a", 5, 1).beats["a"].Incarnation.Starts++ }},
		{"old resignation", "", func(s *scene) { s.vote("a", 4, 1).beats["a"].Votes[0].Generation = 4 }},
		{"silent leader does not lead", "does not replicate the shard", func(s *scene) { s.silence("a").vote("b", 5, 1).vote("c", 5, 1) }},
		{"silent leader leads one follower", "", func(s *scene) { s.silence("a").vote("b", 5, 1) }},
		{"leader lost its copy", "has no intact copy", func(s *scene) { s.beats["a"].Losses = []brokerapi.Loss{{Node: "a"}} }},
		{"follower accuses leader", "", func(s *scene) { s.beats["b"].Losses = []brokerapi.Loss{{Node: "a"}} }},
	} {
		s := newScene("abc")
		tc.arrange(s)
		a := s.decide().Assignment
		if got := s.view().Due(a); strings.TrimPrefix(got, "leader a ") != tc.reason || a.Leader != "a" || a.Generation != 5 {
			t.Errorf("%s: the reason is %q, want %q; the assignment is %+v", tc.name, got, tc.reason, a)
		}
		if len(s.a.Replication.Lost) > 0 {
			t.Errorf("%s: the input was modified", tc.name)
		}
	}
}

func TestLeaderWithAWrongClockHandsOver(t *testing.T) {
	for wrong, want := range map[string]string{"a": "b", "ab": "c", "abc": "", "b": ""} {
		s := newScene("abc")
		for _, m := range wrong {
			s.beats[string(m)].Unfit = "the clock differs from the control plane's by 2m0s"
		}
		if got := s.decide().Assignment.Replication.Successor; got != want {
			t.Errorf("wrong clocks on %s: the successor is %q, want %q", wrong, got, want)
		}
	}
}

func TestLostOnlyCopyHasNoLeader(t *testing.T) {
	if a, changed := Lose(newScene("a").a.Collapse(), "a"); !changed || a.Leader != "" {
		t.Errorf("got %+v", a)
	}
	if a, changed := Lose(newScene("a").a.Collapse(), "b"); changed {
		t.Errorf("another node's loss changed %+v", a)
	}
}

func TestLaterAssignmentWinsAfterARestore(t *testing.T) {
	at := func(generation uint64, leader string, lost ...string) brokerapi.Assignment {
		a := newScene("abc").a
		a.Leader, a.Generation, a.Replication.Lost = leader, generation, lost
		return a
	}
	for name, pair := range map[string][2]brokerapi.Assignment{
		"later leader stays": {Merge(at(5, "a"), at(8, "b")), at(8, "b")},
		"older snapshot":     {Merge(at(8, "b"), at(5, "a")), at(8, "b")},
		"losses accumulate":  {Merge(at(5, "a", "c"), at(8, "b", "a")), at(8, "b", "a", "c")},
	} {
		got, want := pair[0], pair[1]
		if got.Generation != want.Generation || got.Leader != want.Leader || !slices.Equal(got.Replication.Lost, want.Replication.Lost) {
			t.Errorf("%s: %+v %+v", name, got, got.Replication)
		}
	}
}
