// SPDX-License-Identifier: Apache-2.0

package election

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"margay.dev/wire/control"
)

// This file tests only the rules in appointed.go. No other test uses its helpers.

// newAppointedScene returns a scene before the switch. Without a leader, an election is open.
func newAppointedScene(members, leader string) *scene {
	s := &scene{beats: map[string]*control.Heartbeat{}, leads: map[string]int{}, a: control.Assignment{
		Leader: leader, Generation: 5, Replication: &control.Replication{Members: strings.Split(members, ""), LeaderStart: leader},
	}}
	for _, m := range s.a.Replication.Members {
		s.nodes = append(s.nodes, control.Node{ID: m, Incarnation: control.Incarnation{StartID: m}})
		s.beats[m] = &control.Heartbeat{Node: m, Incarnation: control.Incarnation{StartID: m}}
	}
	return s
}

func (s *scene) reportLeaderless(nodes string) {
	for _, n := range nodes {
		s.beats[string(n)].Resignations = []control.Resignation{{Generation: 5}}
	}
}

func TestWhenElectionOpens(t *testing.T) {
	for _, tc := range []struct {
		name, members string
		opens         bool
		arrange       func(*scene)
	}{
		{"healthy", "abc", false, func(*scene) {}},
		{"leader is silent", "abc", false, func(s *scene) { s.silence("a") }},
		{"all are silent", "abc", false, func(s *scene) { s.silence("abc") }},
		{"four of five are silent", "abcde", false, func(s *scene) { s.silence("acde") }},
		{"one link is down", "abc", false, func(s *scene) { s.cut("b", "a") }},
		{"all links are down", "abc", false, func(s *scene) { s.cut("a", "bc").cut("b", "c") }},
		{"leader is dead", "abc", true, func(s *scene) { s.silence("a").cut("b", "a").cut("c", "a") }},
		{"one-way partition", "abc", true, func(s *scene) { s.cut("a", "bc") }},
		{"leader restarted", "abc", true, func(s *scene) { s.nodes[0].Incarnation.StartID = "again" }},
		{"leader resigned", "abc", true, func(s *scene) { s.beats["a"].Resignations = []control.Resignation{{Generation: 5}} }},
		{"silent leader does not lead", "abc", true, func(s *scene) { s.silence("a").reportLeaderless("bc") }},
		{"silent leader leads one follower", "abc", false, func(s *scene) { s.silence("a").reportLeaderless("b") }},
		{"live leader is still opening", "abc", false, func(s *scene) { s.reportLeaderless("bc") }},
		{"old resignation", "abc", false, func(s *scene) { s.beats["a"].Resignations = []control.Resignation{{Generation: 4}} }},
		{"follower resigned", "abc", false, func(s *scene) { s.beats["b"].Resignations = []control.Resignation{{Generation: 5}} }},
		{"leader lost its copy", "abc", true, func(s *scene) { s.beats["a"].Losses = []control.Loss{{Node: "a"}} }},
		{"follower accuses leader", "abc", false, func(s *scene) { s.beats["b"].Losses = []control.Loss{{Node: "a"}} }},
	} {
		s := newAppointedScene(tc.members, "a")
		tc.arrange(s)
		d := s.decide()
		if opened := d.Assignment.Leader == "" && d.Assignment.Generation == 6; opened != tc.opens || d.Changed != tc.opens {
			t.Errorf("%s: %+v", tc.name, d)
		}
		if len(s.a.Replication.Lost) > 0 {
			t.Errorf("%s: the input was modified", tc.name)
		}
	}
}

// A restarted voter may have been rolled back. An election that depends on its vote must not let
// followers truncate the batches of earlier generations.
func TestRestartedVoterDoesNotProveTheLeaderComplete(t *testing.T) {
	for restarted, want := range map[bool]uint64{false: 4, true: 5} {
		s := newAppointedScene("abc", "").vote("a", 4, 2).vote("b", 4, 1).silence("c")
		s.beats["b"].Votes[0].Restarted = restarted
		if a := s.decide().Assignment; a.Leader != "a" || a.Replication.CompleteSince != want {
			t.Errorf("restarted %t: leader %q is complete since generation %d, want a and %d",
				restarted, a.Leader, a.Replication.CompleteSince, want)
		}
	}
}

