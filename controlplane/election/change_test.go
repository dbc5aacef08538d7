// SPDX-License-Identifier: Apache-2.0

package election

import (
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

func TestSteps(t *testing.T) {
	const pending = "a has not yet applied the next change"
	move := func(s *scene, to string) *brokerapi.Replication {
		s.a = Start(s.a, strings.Split(to, ""), "", "test")
		return s.a.Replication
	}
	replace := func(s *scene, to string) { move(s, to).Move.From = []string{"a", "b", "c"} }
	damage := func(s *scene, nodes ...string) {
		for _, n := range nodes {
			s.beats[n].Damaged = []brokerapi.Loss{{Node: n, Reason: "checksum"}}
		}
	}
	check := func(s *scene, unchecked bool) {
		s.beats["a"].Progress = []brokerapi.Progress{{SetVersion: s.a.SetVersion(), Unchecked: unchecked}}
	}
	for _, tc := range []struct {
		members, step, blocked string
		arrange                func(*scene)
	}{
		{"abc", "proposed: d began to copy", pending, func(s *scene) { move(s, "abd") }},
		{"abc", "", "a has not yet reported on the move", func(s *scene) { move(s, "abd") }},
		{"abc", "", "d is down", func(s *scene) { move(s.silence("d"), "abd") }},
		{"abc", "", "d has not yet removed", func(s *scene) { move(s, "abd").Retired = []string{"d"} }},
		{"abc", "proposed: d stopped copying", pending, func(s *scene) { move(s, "abc").Learner = "d" }},
		{"abcd", "", awaitAdoption, func(s *scene) {
			move(s, "abd").Changing = true
			s.beats["a"].Progress = []brokerapi.Progress{{Generation: 4, Adopted: true}}
		}},
		{"abcd", "proposed: c left the replica set", pending, func(s *scene) { replace(s, "abd") }},
		{"abc", "", "a is checking its copy", func(s *scene) { move(s, "a") }},
		{"abc", "", "a is checking its copy", func(s *scene) { move(s, "a"); check(s, true) }},
		{"abc", "proposed: b left the replica set", pending, func(s *scene) { move(s, "a") }},
		{"abcd", "a hands the lead to b", "not yet handed", func(s *scene) { replace(s, "bcd") }},
		{"abcd", "", "without c", func(s *scene) { replace(s.silence("bd"), "abd") }},
		{"ab", "proposed: b left the replica set", pending, func(s *scene) { move(s.silence("b"), "a").Changing = true }},
		{"ab", "proposed: b left the replica set", pending, func(s *scene) {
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
		{"abc", "", "", func(s *scene) { s.beats["b"].Damaged = []brokerapi.Loss{{Node: "b", Repairing: true}} }},
	} {
		s := newScene(tc.members)
		tc.arrange(s)
		if tc.blocked == pending { // a proposal needs the leader's report on the current set
			check(s, false)
		}
		d := s.decide()
		if d.Changed != (tc.step != "") || !strings.HasSuffix(d.Reason, tc.step) || strings.Contains(d.Reason, ";") || !strings.Contains(d.Blocked, tc.blocked) {
			t.Errorf("Reason = %q and Blocked = %q, want %q and %q", d.Reason, d.Blocked, tc.step, tc.blocked)
		}
	}
}

func TestForcedMemberIsElectedAlone(t *testing.T) {
	s := newScene("abc").silence("ab")
	s.a = s.view().Force(s.a, "c", time.Unix(0, 0))
	if d := s.decide(); d.Changed || d.Blocked != noLeader {
		t.Fatalf("before c has elected itself: %+v", d)
	}
	won := s.a.WithoutPlan()
	won.Leader, won.Generation, won.Replication.LeaderStart = "c", won.Generation+1, "c"
	s.beats["c"].Assignments = []brokerapi.Assignment{won}
	a := s.decide().Assignment
	if a.Leader != "c" || !a.Replication.Forced || !slices.Equal(a.Replication.Abandoned, []string{"a", "b"}) {
		t.Errorf("%+v: %+v", a, a.Replication)
	}
}

func TestHealingSetsALostCopyAside(t *testing.T) {
	for _, diverged := range []bool{false, true} {
		s := newScene("abc")
		s.beats["c"].Losses = []brokerapi.Loss{{Node: "c", Diverged: diverged}}
		s.a = Start(s.decide().Assignment, []string{"a", "b", "c"}, "", control.MoveHeal)
		p := s.step().Proposal
		if p == nil || !slices.Equal(p.Members, []string{"a", "b"}) {
			t.Fatalf("diverged %t: the proposal is %+v", diverged, p)
		}
		applied := s.a.WithoutPlan()
		set := applied.Replication
		set.Version, set.Changing, set.Members, set.Copies, set.Lost = set.Version+1, true, p.Members, set.Copies[:2], nil
		s.beats["a"].Assignments, s.beats["c"].Losses = []brokerapi.Assignment{applied}, nil
		r := s.step()
		if !slices.Contains(r.Retired, "c") || !slices.Contains(r.Abandoned, "c") {
			t.Errorf("diverged %t: %+v", diverged, r)
		}
	}
}
