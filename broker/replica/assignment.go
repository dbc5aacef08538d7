// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"slices"
	"time"

	"margay.dev/internal/brokerapi"
)

// This file keeps and stores the newest assignment of a shard.

const releasedReason = "the log was in memory and has been released"

// Assignment returns the assignment that the replica acts on. It may be newer than the last one
// passed to [Core.Assign], and may change in any call that takes an [Env].
func (c *Core) Assignment() brokerapi.Assignment { return c.assigned }

// restore starts from the record of an earlier replica, if there is one.
func (c *Core) restore(r Record) {
	if !r.Assignment.Elects() {
		return
	}
	c.record = r
	c.assigned = r.Assignment.Expand()
	c.generation = max(c.generation, r.Assignment.Generation)
	// A memory log has lost what it confirmed. That is harmless only if no other member relied on it.
	heldCopy := r.Copy != brokerapi.Copy{} && r.Lost == ""
	if c.cfg.Empty && heldCopy && !c.isAlone() {
		c.record.Lost = releasedReason
		c.unsaved = true
	}
	c.lost = c.record.Lost
}

// isAlone reports whether no other broker can be or become the leader.
func (c *Core) isAlone() bool {
	set := c.assigned.Replication
	return len(set.Members) == 1 && !set.Changing
}

// Assign gives the replica the catalog's assignment, for which [brokerapi.Assignment.Elects] must be true.
// The replica takes its plan, and keeps the rest of a newer assignment that it knows.
func (c *Core) Assign(env Env, a brokerapi.Assignment) {
	next, _ := a.Merge(c.assigned)
	c.accept(env, next.Expand())
}

// learn merges an assignment that a peer sent.
func (c *Core) learn(env Env, seen brokerapi.Assignment) {
	if next, changed := c.assigned.Merge(seen); changed {
		c.accept(env, next.Expand())
	}
}

// accept switches to an assignment that someone else wrote, and which is no older than the current one.
func (c *Core) accept(env Env, next brokerapi.Assignment) {
	old := c.assigned
	newer := next.Compare(old) > 0
	c.fence(env, next.Generation)
	c.assigned = next
	if newer || !sameCopies(old.Replication, next.Replication) { // the plan alone is not stored
		c.record.Assignment = next.WithoutPlan()
		c.unsaved = true
		c.leader.announceAgain()
	}
	if newer { // the ballots so far were for another replica set or leader
		c.election.abandon()
	}
	if newer && next.Generation > old.Generation {
		c.election.forgetLeader()
	}
	c.checkCopy(env)
	c.save(env)
	if c.Leading() {
		c.updateFollowers()
		if newer { // a restored catalog has learned of a set that this leader did not write
			c.beginAdoption(env)
		}
	}
}

// sameCopies reports whether two sets of one version agree on their disks and losses.
func sameCopies(a, b *brokerapi.Replication) bool {
	return slices.Equal(a.Lost, b.Lost) && slices.Equal(a.Copies, b.Copies)
}

// checkCopy compares the copy that the assignment expects of this broker with the one that it has.
func (c *Core) checkCopy(env Env) {
	set := c.assigned.Replication
	expected := set.Copy(c.cfg.Node)
	if expected == (brokerapi.Copy{}) { // not a loss: a new leader may revoke the removal
		c.unfollow(env, NotMember)
		return
	}
	recorded := c.record.Copy != brokerapi.Copy{}
	// An earlier process may have confirmed batches without a record of its copy, under an appointed leader.
	released := c.cfg.Empty && c.cfg.Unregistered && !recorded && !set.Forced && !c.isAlone()
	if isLater(expected, c.record.Copy) { // nothing has been confirmed for it yet
		c.lost = "" // a loss concerned an earlier copy, or an operator has accepted it
		c.diverged = false
		c.record.Copy = expected
		c.record.Lost = ""
		c.unsaved = true
	}
	switch {
	case expected.Disk != c.cfg.Disk: // this directory lacks that copy's votes and batches
		c.Lose(env, "the copy was in another data directory")
	case expected != c.record.Copy: // the files now belong to a later copy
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
	if !c.unsaved {
		return true
	}
	if err := env.Store(c.record); err != nil {
		c.unfollow(env, DiskError)
		return false
	}
	c.unsaved = false
	return true
}

// retrySave is save, with a pause after each failure.
func (c *Core) retrySave(now time.Duration, env Env) {
	if now < c.saveAt {
		return
	}
	saved := c.save(env)
	if !saved {
		c.saveAt = now + retryDelay
	}
}

// mayFollow requires the leader's assignment to be stored. After a restart, the replica would otherwise
// vote in a replaced set, and not know whose lease it had granted.
func (c *Core) mayFollow(generation uint64) bool {
	return !c.unsaved && c.assigned.Generation == generation
}

// write stores an assignment that this replica has made as the leader, and switches to it. After a
// failure the assignment may still be on disk, so the caller must write no other in its generation.
func (c *Core) write(env Env, generation uint64, set brokerapi.Replication) error {
	record := c.record
	record.Assignment = brokerapi.Assignment{
		Log: c.cfg.Shard.Log, Shard: c.cfg.Shard.Shard, Leader: c.cfg.Node, Generation: generation, Replication: &set,
	}.WithoutPlan()
	if err := env.Store(record); err != nil {
		return err
	}
	c.record = record
	c.unsaved = false
	c.assigned, _ = c.assigned.Merge(record.Assignment) // keeps the plan
	return nil
}
