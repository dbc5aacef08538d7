// SPDX-License-Identifier: Apache-2.0

package raftdb

import (
	"cmp"
	"slices"

	"github.com/hashicorp/raft"
)

// This file decides who votes. It is pure; roster.go takes the steps.

// seat is a member or a server of Raft's configuration, as the leader sees it.
type seat struct {
	Member
	wanted bool // the catalog lists it
	added  bool // the configuration lists it, at its current address
	voter  bool
	leader bool
	fit    bool // the member follows this leader and has nearly all of the log
	absent bool // the member has been unfit for long enough to be replaced
}

type action int

const (
	none action = iota
	add         // without a vote; a voter keeps its vote and gets its new address
	promote
	demote
	remove
	handOver // the leadership
)

func (a action) String() string {
	return [...]string{"none", "add", "promote", "demote", "remove", "hand over to"}[a]
}

// nextStep returns one change towards one, three or five voters.
func nextStep(seats []seat) (action, Member) {
	for _, s := range seats {
		switch {
		case s.wanted && !s.added:
			return add, s.Member
		case !s.wanted && !s.voter:
			return remove, s.Member
		}
	}
	chosen := chooseVoters(seats)
	if len(chosen) == 0 {
		return none, Member{}
	}
	leaves := func(s seat) bool { return s.voter && !slices.Contains(chosen, s) }
	// Dropping a dead voter first never needs more members than are needed now.
	steps := []struct {
		action
		applies func(seat) bool
	}{
		{demote, func(s seat) bool { return leaves(s) && !s.fit }},
		{promote, func(s seat) bool { return !s.voter && slices.Contains(chosen, s) }},
		{demote, func(s seat) bool { return leaves(s) && !s.leader && s.Draining }},
		{demote, func(s seat) bool { return leaves(s) && !s.leader }},
	}
	for _, step := range steps {
		for i, s := range seats {
			if step.applies(s) && hasMajorityAfter(seats, i) {
				return step.action, s.Member
			}
		}
	}
	if slices.ContainsFunc(seats, func(s seat) bool { return s.leader && leaves(s) }) {
		if i := slices.IndexFunc(chosen, func(s seat) bool { return s.voter && s.fit }); i >= 0 {
			return handOver, chosen[i].Member
		}
	}
	return none, Member{}
}

// chooseVoters returns the members that should vote, or nil to leave the voters as they are.
func chooseVoters(seats []seat) []seat {
	var eligible []seat
	awaited, goneVoter := false, false
	for _, s := range seats {
		switch stays := s.wanted && !s.Draining; {
		case stays && (s.voter || (s.fit && !s.Starting)):
			eligible = append(eligible, s)
		case stays:
			awaited = true
		case s.voter && !s.fit:
			goneVoter = true
		}
	}
	// A wiped voter's successor is about to catch up. Until then the others all keep their votes, so
	// that each commit is still stored more than once.
	if awaited && goneVoter && len(eligible)%2 == 0 {
		return nil
	}
	slices.SortStableFunc(eligible, func(a, b seat) int { return cmp.Compare(a.rank(), b.rank()) })
	return eligible[:votersOf(len(eligible))]
}

// votersOf returns how many of that many members vote.
func votersOf(members int) int {
	for _, n := range []int{5, 3, 1} {
		if members >= n {
			return n
		}
	}
	return 0
}

// AwaitsVote reports whether a member has no vote, although one is vacant. The vote of a member that has
// been replaced is vacant, even while Raft still lists it.
func AwaitsVote(id string, members []Member, voters []string) bool {
	staying := slices.DeleteFunc(slices.Clone(members), func(m Member) bool { return m.Draining })
	if slices.Contains(voters, id) || !slices.ContainsFunc(staying, func(m Member) bool { return m.ID == id }) {
		return false
	}
	voting := 0
	for _, m := range members {
		if slices.Contains(voters, m.ID) {
			voting++
		}
	}
	return voting < votersOf(len(staying))
}

// rank orders the claims to a vote, best first.
func (s seat) rank() int {
	switch {
	case s.leader:
		return 0
	case s.voter && s.fit:
		return 1
	case s.voter && !s.absent:
		return 2
	case s.fit:
		return 3
	}
	return 4
}

// hasMajorityAfter reports whether most voters are fit once seats[changed] has gained or lost its
// vote. Raft uses a configuration before it is committed, so a change without a majority halts the
// catalog.
func hasMajorityAfter(seats []seat, changed int) bool {
	var voters, fit int
	for i, s := range seats {
		if s.voter != (i == changed) {
			voters++
			if s.fit {
				fit++
			}
		}
	}
	return fit > voters/2
}

func find(servers []raft.Server, id string) (raft.Server, bool) {
	for _, s := range servers {
		if string(s.ID) == id {
			return s, true
		}
	}
	return raft.Server{}, false
}
