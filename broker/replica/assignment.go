// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"slices"
	"time"

	"margay.dev/wire/control"
)

// This file keeps the newest assignment of a shard whose replicas elect the leader, and lets that
// leader change it.

const releasedReason = "the log was in memory and has been released"

// Assignment returns the assignment that the replica acts on. If the replicas elect the leader, it may
// be newer than the last one passed to [Core.Assign], and may change in any call that takes an [Env].
func (c *Core) Assignment() control.Assignment { return c.assigned }

func (c *Core) elects() bool { return c.assigned.Elects() }

// restore starts from the record of an earlier replica.
func (c *Core) restore(r Record) {
	if !r.Assignment.Elects() {
		return
	}
	c.record, c.assigned = r, r.Assignment.Expand()
	c.generation = max(c.generation, r.Assignment.Generation)
	if c.cfg.Empty && r.Copy != (control.Copy{}) && r.Lost == "" && !c.isAlone() {
		c.record.Lost, c.unsaved = releasedReason, true
	}
	c.lost = c.record.Lost
}

// isAlone reports whether no other broker can be or become the leader.
func (c *Core) isAlone() bool {
	set := c.assigned.Replication
	return len(set.Members) == 1 && !set.Changing
}

// learn merges an assignment that a peer sent.
func (c *Core) learn(env Env, seen control.Assignment) {
	if next, changed := c.assigned.Merge(seen); changed {
		c.accept(env, next.Expand())
	}
}

// accept switches to an assignment that someone else wrote, and which is no older than the current one.
func (c *Core) accept(env Env, next control.Assignment) {
	old := c.assigned
	newer := next.Compare(old) > 0
	c.fence(env, next.Generation)
	c.assigned = next
	if newer || !slices.Equal(old.Replication.Lost, next.Replication.Lost) {
		c.record.Assignment, c.unsaved = next.WithoutPlan(), true
		for i := range c.leader.followers {
			c.leader.followers[i].announcedSet = false
		}
	}
	if newer {
		c.election.restart(next.Generation > old.Generation)
	}
	c.checkCopy(env)
	c.save(env)
	if c.Leading() {
		c.updateFollowers()
		if newer { // the catalog has switched the shard to elections among its replicas
			c.beginAdoption(env)
		}
	}
}

// checkCopy compares the copy that the assignment expects of this broker with the one that it has.
func (c *Core) checkCopy(env Env) {
	set := c.assigned.Replication
	expected := set.Copy(c.cfg.Node)
	if expected == (control.Copy{}) { // not a loss: a new leader may revoke the removal
		c.unfollow(env, NotMember)
		return
	}
	// A process that ended before it stored the switch to elections has left no record of its copy.
	released := c.cfg.Empty && c.cfg.Unregistered && c.record.Copy == control.Copy{} && !set.Forced && !c.isAlone()
	if isLater(expected, c.record.Copy) { // nothing has been confirmed for it yet
		if c.record.Copy != (control.Copy{}) || set.Forced {
			c.lost, c.diverged = "", false
		}
		c.record.Copy, c.record.Lost, c.unsaved = expected, c.lost, true
	}
	switch {
	case expected.Disk != c.cfg.Disk:
		c.Lose(env, "the copy was in another data directory")
	case expected != c.record.Copy:
		c.Lose(env, "the replica set lists a copy that has since been replaced")
	case released:
		c.Lose(env, releasedReason)
	case slices.Contains(set.Lost, c.cfg.Node):
		c.Lose(env, "this copy was excluded from the replica set")
	}
}

// save stores the record if it has changed, and reports whether it is durable. Until then, the replica
// does not follow, vote or take the lead.
func (c *Core) save(env Env) bool {
	if c.unsaved = c.unsaved && env.(Elector).Store(c.record) != nil; c.unsaved {
		c.unfollow(env, DiskError)
	}
	return !c.unsaved
}

// write stores an assignment that this replica has made as the leader, and switches to it. After a
// failure the assignment may still be on disk, so the caller must write no other in its generation.
func (c *Core) write(env Env, generation uint64, set control.Replication) error {
	record := c.record
	record.Assignment = control.Assignment{
		Log: c.cfg.Shard.Log, Shard: c.cfg.Shard.Shard, Leader: c.cfg.Node, Generation: generation, Replication: &set,
	}.WithoutPlan()
	if err := env.(Elector).Store(record); err != nil {
		return err
	}
	c.record, c.unsaved = record, false
	c.assigned, _ = c.assigned.Merge(record.Assignment)
	return nil
}

func (c *Core) announcement() *Message {
	return &Message{Kind: Announce, Election: &Election{Assignment: c.record.Assignment}}
}

// announce sends the assignment to a follower that may lack it, and reports whether it has been sent.
func (c *Core) announce(env Env, f *follower) bool {
	f.announcedSet = f.announcedSet || !c.elects() || c.request(env, f, c.announcement())
	return f.announcedSet
}

