// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"slices"
	"time"

	"margay.dev/controlplane/election"
	"margay.dev/internal/brokerapi"
)

// heartbeat is the last report that arrived from a node.
type heartbeat struct {
	brokerapi.Heartbeat
	at time.Duration
}

// register stores a broker's incarnation. The logs are created once all brokers have registered.
func (c *catalog) register(p *process) {
	name := p.node.name
	entry := brokerapi.Node{ID: name, Address: name, PeerAddress: name, Incarnation: p.incarnation}
	i := slices.IndexFunc(c.snap.Nodes, func(n brokerapi.Node) bool { return n.ID == name })
	switch {
	case i < 0:
		if c.snap.Nodes = append(c.snap.Nodes, entry); len(c.snap.Nodes) == len(c.w.nodes) {
			c.createLogs()
		}
	case c.snap.Nodes[i] == entry:
		return
	default:
		if !p.incarnation.Continues(c.snap.Nodes[i].Incarnation) {
			for k, a := range c.snap.Assignments {
				if next, changed := election.Wipe(a, name); changed {
					c.store(k, next, name+" has a new data directory")
				}
			}
		}
		c.snap.Nodes = slices.Clone(c.snap.Nodes)
		c.snap.Nodes[i] = entry
	}
	c.publish()
}

// sendHeartbeat reports to the control plane. A delayed heartbeat may arrive after a later one, or
// after its sender has died.
func (p *process) sendHeartbeat() {
	c := p.w.catalog
	if !c.reachable(p.node) {
		return
	}
	c.register(p)
	p.host.Host().ObserveClock("cp1", p.w.wall(), 0)
	hb := p.host.Host().Heartbeat()
	for _, a := range hb.Assignments {
		c.see(a)
	}
	p.w.after(c.delay(p.node), "heartbeat", func() {
		if c.reachable(p.node) {
			c.heartbeats[p.node] = heartbeat{hb, p.w.now}
			c.decide()
		}
	})
}

// decide applies the election rules to every shard.
func (c *catalog) decide() {
	w := c.w
	fresh := make([]brokerapi.Heartbeat, 0, len(w.nodes))
	for _, n := range w.nodes {
		if hb, ok := c.heartbeats[n]; ok && w.now-hb.at < brokerapi.HeartbeatLife {
			fresh = append(fresh, hb.Heartbeat)
		}
	}
	view := election.NewView(c.snap.Nodes, fresh)
	for i, a := range c.snap.Assignments {
		if d := view.Decide(a); d.Changed {
			c.commit(i, d.Assignment, d.Reason)
		} else if r := a.Replication; r != nil && r.Move == nil && len(r.Lost) > 0 {
			c.commit(i, election.Start(a, r.Members, "", "heal"), "healing")
		} else {
			c.promote(i, view)
		}
	}
}

// store replaces the assignment of log i.
func (c *catalog) store(i int, a brokerapi.Assignment, reason string) {
	w, old, name := c.w, c.snap.Assignments[i], c.snap.Logs[i].Name
	w.logf("%s, generation %d: %s", name, a.Generation, reason)
	c.dumps, c.snap.Assignments = append(c.dumps, c.snap.Assignments), slices.Clone(c.snap.Assignments)
	c.snap.Assignments[i] = a
	c.observe(name, old, a, reason)
	c.see(a)
}

// redirect checks that a new leader's predecessor has no lease, and sends some clients to the new one.
func (w *world) redirect(a brokerapi.Assignment) {
	for _, n := range w.nodes {
		if n.proc.running() {
			_, _ = n.proc.led(a.Log) // reports a lease that is still valid
		}
	}
	for _, conn := range w.conns {
		if conn.log == a.Log && !conn.sticky && !conn.down.dead && conn.proc.node.name != a.Leader {
			conn.breakOff()
		}
	}
	w.chase(w.nodeNamed(a.Leader), 2)
}
