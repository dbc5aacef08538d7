// SPDX-License-Identifier: Apache-2.0

package election

import (
	"cmp"
	"fmt"
	"slices"

	"margay.dev/internal/brokerapi"
)

// change takes a shard that has a leader one step towards the goal of its move:
//
//  1. A new broker copies the log as the learner.
//  2. When it has caught up, it becomes a member.
//  3. If the leader is to leave, it hands over to a member that stays.
//  4. The old member is retired and deletes its copy.
//
// Two rules make this safe. Each step adds or removes one member, so every majority of the new set
// overlaps every majority of the old one, whichever of the two the leader knows. And the next step
// waits until the leader has adopted the new set, after which the old one no longer matters.
type change struct {
	brokerapi.Replication // the next state
	v                     *View
	a                     brokerapi.Assignment // the current state
	steps                 []string
}

func (c *change) did(format string, args ...any) {
	c.steps = append(c.steps, fmt.Sprintf(format, args...))
}

func (c *change) confirmDeletions() {
	for _, x := range c.v.reports[c.a.Ref()].deleted {
		if x.report == c.a.SetVersion() && slices.Contains(c.Retired, x.node) {
			c.Retired, c.Abandoned = without(c.Retired, x.node), without(c.Abandoned, x.node)
			c.did("%s removed its copy", x.node)
		}
	}
}

func (c *change) chooseSuccessor() {
	if next := c.successor(); next != c.Successor {
		if c.Successor = next; next == "" {
			c.did("%s keeps the lead", c.a.Leader)
		} else {
			c.v.Leads[next]++
			c.did("%s hands the lead to %s", c.a.Leader, next)
		}
	}
}

// result returns the next assignment. A settled set of one becomes a shard with one copy again.
func (c *change) result() brokerapi.Assignment {
	a := c.a
	a.Replication = new(c.Replication)
	return collapse(a)
}

func collapse(a brokerapi.Assignment) brokerapi.Assignment {
	if a.Leader == "" || !isSingle(a.Replication) {
		return a
	}
	return a.Collapse()
}

func isSingle(r *brokerapi.Replication) bool {
	return len(r.Members) == 1 && len(r.Lost)+len(r.Retired) == 0 && r.Move == nil && r.Proposal == nil && r.Learner == "" && !r.Changing
}

// isUnmoved reports whether a shard with one copy is to stay on its broker, and no other broker holds
// any of it.
func isUnmoved(r *brokerapi.Replication) bool {
	rest := *r
	rest.Move = nil
	return r.Move != nil && slices.Equal(r.Move.To, r.Members) && isSingle(&rest)
}

// dropBrokenLearner retires a learner whose copy is damaged or lost.
func (c *change) dropBrokenLearner() {
	learner, reports := c.Learner, c.v.reports[c.a.Ref()]
	if learner == "" {
		return
	}
	reason, broken := "it lost its copy", slices.Contains(c.Abandoned, learner)
	for _, x := range slices.Concat(reports.damaged, reports.losses) {
		if isOfAnotherCopy(x.report, c.a) {
			continue
		}
		if cmp.Or(x.report.Node, x.node) == learner && (x.node == learner || x.node == c.a.Leader) && !x.report.Repairing {
			reason, broken = x.report.Reason, true
		}
	}
	if broken {
		retire(&c.Replication, learner)
		c.did("%s must restart copying the shard: %s", learner, reason)
	}
}

// excludeDamaged marks a damaged follower as lost if the shard can do without it. Otherwise the copy
// stays: its readable parts may be the only ones left. A copy that is repairing itself stays too.
func (c *change) excludeDamaged() {
	for _, x := range c.v.reports[c.a.Ref()].damaged {
		if x.report.Repairing || isOfAnotherCopy(x.report, c.a) {
			continue
		}
		others := func(m string) bool { return m != x.node && c.v.inSync(c.a, m) }
		if !c.Changing && c.Counts(x.node) && !c.v.damaged(c.a.Ref(), c.a.Leader) && majority(&c.Replication, others) {
			c.Lost = with(c.Lost, x.node)
			c.did("%s has a damaged copy: %s", x.node, x.report.Reason)
		}
	}
}