func TestChoiceOfLeader(t *testing.T) {
	unfit := func(s *scene) *scene {
		s.vote("a", 4, 9).vote("b", 4, 1).beats["a"].Unfit = "full"
		return s
	}
	for _, tc := range []struct {
		name, want string
		arrange    func(*scene)
	}{
		{"minority", "", func(s *scene) { s.vote("a", 4, 9) }},
		{"longest log", "b", func(s *scene) { s.vote("a", 4, 8).vote("b", 4, 9) }},
		{"generation before length", "b", func(s *scene) { s.vote("a", 3, 99).vote("b", 4, 9) }},
		{"fewest leads", "b", func(s *scene) { s.vote("a", 4, 9).vote("b", 4, 9).leads["a"] = 1 }},
		{"vote in an earlier election", "", func(s *scene) { s.vote("a", 3, 9).vote("b", 3, 9).beats["b"].Votes[0].Generation = 4 }},
		{"vote of a lost member", "", func(s *scene) { s.vote("a", 4, 9).vote("b", 0, 0).a.Replication.Lost = []string{"b"} }},
		{"lost member is longest", "a", func(s *scene) {
			s.vote("a", 4, 1).vote("b", 4, 9).vote("c", 4, 1).a.Replication.Lost = []string{"b"}
		}},
		{"vote of another process", "", func(s *scene) { s.vote("a", 4, 9).vote("b", 4, 9).beats["b"].Incarnation.Starts++ }},
		{"longest is isolated", "b", func(s *scene) { s.vote("a", 4, 9).vote("b", 4, 8).vote("c", 4, 7).cut("a", "bc") }},
		{"generation was used before", "", func(s *scene) { s.vote("a", 5, 9).vote("b", 4, 8) }},
		{"restarted voter waits", "", func(s *scene) { s.vote("a", 4, 1).vote("b", 4, 1).beats["a"].Votes[0].Restarted = true }},
		{"restarted voter with no vote to wait for", "a", func(s *scene) {
			s.vote("a", 4, 2).vote("b", 4, 1).silence("c").beats["a"].Votes[0].Restarted = true
		}},
		{"unfit waits", "", func(s *scene) { unfit(s) }},
		{"unfit after the wait", "a", func(s *scene) { unfit(s).overdue = true }},
		{"unfit with no vote to wait for", "a", func(s *scene) { unfit(s).silence("c") }},
		{"fit before longest", "c", func(s *scene) { unfit(s).vote("c", 4, 5) }},
	} {
		s := newAppointedScene("abc", "")
		tc.arrange(s)
		a := s.decide().Assignment
		if a.Leader != tc.want {
			t.Errorf("%s: elected %q, want %q", tc.name, a.Leader, tc.want)
		} else if r := a.Replication; a.Leader != "" && (a.Generation != 5 || r.LeaderStart != a.Leader || r.Elected != s.beats[a.Leader].Votes[0].Position) {
			t.Errorf("%s: generation %d, %+v", tc.name, a.Generation, r)
		}
	}
}

func TestLeaderHoldsEveryCommittedRecord(t *testing.T) {
	rng, elected := rand.New(rand.NewPCG(1, 2)), 0
	for range 5000 {
		members := "abcdefg"[:2+rng.IntN(6)]
		s := newAppointedScene(members, "")
		s.overdue = true
		r := s.a.Replication
		var lengths []uint64
		for _, m := range r.Members {
			length := rng.Uint64N(10)
			lengths = append(lengths, length)
			switch s.vote(m, 4, length); rng.IntN(8) {
			case 0:
				s.silence(m)
			case 1:
				r.Lost = append(r.Lost, m)
				s.vote(m, 0, 0)
			case 2, 3:
				s.beats[m].Unfit = "full"
			case 4:
				s.cut(m, members[rng.IntN(len(members)):])
			}
		}
		slices.Sort(lengths)
		committed := lengths[len(lengths)-r.Majority()]
		if a := s.decide().Assignment; a.Leader != "" {
			if elected++; a.Replication.Elected.Length < committed {
				t.Fatalf("elected %+v, but lengths were %v", a.Replication, lengths)
			}
		}
	}
	if elected < 1000 {
		t.Errorf("only %d elections finished", elected)
	}
}

func TestMergeAfterRestore(t *testing.T) {
	at := func(generation uint64, leader string, lost ...string) control.Assignment {
		a := newAppointedScene("abc", leader).a
		a.Generation, a.Replication.Lost = generation, lost
		return a
	}
	exceed := func(a control.Assignment, promised uint64) control.Assignment {
		a, _ = Exceed(a, promised)
		return a
	}
	for name, pair := range map[string][2]control.Assignment{
		"later leader stays":       {Merge(at(2, "a"), at(5, "b")), at(5, "b")},
		"older snapshot":           {Merge(at(5, "b"), at(4, "")), at(5, "b")},
		"open election is skipped": {Merge(at(2, "a"), at(5, "")), at(6, "")},
		"same election in both":    {Merge(at(5, ""), at(5, "")), at(6, "")},
		"losses accumulate":        {Merge(at(2, "a", "c"), at(5, "b", "a")), at(5, "b", "a", "c")},
		"promise ahead":            {exceed(at(2, "a"), 7), at(8, "")},
		"promise to the leader":    {exceed(at(7, "a"), 7), at(7, "a")},
	} {
		got, want := pair[0], pair[1]
		if got.Generation != want.Generation || got.Leader != want.Leader || !slices.Equal(got.Replication.Lost, want.Replication.Lost) {
			t.Errorf("%s: %+v %+v", name, got, got.Replication)
		}
	}
}