// confirmStored responds to a leader's announcement, which has been merged.
func (c *Core) confirmStored(env Env, from Session, m *Message) {
	if m.Round == 0 || c.lost != "" || !c.assigned.Replication.Holds(c.cfg.Node) || !c.save(env) {
		return // the leader's probe is refused
	}
	self := env.(Elector).Broker(c.cfg.Node)
	env.Send(from, &Message{
		Kind: Stored, Shard: m.Shard, Generation: m.Generation, Round: m.Round, Mark: c.generation,
		Election: &Election{Assignment: c.record.Assignment, Unfit: self.Unfit, Damaged: self.Damaged},
	})
}

// noteStored records that a follower has the assignment, unless it has voted against this leader.
func (c *Core) noteStored(env Env, from Session, m *Message) {
	c.fence(env, m.Mark)
	if f := c.leader.follower(from.Peer); f != nil && from == f.session && m.Generation == c.generation {
		f.hasSet = f.hasSet || m.Election.Assignment.Compare(c.leader.adopting) >= 0
		f.unfit = m.Election.Unfit || m.Election.Damaged
	}
}

// beginAdoption makes the leader wait for a majority that has the current assignment and log.
func (c *Core) beginAdoption(env Env) {
	l := &c.leader
	l.adopting, l.adoptAt, l.adopted = c.record.Assignment, env.State().End.Length, false
	for i := range l.followers {
		l.followers[i].hasSet = false
	}
}

// checkAdoption notes when the leader has adopted its replica set. From then on, no election can
// succeed in an earlier set, and every majority of this one holds what earlier sets committed.
func (c *Core) checkAdoption(flushed uint64) {
	l := &c.leader
	flushed = c.onMajority(flushed, func(f *follower) uint64 {
		if !f.hasSet {
			return 0
		}
		return f.confirmed
	})
	if flushed >= l.adoptAt {
		l.adopted, l.wasAlone = true, len(c.assigned.Replication.Members) == 1
	}
}

// changeSet writes the leader's next assignment, if one is due, and reports whether it tried.
func (c *Core) changeSet(env Env) bool {
	set := c.assigned.Replication
	var next control.Replication
	switch {
	case c.mayApply(set.Proposal):
		next = applyProposal(*set, set.Proposal)
	case set.Changing && c.leader.adopted:
		next = *set
		next.Version, next.Changing, next.Forced = set.Version+1, false, false
	default:
		return false
	}
	if err := c.write(env, c.generation, next); err != nil {
		c.Fail(env, "store the replica set: "+err.Error())
		return true
	}
	c.updateFollowers()
	for i := range c.leader.followers {
		c.leader.followers[i].announcedSet = false
	}
	if next.Changing {
		c.beginAdoption(env)
	}
	return true
}

// mayApply reports whether the leader may apply a proposal now. It does not trust the catalog, which
// may have been restored from a backup.
func (c *Core) mayApply(p *control.Proposal) bool {
	set := c.assigned.Replication
	if p == nil || p.Generation != c.generation || p.Version != set.Version {
		return false
	}
	added, removed := missingFrom(set.Members, p.Members), missingFrom(p.Members, set.Members)
	switch {
	case slices.Contains(removed, c.cfg.Node) || slices.Contains(set.Members, p.Learner) || slices.Contains(p.Members, p.Learner):
		return false
	case len(added) > 0 && added[0] != set.Learner:
		return false
	case len(added)+len(removed) > 1: // majorities of the two sets might not overlap
		return false
	case len(added)+len(removed) == 0:
		return true
	}
	// A leader that was alone is in every majority since, so it may undo an addition that is stuck.
	return c.leader.adopted || c.leader.wasAlone && len(p.Members) == 1
}

func applyProposal(set control.Replication, p *control.Proposal) control.Replication {
	next := set
	next.Members, next.Learner = slices.Compact(slices.Sorted(slices.Values(p.Members))), p.Learner
	next.Version, next.Changing, next.Copies = set.Version+1, true, nil
	next.Lost = missingFrom(missingFrom(p.Members, set.Members), set.Lost)
	for _, node := range slices.Sorted(slices.Values(append(slices.Clone(next.Members), next.Learner))) {
		if held := set.Copy(node); held != (control.Copy{}) {
			next.Copies = append(next.Copies, held)
		} else if node != "" {
			next.Copies = append(next.Copies, control.Copy{Node: node, Disk: p.Disk, Generation: p.Generation, Version: next.Version})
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

// excludeLost adds the members that have lost confirmed batches to the assignment, so that elections
// do without them even if the control plane is down.
func (c *Core) excludeLost(env Env) {
	for i := 0; i < len(c.leader.followers); i++ {
		if f, set := &c.leader.followers[i], c.assigned.Replication; f.lost != "" && set.Counts(f.node) {
			next, lost := c.assigned, *set
			lost.Lost, next.Replication = []string{f.node}, &lost
			c.learn(env, next)
		}
	}
}

// lead does an elected leader's work, and returns the time at which it must be called again.
func (c *Core) lead(now time.Duration, env Env) time.Duration {
	c.excludeLost(env)
	for c.Leading() {
		wake := c.replicate(now, env)
		if !c.changeSet(env) {
			return earliest(wake, c.resignIfCutOff(now, env))
		}
	}
	return 0
}

// earliest returns the earlier of two times, where zero means never.
func earliest(a, b time.Duration) time.Duration {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}
