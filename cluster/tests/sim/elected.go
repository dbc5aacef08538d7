// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"slices"
	"time"

	"margay.dev/broker/replica"
	"margay.dev/controlplane/election"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

// This file observes the elections that replicas hold among themselves, and checks that they need no
// control plane.

const (
	// electionBound is the time in which a shard with a connected majority must be led.
	electionBound = 12 * time.Second
	// cutNoticed is the time after which a partition has ended the sessions and leases across it.
	cutNoticed = 3 * time.Second
)

// vote is a replica's vote in one generation.
type vote struct {
	shard      control.ShardRef
	generation uint64
}

// newest returns the newest assignment of log i that has left any broker or the control plane.
func (c *catalog) newest(i int) brokerapi.Assignment {
	a := c.snap.Assignments[i]
	a, _ = a.Merge(c.seen[a.Ref()])
	return a
}

// overhear notes what a message says about an election. It must not call the sender's host.
func (c *catalog) overhear(l *link, m *replica.Message) {
	from, to := l.p.node, l.remote.p.node
	switch e := m.Election; {
	case e == nil:
		return
	case m.Kind == replica.Ballot && e.Granted && (from.rolledBack || from.unwitnessedBy(to) || to.unwitnessedBy(from)):
		c.tainted[vote{m.Shard, m.Generation}] = true
	case m.Kind == replica.Release && e.Successor != "":
		c.w.replication["handovers"]++
	}
	c.see(m.Election.Assignment)
}

// unwitnessedBy reports whether n was rolled back to an earlier run and has not registered since, and
// the peer's catalog lists none of the runs that were undone. Both then see an ordinary restart.
func (n *node) unwitnessedBy(peer *node) bool {
	return n.undone != brokerapi.Incarnation{} && n.undone == n.w.catalog.incarnation(n) &&
		slices.ContainsFunc(peer.saved.Nodes, func(x brokerapi.Node) bool { return x.ID == n.name && x.Incarnation.Starts <= n.restoredTo })
}

// see checks an assignment that a broker has sent or the catalog has stored.
func (c *catalog) see(a brokerapi.Assignment) {
	w, old := c.w, c.seen[a.Ref()]
	next, changed := old.Merge(a)
	i := c.index(a.Log)
	if !changed || i < 0 {
		return
	}
	c.seen[a.Ref()] = next.WithoutPlan()
	w.checkLosses(c.snap.Logs[i].Name, next, "by the replicas")
	if next.Generation <= max(old.Generation, c.named[a.Ref()]) || !old.Elects() || a.Leader == "" {
		return
	}
	w.logf("%s, generation %d: the replicas elected %s", c.snap.Logs[i].Name, a.Generation, a.Leader)
	if a.Replication != nil {
		w.replication["elections by replicas"]++
	}
	if a.Replication != nil && w.now < c.downUntil {
		w.replication["elections without the control plane"]++
	}
	c.named[a.Ref()] = a.Generation
	// A leader without followers may commit before anyone hears of it.
	if r := a.Replication; r != nil && r.LeaderStart != "" && w.ledgers[i].tail.Generation < a.Generation {
		rolledBack := c.tainted[vote{a.Ref(), a.Generation}] || w.nodeNamed(a.Leader).rolledBack
		w.ledgers[i].checkBallot(ballot{generation: a.Generation, elected: r.Elected, rolledBack: rolledBack})
	}
	w.after(0, "elected", func() { w.redirect(a) })
}

// restore returns the assignments to an earlier state, as a backup would. It is harsher than a real
// restore, after which the brokers send the catalog that they last saw.
func (c *catalog) restore() {
	w := c.w
	usable := slices.DeleteFunc(slices.Clone(c.dumps), func(dump []brokerapi.Assignment) bool {
		return !slices.EqualFunc(dump, c.snap.Assignments, func(a, b brokerapi.Assignment) bool { return a.Log == b.Log })
	})
	if len(usable) == 0 {
		return
	}
	c.snap.Assignments = oneOf(w.rng, usable...)
	for _, a := range c.snap.Assignments {
		w.logf("the catalog is restored to generation %d, %+v", a.Generation, a.Expand().Replication.Members)
	}
	for _, n := range w.nodes { // the catalog may forget that it has noticed
		n.rolledBack = n.rolledBack || (n.damaged && (w.plan.has(earlierRun) || w.plan.has(earlierMoment)))
	}
	w.replication["restored catalogs"]++
	clear(c.heartbeats)
	c.publish()
}

