// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"slices"

	"margay.dev/internal/brokerapi"
)

// This file is how a leader changes its replica set, in the order in which it happens.
//
//  1. The leader checks the control plane's proposal, and stores the next assignment.
//  2. It announces that assignment. Each follower stores it and confirms.
//  3. Once a majority has stored it and flushed all that the log held in step 1, the set is adopted.
//     Only then may the members change again.

// setChangeDue reports whether [Core.Advance] would change the replica set.
func (c *Core) setChangeDue() bool {
	set := c.assigned.Replication
	return c.mayApply(set.Proposal) || (set.Changing && c.leader.adopted)
}

// changeSet writes the leader's next assignment, if one is due, and reports whether it tried.
func (c *Core) changeSet(env Env) bool {
	set := c.assigned.Replication
	var next brokerapi.Replication
	switch {
	case c.mayApply(set.Proposal):
		next = applyProposal(*set, set.Proposal)
	case set.Changing && c.leader.adopted: // tell the control plane and the retired members
		next = *set
		next.Version++
		next.Changing = false
		next.Forced = false
	default:
		return false
	}
	if err := c.write(env, c.generation, next); err != nil {
		// The assignment may be on disk, so another one of this version must not follow.
		c.Fail(env, "store the replica set: "+err.Error())
		return true
	}
	c.updateFollowers()
	c.leader.announceAgain()
	if next.Changing {
		c.beginAdoption(env)
	}
	return true
}

// mayApply reports whether the leader may apply a proposal now. It does not trust the catalog, which
// may have been restored from a backup.
func (c *Core) mayApply(p *brokerapi.Proposal) bool {
	if p == nil {
		return false
	}
	set := c.assigned.Replication
	if p.Generation != c.generation || p.Version != set.Version { // the control plane judged another set
		return false
	}
	added := missingFrom(set.Members, p.Members)
	removed := missingFrom(p.Members, set.Members)
	switch {
	case slices.Contains(removed, c.cfg.Node): // a leader is in every majority, and so hands over first
		return false
	case slices.Contains(set.Members, p.Learner) || slices.Contains(p.Members, p.Learner): // a learner is no member
		return false
	case len(added) > 0 && added[0] != set.Learner: // only the learner has a copy
		return false
	case len(added)+len(removed) > 1: // majorities of the two sets might not overlap
		return false
	case len(added)+len(removed) == 0: // only the learner changes, and it is in no majority
		return true
	case c.leader.adopted: // no earlier set can elect a leader
		return true
	}
	// A leader that was alone is in every majority since, so it may undo an addition that is stuck.
	return c.leader.wasAlone && len(p.Members) == 1
}

func applyProposal(set brokerapi.Replication, p *brokerapi.Proposal) brokerapi.Replication {
	next := set
	next.Members = slices.Compact(slices.Sorted(slices.Values(p.Members)))
	next.Learner = p.Learner
	next.Version++
	next.Changing = true
	removed := missingFrom(p.Members, set.Members)
	next.Lost = missingFrom(removed, set.Lost)
	next.Copies = nil
	holders := append(slices.Clone(next.Members), next.Learner)
	slices.Sort(holders)
	for _, node := range holders {
		if held := set.Copy(node); held != (brokerapi.Copy{}) {
			next.Copies = append(next.Copies, held)
		} else if node != "" { // a new learner
			next.Copies = append(next.Copies, brokerapi.Copy{Node: node, Disk: p.Disk, Generation: p.Generation, Version: next.Version})
		}
	}
	return next
}

// missingFrom returns the nodes that set does not contain.
func missingFrom(set, nodes []string) (missing []string) {
	for _, node := range nodes {
		if !slices.Contains(set, node) {
			missing = append(missing, node)
		}
	}
	return missing
}

// beginAdoption makes the leader wait for a majority that has the current assignment and log.
func (c *Core) beginAdoption(env Env) {
	l := &c.leader
	l.adopting = c.record.Assignment
	l.adoptAt = env.State().End.Length
	l.adopted = false
	for i := range l.followers {
		l.followers[i].hasSet = false
	}
}

// announceAgain makes the leader send its assignment to every follower.
func (l *leader) announceAgain() {
	for i := range l.followers {
		l.followers[i].announcedSet = false
	}
}

// announce sends the assignment to a follower that may lack it. If it returns false, the leader must send
// that follower nothing else.
func (c *Core) announce(env Env, f *follower) bool {
	if !f.announcedSet {
		f.announcedSet = c.request(env, f, &Message{Kind: Announce, Election: &Election{Assignment: c.record.Assignment}})
	}
	return f.announcedSet
}

// confirmStored responds to a leader's announcement, which has been merged. If the replica cannot
// confirm, it stays silent: it will refuse the leader's probe.
func (c *Core) confirmStored(env Env, from Session, m *Message) {
	if m.Round == 0 { // the sender wants no response
		return
	}
	if c.lost != "" || !c.assigned.Replication.Holds(c.cfg.Node) { // it is in no majority
		return
	}
	saved := c.save(env)
	if !saved { // after a restart, it would vote in the earlier set
		return
	}
	self := env.Broker(c.cfg.Node)
	response := stored{
		Assignment: c.record.Assignment, Unfit: self.Unfit, Damaged: self.Damaged,
		generation: m.Generation,
		round:      m.Round,
		promised:   c.generation,
	}
	env.Send(from, response.message(m.Shard))
}

// noteStored records that a follower has the assignment.
func (c *Core) noteStored(env Env, from Session, s stored) {
	// A follower with a later promise may have elected a leader in the earlier set before it stored
	// this one.
	c.fence(env, s.promised)
	f := c.leader.follower(from.Peer)
	if f == nil || from != f.session || s.generation != c.generation {
		return
	}
	if s.Assignment.Compare(c.leader.adopting) >= 0 {
		f.hasSet = true
	}
	f.unfit = s.Unfit || s.Damaged
}

// checkAdoption counts only the followers that have stored the set. Once it is adopted, no election
// can succeed in an earlier set, and every majority of this one holds what earlier sets committed.
func (c *Core) checkAdoption() {
	l := &c.leader
	if l.adopted {
		return
	}
	flushed := c.onMajority(l.log.Flushed, func(f *follower) uint64 {
		if !f.hasSet {
			return 0
		}
		return f.confirmed
	})
	if flushed >= l.adoptAt {
		l.adopted = true
		l.wasAlone = len(c.assigned.Replication.Members) == 1
	}
}

// excludeLost adds the members that have lost confirmed batches to the assignment, so that elections
// do without them even if the control plane is down.
func (c *Core) excludeLost(env Env) {
	for i := 0; i < len(c.leader.followers); i++ { // learn may change the followers
		f := &c.leader.followers[i]
		if f.lost == "" || !c.assigned.Replication.Counts(f.node) {
			continue
		}
		set := *c.assigned.Replication
		set.Lost = []string{f.node} // the merge adds the earlier losses
		next := c.assigned
		next.Replication = &set
		c.learn(env, next)
	}
}

// reportsLoss keeps a member that the leader itself has excluded, because the catalog may not know yet.
func (c *Core) reportsLoss(f *follower) bool {
	return f.lost != "" && slices.Contains(c.assigned.Replication.Members, f.node)
}