const (
	awaitAdoption  = "a majority has not yet confirmed the last change of the replica set"
	noLeader       = "the shard has no leader"
	storeUnchecked = " has not yet passed its check of the store of tiered streams"
)

func onlyCopyDamaged(node string) string {
	return "the only copy, on " + node + ", is damaged; see `margay log repair`"
}

func (c *change) move() (blocked string) {
	to := c.Move.To
	if c.Learner != "" && !slices.Contains(to, c.Learner) {
		c.did("%s stopped copying", c.Learner)
		retire(&c.Replication, c.Learner)
	}
	others, leaderOnly := without(c.Members, c.a.Leader), slices.Equal(to, []string{c.a.Leader})
	if len(others) == 1 && (leaderOnly || !c.Counts(others[0])) && c.canRemove(others[0]) {
		// The leader holds everything committed, so a set of only the leader needs no adoption first.
		// This frees a one-copy shard whose destination failed just after joining.
		retire(&c.Replication, others[0])
		c.did("%s left the replica set", others[0])
	}
	if c.Changing {
		return awaitAdoption
	}
	for _, m := range c.removable() {
		if c.canRemove(m) {
			retire(&c.Replication, m)
			c.did("%s left the replica set", m)
			return awaitAdoption
		}
		blocked = "without " + m + ", no majority of the replicas would be intact and in sync"
		if c.awaitsCheck() {
			blocked = c.a.Leader + " is checking its copy before " + m + " may leave"
		}
	}
	if c.Learner != "" {
		return c.promote()
	}
	for _, m := range to {
		switch {
		case slices.Contains(c.Members, m):
		case !c.v.Live(m):
			blocked = m + " is down"
		case slices.Contains(c.Retired, m):
			blocked = m + " has not yet removed its old copy"
		default:
			c.Learner, c.Version, c.Changing = m, c.Version+1, true
			c.did("%s began to copy", m)
			return m + " is copying"
		}
	}
	switch {
	case blocked != "":
		return blocked
	case !slices.Contains(to, c.a.Leader):
		return c.a.Leader + " has not yet handed the lead to a replica that is in sync"
	case c.Move.Leader != c.a.Leader && c.v.fit(c.a.Ref(), c.Move.Leader):
		return c.Move.Leader + " has not yet caught up and taken the lead"
	case c.Move.Leader != c.a.Leader && c.v.awaits(c.a.Ref(), c.Move.Leader):
		return c.Move.Leader + storeUnchecked
	case c.Move.Reason == MoveIsolate: // or the planner would add copies at once
		return "`margay tier recover` has not yet continued"
	}
	c.finishMove()
	return ""
}

func (c *change) finishMove() {
	wanted := c.Move.Leader
	c.Move = nil
	c.did("the move is complete")
	switch {
	case wanted == "" || wanted == c.a.Leader:
	case c.v.Live(wanted) && c.v.avoids(c.a.Ref(), wanted):
		c.did("%s did not take the lead, because it cannot use the store of tiered streams", wanted)
	default:
		c.did("%s did not take the lead, because it is down or unfit", wanted)
	}
}

// removable lists the followers that may leave now, the least useful first. An intact member leaves
// only after its replacement has joined.
func (c *change) removable() []string {
	nodes := slices.Clone(c.Lost)
	for _, inSync := range []bool{false, true} {
		for _, m := range c.Members {
			if c.hasSurplus() && c.Counts(m) && m != c.a.Leader && !slices.Contains(c.Move.To, m) && c.v.inSync(c.a, m) == inSync {
				nodes = append(nodes, m)
			}
		}
	}
	return nodes
}

func (c *change) hasSurplus() bool { return len(c.Members)-len(c.Lost) > len(c.Move.To) }

