// SPDX-License-Identifier: Apache-2.0

package clusterstate

import (
	"maps"
	"slices"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/wait"
)

// Heartbeats repeat the latest maxKeptReports additions to lost/, each for keptReportTime.
const (
	maxKeptReports = 16
	keptReportTime = 10 * time.Minute
)

type keptReport struct {
	brokerapi.Loss
	at time.Duration // when the report was made, on the lease clock
}

// Changed receives a value when a heartbeat should be sent without delay.
func (c *Cluster) Changed() chan struct{} { return c.changed }

// Fill adds the reports of the members, and the state of the peers, to a heartbeat.
func (c *Cluster) Fill(hb *brokerapi.Heartbeat) {
	c.mu.Lock()
	defer c.mu.Unlock()
	hb.Incarnation, hb.Stopping, hb.Kept = c.cfg.Incarnation, c.stopping, c.recentlyKept()
	if c.reviews < c.unfitUntil {
		hb.Unfit = c.unfit
	}
	if hb.Unfit == "" && c.links.judge.Slow() {
		hb.Unfit = SlowLinksReason
	}
	for _, p := range c.peers.Sorted() {
		if p.Unreachable() {
			hb.Unreachable = append(hb.Unreachable, p.Name())
		}
	}
	c.reports.AppendTo(hb)
	hb.Remnants, hb.Assignments = c.reportRemnants(), c.reportAssignments()
}

// AbsentPeers returns the names of the other brokers that have been silent for nine seconds.
func (c *Cluster) AbsentPeers() (names []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.peers.Sorted() {
		if p.Absent() {
			names = append(names, p.Name())
		}
	}
	return names
}

// setReport replaces one shard's part of the heartbeat. The caller holds mu.
func (c *Cluster) setReport(ref Ref, r *brokerapi.Heartbeat) {
	urgent := c.reports.Set(ref, r)
	if urgent {
		wait.Signal(c.changed)
	}
}

// ReportDeleted reports in heartbeats that a retired copy is deleted. Without a version, it withdraws the
// report.
func (c *Cluster) ReportDeleted(ref Ref, version ...brokerapi.SetVersion) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.setReport(ref, &brokerapi.Heartbeat{Deleted: version})
}

// ReportKept adds an entry of lost/ to the next heartbeats.
func (c *Cluster) ReportKept(loss brokerapi.Loss) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.kept = append(c.kept[max(len(c.kept)+1-maxKeptReports, 0):], keptReport{loss, c.cfg.Boot()})
	wait.Signal(c.changed)
}

// recentlyKept returns the additions to lost/ that a heartbeat reports. The caller holds mu.
func (c *Cluster) recentlyKept() (losses []brokerapi.Loss) {
	for _, k := range c.kept {
		if c.cfg.Boot()-k.at < keptReportTime {
			losses = append(losses, k.Loss)
		}
	}
	return losses
}

// WantRemnant starts or ends the report on a lost copy's files. It reports whether they have yet to be
// read.
func (c *Cluster) WantRemnant(ref Ref, wanted bool) (unread bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !wanted {
		delete(c.remnants, ref)
		return false
	}
	if _, ok := c.remnants[ref]; !ok {
		c.remnants[ref] = brokerapi.Remnant{Shard: ref, Reading: true}
	}
	return c.remnants[ref].Reading
}

// SetRemnant records where a lost copy's files end.
func (c *Cluster) SetRemnant(ref Ref, end brokerapi.Position) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.remnants[ref] = brokerapi.Remnant{Shard: ref, Position: end}
	wait.Signal(c.changed)
}

// reportRemnants lists the lost copies that are not known to be empty. The caller holds mu.
func (c *Cluster) reportRemnants() (all []brokerapi.Remnant) {
	for _, ref := range slices.SortedFunc(maps.Keys(c.remnants), brokerapi.CompareShards) {
		if r := c.remnants[ref]; r.Reading || r.Position.Length > 0 {
			all = append(all, r)
		}
	}
	return all
}
