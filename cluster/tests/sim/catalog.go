// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"context"
	"errors"
	"slices"
	"time"

	"margay.dev/controlplane/election"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

var errUnreachable = errors.New("the control plane is unreachable")

// catalog is the control plane. It can be unreachable, and can return to earlier assignments.
type catalog struct {
	w         *world
	snap      brokerapi.Snapshot // its slices are replaced, never modified
	downUntil time.Duration      // unreachable until then

	created, deleted uint64 // the versions of the latest creation and deletion of a log

	stalled time.Duration // until then, decisions are stored late

	heartbeats map[*node]heartbeat
	named      map[control.ShardRef]uint64 // the latest generation that got a leader

	dumps   [][]brokerapi.Assignment                  // earlier states of snap.Assignments
	seen    map[control.ShardRef]brokerapi.Assignment // the newest assignments of a cluster
	tainted map[vote]bool                             // a copy that was silently rolled back has voted
}

func newCatalog(w *world) *catalog {
	c := &catalog{
		w: w, heartbeats: map[*node]heartbeat{},
		named: map[control.ShardRef]uint64{},
		seen:  map[control.ShardRef]brokerapi.Assignment{}, tainted: map[vote]bool{},
	}
	if !w.plan.replicated() {
		c.snap.Nodes = []brokerapi.Node{{ID: w.nodes[0].name, Address: "127.0.0.1:1"}}
		c.createLogs()
	}
	c.scheduleRaise()
	c.scheduleTiering()
	c.snap.Version, c.snap.Cluster = 1, clusterID
	return c
}

// createLogs places each log on as many nodes as it has replicas.
func (c *catalog) createLogs() {
	for i := range c.w.plan.logs {
		c.create(&c.w.plan.logs[i])
	}
}

func (c *catalog) create(l *logPlan) {
	leader := oneOf(c.w.rng, c.snap.Nodes...)
	a := brokerapi.Assignment{Log: l.ID, Leader: leader.ID}
	if l.Replicas > 1 {
		a.Generation, a.Replication = 1, &brokerapi.Replication{Members: c.drawSet(leader.ID, l.Replicas), LeaderStart: leader.Incarnation.StartID}
	}
	if c.w.plan.replicated() {
		a, _ = election.NewView(c.snap.Nodes, nil).Switch(a)
	}
	c.snap.Logs, c.snap.Assignments = append(c.snap.Logs, c.settings(l, l.Log)), append(c.snap.Assignments, a)
	c.see(a)
}

// index returns the index of a log and of its assignment, or -1 if the log does not exist.
func (c *catalog) index(id batch.LogID) int {
	return slices.IndexFunc(c.snap.Assignments, func(a brokerapi.Assignment) bool { return a.Log == id })
}

// incarnation returns the registered run of a node's broker.
func (c *catalog) incarnation(n *node) brokerapi.Incarnation {
	for _, entry := range c.snap.Nodes {
		if entry.ID == n.name {
			return entry.Incarnation
		}
	}
	return brokerapi.Incarnation{}
}

// leader returns the node that was last named to lead a log, or nil.
func (c *catalog) leader(id batch.LogID) *node {
	if i := c.index(id); i >= 0 {
		return c.w.nodeNamed(c.newest(i).Leader)
	}
	return nil
}

// change draws new settings for a log. It moves retention limits but adds none, because the checks
// depend on whether a log may delete records.
func (c *catalog) change(i int) {
	if len(c.snap.Logs) == 0 {
		return
	}
	c.snap.Logs = slices.Clone(c.snap.Logs)
	w, l := c.w, &c.snap.Logs[i]
	l.Version++
	l.SegmentBytes = oneOf[int64](w.rng, 4<<10, 8<<10, 16<<10)
	l.DedupWindow = oneOf(w.rng, time.Hour, 2*time.Hour)
	if l.MaxBytes > 0 {
		l.MaxBytes = oneOf[int64](w.rng, 16<<10, 32<<10, 64<<10)
	}
	if l.MaxAge > 0 {
		l.MaxAge = w.between(300*time.Millisecond, 2*time.Second)
	}
	r := &w.ledgers[i].retention
	r.maxAge, r.maxBytes = min(r.maxAge, l.MaxAge), min(r.maxBytes, l.MaxBytes)
	w.logf("settings of %s change", l.Name)
	c.publish()
}

// liftSizeLimit removes a log's size limit.
func (c *catalog) liftSizeLimit(i int) {
	c.snap.Logs = slices.Clone(c.snap.Logs)
	l := &c.snap.Logs[i]
	l.Version++
	l.MaxBytes = 0
	c.w.logf("the size limit of %s is lifted", l.Name)
	c.publish()
}

// publish makes the changes so far a new version, and notifies the brokers.
func (c *catalog) publish() {
	c.snap.Version++
	for _, n := range c.w.nodes {
		if n.proc.running() {
			n.proc.followFeed()
		}
	}
}

func (c *catalog) reachable(n *node) bool { return c.w.now >= max(c.downUntil, n.offline) }

// delay draws the time that a message takes between a node and the control plane.
func (c *catalog) delay(n *node) time.Duration {
	if c.w.now < n.lagging {
		return c.w.between(0, max(n.lagging-c.w.now, time.Second))
	}
	return c.w.latency()
}

// followFeed fetches the catalog if it has changed. It may be out of date when it arrives.
func (p *process) followFeed() {
	c, n := p.w.catalog, p.node
	if c.snap.Version == n.saved.Version || (p.cluster != nil && !c.reachable(n)) {
		return
	}
	snap := c.snap
	p.after(c.delay(n), "feed", func() {
		if snap.Version > n.saved.Version && !p.stopping {
			p.apply(snap)
		}
	})
}

func (c *catalog) Watch(context.Context, uint64) (brokerapi.Snapshot, error) { return c.snap, nil }

func (c *catalog) Lead(_ context.Context, node string, refs []control.ShardRef) ([]brokerapi.Assignment, error) {
	unreachable := !c.reachable(c.w.nodeNamed(node))
	if unreachable && c.w.chance(2) { // otherwise only the response is lost
		return nil, errUnreachable
	}
	var granted []brokerapi.Assignment
	c.snap.Assignments = slices.Clone(c.snap.Assignments)
	for i := range c.snap.Assignments {
		if a := &c.snap.Assignments[i]; a.Replication == nil && !a.Elects() && a.Leader == node && slices.Contains(refs, a.Ref()) {
			a.Generation++
			granted = append(granted, *a)
		}
	}
	if unreachable {
		return nil, errUnreachable
	}
	return granted, nil
}

func (c *catalog) Forget(context.Context, ...batch.LogID) error { return nil }
