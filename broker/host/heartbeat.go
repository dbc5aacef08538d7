// SPDX-License-Identifier: Apache-2.0

package host

import (
	"margay.dev/broker/internal/diskhealth"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// Heartbeat returns the host's current report to the control plane. It does not touch the disk.
func (h *Host) Heartbeat() control.Heartbeat {
	h.health.mu.Lock()
	hb := control.Heartbeat{Node: h.cfg.Node, Applied: h.health.applied}
	h.health.mu.Unlock()
	if h.space.KnownFull() {
		hb.Unfit = diskFullReason
	} else if len(h.disk.Unwritable()) > 0 {
		hb.Unfit = "writes to the disk fail or hang"
	} else if h.disk.Slow() {
		hb.Unfit = diskhealth.SlowReason
	} else if h.cfg.Cluster != nil {
		hb.Unfit = h.time.Fault()
	}
	if h.cfg.Cluster != nil {
		h.cfg.Cluster.fill(&hb)
	}
	return hb
}

const diskFullReason = "the disk is full"

func (c *Cluster) fill(hb *control.Heartbeat) {
	c.mu.Lock()
	defer c.mu.Unlock()
	hb.Incarnation, hb.Stopping, hb.Kept = c.cfg.Incarnation, c.stopping, c.recentlyKept()
	if c.ticks < c.unfitUntil {
		hb.Unfit = c.unfit
	}
	if hb.Unfit == "" && c.links.judge.Slow() {
		hb.Unfit = slowLinksReason
	}
	for _, p := range c.peers.Sorted() {
		if p.Unreachable() {
			hb.Unreachable = append(hb.Unreachable, p.Name())
		}
	}
	c.reports.AppendTo(hb)
	c.reportAbsentLeaders(hb)
	hb.Remnants, hb.Assignments = c.reportRemnants(), c.reportAssignments()
}

// AbsentPeers returns the names of the other brokers that have been silent for nine seconds.
func (h *Host) AbsentPeers() (names []string) {
	c := h.cfg.Cluster
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.peers.Sorted() {
		if p.Absent() {
			names = append(names, p.Name())
		}
	}
	return names
}

// setReport replaces one replica's part of the heartbeat.
func (c *Cluster) setReport(of *Replica, r *control.Heartbeat) {
	for i := range r.Degraded {
		of.measureLag(&r.Degraded[i])
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	of.watch.update(of.assigned, of.core.Following(), of.successor)
	of.watch.serving = of.served() != nil
	of.shown = Copy{of.Ref, of.log.disk, of.core.Mark()}
	c.setReportLocked(of.Ref, r)
}

func (c *Cluster) setReportLocked(ref Ref, r *control.Heartbeat) {
	urgent := c.reports.Set(ref, r)
	if urgent {
		wait.Signal(c.changed)
	}
}

// HeartbeatChanged receives a value when a new heartbeat should be sent without delay. It is nil
// outside a cluster.
func (h *Host) HeartbeatChanged() <-chan struct{} {
	if h.cfg.Cluster == nil {
		return nil
	}
	return h.cfg.Cluster.changed
}

// Promises returns the highest generation that the host knows for each shard it holds.
func (h *Host) Promises() []control.Promise {
	var all []control.Promise
	for _, s := range h.Shards() {
		if s.lease == nil {
			all = append(all, control.Promise{Shard: s.Ref, Generation: s.View().Generation})
		}
	}
	if c := h.cfg.Cluster; c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		for ref, r := range c.replicas {
			all = append(all, control.Promise{Shard: ref, Generation: r.generation.Load()})
		}
	}
	return all
}
