// SPDX-License-Identifier: Apache-2.0

package election

import (
	"slices"
	"strings"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

// Latest returns a merged with the assignments that brokers report for its shard.
func (v *View) Latest(a brokerapi.Assignment) brokerapi.Assignment {
	for _, seen := range v.reports[a.Ref()].assignments {
		a, _ = a.Merge(seen)
	}
	return a
}

// follow is [View.Decide] for a shard whose replicas elect its leader.
func (v *View) follow(a brokerapi.Assignment) Decision {
	var reasons []string
	if a.Replication != nil {
		a, reasons = v.applyLosses(a)
	}
	if latest := v.Latest(a); latest != a {
		v.Leads[a.Leader]--
		v.Leads[latest.Leader]++
		a, reasons = latest, append(reasons, describe(a, latest))
	}
	blocked := ""
	if a.Replication != nil {
		c := change{v: v, a: a, Replication: *a.Replication}
		if blocked = c.plan(); len(reasons)+len(c.steps) > 0 {
			a, reasons = c.result(), append(reasons, c.steps...)
		}
	}
	return Decision{Assignment: a, Changed: len(reasons) > 0, Reason: strings.Join(reasons, "; "), Blocked: blocked}
}

// describe says what the replicas changed between two assignments.
func describe(older, newer brokerapi.Assignment) string {
	var parts []string
	if newer.Generation != older.Generation && newer.Leader != "" {
		parts = append(parts, newer.Leader+" was elected")
	}
	was, r := older.Expand().Replication, newer.Expand().Replication
	switch {
	case was == nil || !slices.Equal(was.Members, r.Members):
		parts = append(parts, "the replicas are "+strings.Join(r.Members, ","))
	case r.Learner != "" && r.Learner != was.Learner:
		parts = append(parts, r.Learner+" began to copy")
	case len(r.Lost) > len(was.Lost):
		parts = append(parts, "the lost copies are on "+strings.Join(r.Lost, ","))
	case r.Version != was.Version && !r.Changing:
		parts = append(parts, newer.Leader+" adopted the replica set")
	case len(parts) == 0:
		parts = append(parts, "the replicas changed the assignment")
	}
	return strings.Join(parts, "; ")
}

// plan updates the fields that the catalog owns, and returns what the move then waits for.
func (c *change) plan() (blocked string) {
	c.confirmDeletions()
	if Isolating(c.a) {
		c.keepRetired()
	}
	for _, m := range c.Abandoned {
		if c.Counts(m) { // see [Lose]
			c.Lost = with(c.Lost, m)
			c.did("%s lost its copy as it joined the replica set", m)
		}
	}
	if c.v.OnlyCopyDamaged(c.a) && isUnmoved(&c.Replication) { // the copy may be unable to lead
		c.Move = nil
		c.did("the damaged copy stays on %s", c.Members[0])
	}
	if c.a.Leader == "" || c.v.Due(c.a) != "" {
		if c.v.OnlyCopyDamaged(c.a) {
			return onlyCopyDamaged(c.Members[0])
		}
		return noLeader
	}
	if c.Move == nil && c.Learner != "" { // the catalog was restored from before the move
		c.Move = &brokerapi.Move{From: c.Members, To: c.Members, Reason: control.MoveCancel}
		c.did("%s is copying for an unknown move", c.Learner)
	}
	c.excludeDamaged()
	if c.Move != nil {
		blocked = c.propose()
	}
	c.chooseSuccessor()
	return blocked
}

// propose takes the move's next step on a copy of the set, and asks the leader for the difference.
// A proposal is never withdrawn, because the leader may already have applied it.
func (c *change) propose() (blocked string) {
	pending := c.a.Leader + " has not yet applied the next change of the replica set"
	if c.Proposal != nil {
		return pending
	}
	next := change{v: c.v, a: c.a, Replication: c.Replication}
	next.dropBrokenLearner()
	blocked = next.move()
	switch {
	case next.Version == c.Version:
		c.Move, c.steps = next.Move, append(c.steps, next.steps...)
		return blocked
	case c.v.Progress(c.a).SetVersion != c.a.SetVersion():
		// The broker of a single copy starts a generation for the move, which would void the proposal.
		return c.a.Leader + " has not yet reported on the move"
	}
	c.Proposal = &brokerapi.Proposal{Generation: c.a.Generation, Version: c.Version, Members: next.Members, Learner: next.Learner}
	if next.Learner != "" && next.Learner != c.Learner {
		c.Proposal.Disk = c.v.registered[next.Learner].Disk
	}
	c.did("proposed: %s", strings.Join(next.steps, ", "))
	return pending
}