// canRemove reports whether the other members can commit. They must also be at least a majority of
// the final set, so that healing never has writes acknowledged by a lone survivor.
func (c *change) canRemove(node string) bool {
	if c.Counts(node) && c.v.damaged(c.a.Ref(), c.a.Leader) {
		return false // it may have the last readable copy of the damaged part
	}
	if c.Counts(node) && c.awaitsCheck() {
		return false // the leader's copy may have damage that no read has found
	}
	next := c.Replication
	retire(&next, node)
	return len(next.Members) > len(c.Move.To)/2 && majority(&next, func(m string) bool { return c.v.inSync(c.a, m) })
}

// awaitsCheck reports whether the move reduces the number of copies, and the leader has yet to reread
// its log. In any other move, a learner has read it before a copy leaves.
func (c *change) awaitsCheck() bool {
	p := c.v.Progress(c.a)
	return len(c.Move.To) < len(c.Move.From) && !c.v.damaged(c.a.Ref(), c.a.Leader) && (p.Unchecked || p.SetVersion != c.a.SetVersion())
}

func (c *change) promote() (blocked string) {
	switch {
	case !c.v.Live(c.Learner):
		return c.Learner + " is down"
	case !c.v.Linked(c.a.Leader, c.Learner):
		return c.a.Leader + " cannot reach " + c.Learner
	case len(c.Move.To) == 1 && c.v.avoids(c.a.Ref(), c.Learner):
		// It waits outside the set. In a set of two, stopping it to mend it would stop the shard.
		return c.Learner + storeUnchecked
	case c.v.Progress(c.a).CaughtUp:
		c.did("%s joined the replica set", c.Learner)
		c.Members, c.Learner, c.Version, c.Changing = with(c.Members, c.Learner), "", c.Version+1, true
		return awaitAdoption
	case c.v.damaged(c.a.Ref(), c.a.Leader):
		return c.Learner + " cannot finish copying, because the copy on " + c.a.Leader + " is damaged"
	}
	return c.Learner + " is copying"
}

// successor returns the member that should take over, or "" if the leader should stay for now.
func (c *change) successor() string {
	leader, shard := c.a.Leader, c.a.Ref()
	var candidates []string
	switch {
	case (c.v.Live(leader) && c.v.fresh[leader].Stopping) || c.v.damaged(shard, leader):
		candidates = c.Members
	case c.v.Live(leader) && WrongClock(c.v.fresh[leader]):
		candidates = c.Members
	case c.Move == nil || c.Changing || c.Proposal != nil || c.Move.Leader == leader:
	case c.hasSurplus() && !slices.Contains(c.Move.To, leader):
		candidates = c.Move.To
	case c.Learner == "":
		candidates = []string{c.Move.Leader}
	}
	candidates = slices.DeleteFunc(slices.Clone(candidates), func(m string) bool {
		return !c.Counts(m) || !c.v.fit(shard, m) || !c.v.inSync(c.a, m) || !c.v.ReachesMajority(&c.Replication, m)
	})
	if len(candidates) == 0 || !majority(&c.Replication, c.v.Live) {
		return ""
	}
	return slices.MinFunc(candidates, func(x, y string) int { return c.v.compareLeaders(&c.Replication, x, y) })
}

// retire takes a member or the learner out of the set. A lost member leaves before a learner has read
// the leader's log, so what remains of its copy may hold the only intact version of a segment.
func retire(r *brokerapi.Replication, node string) {
	if slices.Contains(r.Lost, node) {
		r.Abandoned = with(r.Abandoned, node)
	}
	if r.Learner == node {
		r.Learner = ""
	}
	r.Members, r.Lost, r.Retired = without(r.Members, node), without(r.Lost, node), with(r.Retired, node)
	r.Version, r.Changing = r.Version+1, true
}

func with(nodes []string, node string) []string {
	nodes = append(slices.Clone(nodes), node)
	slices.Sort(nodes)
	return slices.Compact(nodes)
}

func without(nodes []string, node string) (rest []string) {
	for _, n := range nodes {
		if n != node {
			rest = append(rest, n)
		}
	}
	return rest
}