// promote does what an operator must if a silent rollback has cost log i a majority: the rolled-back
// copy was noticed too late, and an intact one has diverged from its leader.
func (c *catalog) promote(i int, view *election.View) {
	a := c.snap.Assignments[i]
	r := a.Replication
	if c.w.loss == nil || r == nil || len(r.Members)-len(r.Lost) >= r.Majority() {
		return
	}
	if k := slices.IndexFunc(r.Members, r.Counts); k >= 0 {
		c.w.replication["forced promotions"]++
		c.commit(i, election.Start(view.Force(a, r.Members[k], c.w.wall()), r.Members, "", "heal"), "promoting "+r.Members[k])
	}
}

// checkElections takes the control plane away, and may partition the brokers. Every shard must then be
// led if a majority of its intact copies can reach each other.
func (w *world) checkElections() {
	if !w.plan.outlasting || !w.await("the brokers to start", func() bool {
		return !slices.ContainsFunc(w.nodes, func(n *node) bool { return !n.proc.running() && n.saved.Version > 0 })
	}) {
		return
	}
	c, end := w.catalog, w.now+cutNoticed+electionBound+time.Second
	c.downUntil = end
	if w.cutLastingly(end) {
		w.runUntil(w.now + cutNoticed)
	}
	began := w.now
	for i, l := range w.ledgers[:len(c.snap.Assignments)] { // the logs may not exist yet
		for ; len(w.found) == 0 && w.hasMajority(i) && !w.isLed(l); w.runUntil(w.now + 20*time.Millisecond) {
			if w.now > began+electionBound {
				a := c.newest(i).Expand()
				w.violate("liveness: %s has a majority and no leader; generation %d of %s, %+v", l.plan.Name, a.Generation, a.Leader, *a.Replication)
				break
			}
		}
	}
	w.logf("the control plane returns")
	c.downUntil = 0
	for _, n := range w.nodes {
		clear(n.cutFrom)
	}
}

// cutLastingly cuts random links until a time, mostly those of a leader, in one direction or both.
func (w *world) cutLastingly(until time.Duration) (cut bool) {
	n, all, others := w.victim(), w.chance(3), w.chance(2)
	if w.chance(4) {
		return false
	}
	for i, a := range w.nodes {
		for _, b := range w.nodes[:i] {
			if ((a == n || b == n) && (all || w.chance(2))) || (others && w.chance(5)) {
				way := w.rng.IntN(3)
				w.logf("the link between %s and %s is cut, way %d", a.name, b.name, way)
				if cut = true; way != 0 {
					a.cutFrom[b] = until
				}
				if way != 1 {
					b.cutFrom[a] = until
				}
			}
		}
	}
	return cut
}

// hasMajority reports whether a majority of the replicas of log i are intact, do not stall, have saved
// its assignment, and can all reach each other.
func (w *world) hasMajority(i int) bool {
	a := w.catalog.newest(i).Expand()
	var able []*node
	for _, name := range a.Replication.Members {
		n := w.nodeNamed(name)
		if a.Replication.Counts(name) && !n.damaged && n.disk.stall == nil && n.proc.running() && slices.ContainsFunc(n.saved.Assignments, func(x brokerapi.Assignment) bool {
			return x.Log == a.Log
		}) {
			able = append(able, n)
		}
	}
	need := a.Replication.Majority()
	if a.Replication.Changing { // the others may know only the previous set
		need = len(a.Replication.Members)
	}
	return w.hasClique(able, need)
}

// hasClique reports whether size of the nodes can all reach each other.
func (w *world) hasClique(nodes []*node, size int) bool {
	for i, n := range nodes {
		linked := slices.DeleteFunc(slices.Clone(nodes[:i]), func(x *node) bool { return w.now < max(n.cutFrom[x], x.cutFrom[n]) })
		if size == 1 || w.hasClique(linked, size-1) {
			return true
		}
	}
	return false
}

func (w *world) isLed(l *ledger) bool {
	_, s := w.leading(l.plan)
	return s != nil
}
