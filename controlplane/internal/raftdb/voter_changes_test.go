// SPDX-License-Identifier: Apache-2.0

package raftdb

import (
	"slices"
	"testing"

	"github.com/hashicorp/raft"
)

// replacement is four members, of which the spare is to take the vote of the one that is leaving.
type replacement struct {
	*lab
	first, staying, leaving, spare *host // first was the leader at the start
}

func newReplacement(t *testing.T) replacement {
	l := newLab(t, 4)
	l.members.Store(nil)
	leader, others := l.split()
	voters := leader.db.Load().Voters()
	i := slices.IndexFunc(others, func(h *host) bool { return !slices.Contains(voters, h.self.ID) })
	spare := others[i]
	others = slices.Delete(others, i, i+1)
	return replacement{lab: l, first: leader, staying: others[0], leaving: others[1], spare: spare}
}

// commit repeats a change of the voters until a leader has committed it.
func (r replacement) commit(step action, h *host) {
	r.await("a change of the voters", func() bool {
		leader := r.leader()
		if leader == nil {
			return false
		}
		if leader == h { // like [nextStep], never demote the leader
			leader.db.Load().take(handOver, r.first.self)
			return false
		}
		return leader.db.Load().take(step, h.self).Error() == nil
	})
}

func TestMemberVotesForAVoterThatItDoesNotKnow(t *testing.T) {
	t.Parallel()
	r := newReplacement(t)
	r.staying.stop()
	r.commit(promote, r.spare)
	r.commit(demote, r.leaving)
	r.write(r.spare, "a")
	r.first.stop()
	r.leaving.stop()

	r.start(r.staying) // it and the spare are two of the three voters
	r.write(r.staying, "b")
	r.expect(r.staying, "a", "b")
}

func TestMemberWithoutAVoteStoresOnlyCommittedEntries(t *testing.T) {
	t.Parallel()
	r := newReplacement(t)
	r.write(r.first, "a")
	r.staying.disk.full.Store(true)
	r.leaving.disk.full.Store(true)
	r.await("several attempts to store an entry", func() bool {
		if leader := r.leader(); leader != nil {
			leader.db.Load().raft.Barrier(leaderWait) // appends one
		}
		return r.staying.disk.refused.Load() >= 6
	})
	stored := r.spare.db.Load().raft.LastIndex()
	if !slices.ContainsFunc(r.hosts, func(h *host) bool { return h.db.Load().raft.CommitIndex() >= stored }) {
		t.Errorf("the member without a vote has stored entry %d, which has not committed", stored)
	}
}

func TestLeaderIsReplacedDuringADemotion(t *testing.T) {
	t.Parallel()
	r := newReplacement(t)
	r.commit(promote, r.spare)
	for _, h := range r.hosts {
		r.await("four voters", func() bool { return len(h.db.Load().Voters()) == 4 })
	}
	lagging := []*host{r.staying, r.spare} // so only the member that loses its vote could store the change
	for _, h := range lagging {
		h.disk.full.Store(true)
	}
	db := r.first.db.Load()
	db.take(demote, r.leaving.self)
	r.await("several attempts to store the demotion", func() bool {
		return r.spare.disk.refused.Load() >= 3 || db.raft.State() != raft.Leader
	})
	for _, h := range lagging {
		h.stop() // or it would store the change once it has space
		h.disk.full.Store(false)
	}
	r.first.stop()

	for _, h := range lagging {
		r.start(h)
	}
	r.write(r.staying, "a")
	r.expect(r.leaving, "a")
}