func TestStepsOfAnAppointedSet(t *testing.T) {
	move := func(s *scene, to string) *control.Replication {
		s.a = Start(s.a, strings.Split(to, ""), "", "test")
		return s.a.Replication
	}
	replace := func(s *scene, to string) { move(s, to).Move.From = []string{"a", "b", "c"} }
	damage := func(s *scene, nodes ...string) {
		for _, n := range nodes {
			s.beats[n].Damaged = []control.Loss{{Node: n, Reason: "checksum"}}
		}
	}
	check := func(s *scene, unchecked bool) {
		s.beats["a"].Progress = []control.Progress{{SetVersion: s.a.SetVersion(), Unchecked: unchecked}}
	}
	for _, tc := range []struct {
		members, step, blocked string
		arrange                func(*scene)
	}{
		{"abc", "d began to copy", "d is copying", func(s *scene) { move(s, "abd") }},
		{"abc", "", "d is down", func(s *scene) { move(s.silence("d"), "abd") }},
		{"abc", "", "d has not yet removed", func(s *scene) { move(s, "abd").Retired = []string{"d"} }},
		{"abc", "d stopped copying", awaitAdoption, func(s *scene) { move(s, "abc").Learner = "d" }},
		{"abcd", "", awaitAdoption, func(s *scene) {
			move(s, "abd").Changing = true
			s.beats["a"].Progress = []control.Progress{{SetVersion: control.SetVersion{Generation: 4}, Adopted: true}}
		}},
		{"abcd", "c left the replica set", awaitAdoption, func(s *scene) { replace(s, "abd") }},
		{"abc", "", "a is checking its copy", func(s *scene) { move(s, "a") }},
		{"abc", "", "a is checking its copy", func(s *scene) { move(s, "a"); check(s, true) }},
		{"abc", "b left the replica set", awaitAdoption, func(s *scene) { move(s, "a"); check(s, false) }},
		{"abcd", "a hands the lead to b", "not yet handed", func(s *scene) { replace(s, "bcd") }},
		{"abcd", "", "without c", func(s *scene) { replace(s.silence("bd"), "abd") }},
		{"ab", "b left the replica set", "", func(s *scene) { move(s.silence("b"), "a").Changing = true; check(s, false) }},
		{"ab", "b left the replica set", "", func(s *scene) {
			r := move(s, "b")
			r.Changing, r.Lost = true, []string{"b"}
		}},
		{"ab", "", "without b", func(s *scene) { move(s.silence("b"), "a"); damage(s, "a") }},
		{"ab", "", "", func(s *scene) { move(s.silence("c"), "abc").Lost = []string{"b"} }},
		{"abc", "a hands the lead to c", "", func(s *scene) { s.beats["a"].Stopping, s.beats["b"].Stopping = true, true }},
		{"abc", "a keeps the lead", "", func(s *scene) { s.a.Replication.Successor = "b" }},
		{"abc", "a hands the lead to c", "", func(s *scene) { damage(s, "a", "b") }},
		{"abc", "", "", func(s *scene) { damage(s, "a", "b", "c") }},
		{"abc", "has a damaged copy: checksum", "", func(s *scene) { damage(s, "b", "c") }},
		{"abc", "", "", func(s *scene) { s.beats["b"].Damaged = []control.Loss{{Node: "b", Repairing: true}} }},
	} {
		s := newAppointedScene("abcd", "a")
		s.a.Replication.Members = strings.Split(tc.members, "")
		tc.arrange(s)
		d := s.decide()
		if d.Changed != (tc.step != "") || !strings.HasSuffix(d.Reason, tc.step) || strings.Contains(d.Reason, ";") || !strings.Contains(d.Blocked, tc.blocked) {
			t.Errorf("Reason = %q and Blocked = %q, want %q and %q", d.Reason, d.Blocked, tc.step, tc.blocked)
		}
	}
}

func TestForcedMemberIsAppointedAlone(t *testing.T) {
	s := newAppointedScene("abc", "a").silence("ab")
	s.a.Generation--
	s.a = Force(s.a, "c")
	a := s.vote("c", 3, 7).decide().Assignment
	if a.Leader != "c" || !a.Replication.Forced || !slices.Equal(a.Replication.Abandoned, []string{"a", "b"}) {
		t.Errorf("%+v: %+v", a, a.Replication)
	}
}

func TestMergeNeverUndoesTheSwitch(t *testing.T) {
	s, old := newScene("abc"), newAppointedScene("abc", "").a
	old.Generation = 9
	for _, got := range []control.Assignment{Merge(old, s.a), Merge(s.a, old)} {
		if got != s.a {
			t.Errorf("got %+v", got)
		}
	}
}
