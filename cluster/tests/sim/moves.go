// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"margay.dev/controlplane/election"
	"margay.dev/internal/brokerapi"
)

// move gives a shard a random goal, whether or not it is already moving.
func (c *catalog) move() {
	if len(c.snap.Assignments) == 0 {
		return
	}
	w := c.w
	i := w.rng.IntN(len(c.snap.Assignments))
	to := c.drawSet(oneOf(w.rng, w.nodes...).name, oneOf(w.rng, w.plan.copies...))
	leader := oneOf(w.rng, "", to[0])
	c.commit(i, election.Start(c.snap.Assignments[i], to, leader, "operator"), fmt.Sprintf("moving to %v, led by %q", to, leader))
}

// drawSet returns size nodes, beginning with first.
func (c *catalog) drawSet(first string, size int) []string {
	set := []string{first}
	for _, i := range c.w.rng.Perm(len(c.w.nodes)) {
		if name := c.w.nodes[i].name; name != first {
			set = append(set, name)
		}
	}
	return set[:size]
}

// commit stores a decision. A stalled planner does so late, on the condition that the assignment and
// the registrations are unchanged; the reports that it acted on may be long out of date by then.
func (c *catalog) commit(i int, next brokerapi.Assignment, reason string) {
	old, nodes := c.snap.Assignments[i], c.snap.Nodes
	write := func() {
		if slices.Contains(c.snap.Assignments, old) && slices.Equal(c.snap.Nodes, nodes) {
			c.store(i, next, reason)
			c.publish()
		}
	}
	if c.w.now < c.stalled {
		c.w.after(c.stalled-c.w.now, "decision", write)
	} else {
		write()
	}
}

// observe checks and counts a change of a replica set, and may follow it with a fault.
func (c *catalog) observe(log string, old, next brokerapi.Assignment, reason string) {
	w := c.w
	was, is := cmp.Or(old.Replication, &brokerapi.Replication{}), cmp.Or(next.Replication, &brokerapi.Replication{})
	w.checkLosses(log, next, reason)
	for kind, happened := range map[string]bool{
		"lost copies": len(is.Lost) > len(was.Lost),
		"set changes": is.Version > was.Version,
		"moves":       was.Move != nil && is.Move == nil,
	} {
		if happened {
			w.replication[kind]++
		}
	}
	if is.Move != nil {
		w.chase(w.victim(), 4)
	}
}

func (w *world) checkLosses(log string, a brokerapi.Assignment, reason string) {
	for _, lost := range cmp.Or(a.Replication, &brokerapi.Replication{}).Lost {
		n := w.nodeNamed(lost)
		// The check of a log takes an injected EIO for an unreadable sector, as it must on a real disk.
		if strings.Contains(reason, lost+" has a damaged copy") && strings.Contains(reason, syscall.EIO.Error()) {
			n.unreadable = true
		}
		if !n.damaged && !n.unreadable {
			w.violate("%s: the healthy copy on %s was declared lost: %s", log, lost, reason)
		}
	}
}

// chase injects a fault into a node within the next few round trips, one time in n, if the plan has
// such faults.
func (w *world) chase(victim *node, n int) {
	if w.plan.chased && w.chance(n) {
		kind := oneOf(w.rng, kill, powerCut, powerCutAt, pause, isolate, flushFails)
		w.after(w.between(0, 8*(w.plan.latency+w.plan.flush)), "fault", func() { w.inject(kind, victim) })
	}
}
