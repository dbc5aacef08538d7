// SPDX-License-Identifier: Apache-2.0

package election

import (
	"slices"
	"testing"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

// step stores the next decision, given that the leader reports on the current set.
func (s *scene) step() *brokerapi.Replication {
	s.beats["a"].Progress = []brokerapi.Progress{{SetVersion: s.a.SetVersion(), Adopted: true, CaughtUp: true}}
	s.a = s.decide().Assignment
	return s.a.Replication
}

// report makes a report the next version of the set, with d as a learner or a member.
func (s *scene) report(learner string, members ...string) {
	a, r := s.a, *s.a.Replication
	r.Version, r.Learner, r.Members = r.Version+1, learner, members
	if r.Copy("d").Node == "" {
		r.Copies = append(slices.Clone(r.Copies), brokerapi.Copy{Node: "d", Disk: "disk of d", Version: r.Version})
	}
	a.Replication = &r
	s.beats["a"].Assignments = []brokerapi.Assignment{a}
}

func TestCatalogNeverReplacesAnElectedLeader(t *testing.T) {
	s := newScene("abc").silence("a").cut("b", "a").cut("c", "a").vote("b", 5, 9).vote("c", 5, 9)
	if d := s.decide(); d.Changed || d.Blocked != noLeader {
		t.Errorf("got %+v", d)
	}
}

func TestProposalOutlivesItsGoal(t *testing.T) {
	s := newScene("abc")
	s.a = Start(s.a, []string{"a", "b", "d"}, "", "test")
	if r := s.step(); r.Proposal == nil || r.Proposal.Disk != "disk of d" || r.Learner != "" || r.Version != 0 {
		t.Fatalf("the first step is %+v with %+v", r, r.Proposal)
	}
	s.a = Start(s.a, []string{"a", "b", "c"}, "", control.MoveCancel)
	if r := s.step(); r.Move == nil || r.Proposal == nil {
		t.Fatalf("the move ended while the leader could still add d: %+v", r)
	}
	s.report("d", "a", "b", "c")
	s.step()
	if p := s.step().Proposal; p == nil || p.Learner != "" || p.Version != 1 {
		t.Errorf("d is not dropped: %+v", p)
	}
}

func TestLearnerThatIsWipedAsItJoinsIsLost(t *testing.T) {
	s := newScene("abc")
	s.a = Start(s.a, []string{"a", "b", "d"}, "", "test")
	s.report("d", "a", "b", "c")
	s.step()
	s.report("", "a", "b", "c", "d")
	s.a, _ = Wipe(s.a, "d")
	if r := s.step(); !slices.Contains(r.Members, "d") || r.Counts("d") {
		t.Errorf("got %+v", r)
	}
}

func TestRestoredCatalogDropsAnUnknownLearner(t *testing.T) {
	s := newScene("abc")
	s.report("d", "a", "b", "c")
	s.step()
	if p := s.step().Proposal; p == nil || p.Learner != "" {
		t.Errorf("got %+v", p)
	}
}

func TestForcedGenerationIsFarAhead(t *testing.T) {
	s := newScene("abc")
	if a := NewView(s.nodes, nil).Force(s.a, "d", time.Unix(0, 0)); a.Generation < 1<<20 || a.Replication.Copy("d").Disk != "disk of d" {
		t.Errorf("with a wrong clock: %+v, %+v", a, a.Replication)
	}
}

func TestLateReportDoesNotExcludeARebuiltCopy(t *testing.T) {
	for name, report := range map[string]func(*scene, []brokerapi.Loss){
		"own loss":      func(s *scene, l []brokerapi.Loss) { s.beats["d"].Losses = l },
		"leader's loss": func(s *scene, l []brokerapi.Loss) { s.beats["a"].Losses = l },
		"damage":        func(s *scene, l []brokerapi.Loss) { s.beats["d"].Damaged = l },
	} {
		t.Run(name, func(t *testing.T) {
			s := newScene("abc")
			s.report("", "a", "b", "c", "d")
			current := s.step().Copy("d")
			report(s, []brokerapi.Loss{{Node: "d", Copy: brokerapi.Copy{Node: "d", Disk: current.Disk}}})
			if r := s.step(); !r.Counts("d") {
				t.Fatalf("a report on an earlier copy excluded d: %+v", r)
			}
			report(s, []brokerapi.Loss{{Node: "d", Copy: current}})
			if r := s.step(); r.Counts("d") {
				t.Errorf("a report on the current copy was ignored: %+v", r)
			}
		})
	}
}
