// SPDX-License-Identifier: Apache-2.0

package sim

import "time"

// Kinds of faults that need a cluster.
const (
	blackout    = "power cut on all nodes"
	isolate     = "node isolated"
	partition   = "partition"
	oneWayPeers = "one-way partition"
	breakPeers  = "peer connections broken"
	offline     = "control plane unreachable from a node"
	lagging     = "feed and heartbeats delayed"
	hungDisk    = "flushes hang"
	wipe        = "disk wiped"
	damage      = "files damaged"
	move        = "shard moved"
	stalled     = "planner stalled"
	handOver    = "hand-over and stop"
	longOutage  = "control plane down until the faults end"
	restore     = "catalog restored"

	removeSegments  = "segment files removed"
	truncateSegment = "segment file truncated"
	earlierRun      = "directory rolled back to an earlier run"
	earlierMoment   = "directory rolled back within a run"
	wrongClock      = "one clock wrong"
	recreate        = "log recreated behind a partition"
)

// misleadingKinds lists the faults that give one broker a false view of its files, the time or the
// catalog. A plan has at most one of these kinds, and is adjusted to suit it.
var misleadingKinds = []string{removeSegments, truncateSegment, earlierRun, earlierMoment, wrongClock, recreate}

var clusterFaultKinds = []string{
	blackout, blackout, isolate, isolate, isolate, partition, partition, oneWayPeers, oneWayPeers,
	breakPeers, offline, lagging, lagging, hungDisk, wipe, damage, pause, diskFull, stalled, handOver,
}

// breakCluster applies a fault if it is of a kind that needs a cluster.
func (w *world) breakCluster(kind string, n *node) {
	switch kind {
	case blackout:
		w.blackout()
	case isolate, partition, oneWayPeers:
		w.partition(kind, n)
	case breakPeers:
		if p := n.proc; p.running() {
			for _, l := range p.links {
				if !l.closed && w.chance(2) {
					l.fail()
				}
			}
			p.poll()
		}
	case move:
		w.catalog.move()
	case longOutage:
		w.catalog.downUntil = never
	case restore:
		w.catalog.restore()
	case stalled:
		w.catalog.stalled = w.faultEnd(2 * time.Second)
	case handOver:
		if p := n.proc; p.running() {
			p.cluster.BeginHandOver()
			p.after(w.faultEnd(200*time.Millisecond)-w.now, "stop", p.stop)
		}
	case offline:
		n.offline = w.faultEnd(3 * time.Second)
	case lagging:
		n.lagging = w.faultEnd(3 * time.Second)
	case hungDisk:
		n.disk.hung = w.faultEnd(5 * time.Second)
	case hungCalls, slowCalls:
		w.stallDisks(n)
	case wipe, damage, removeSegments, truncateSegment:
		w.destroy(kind, n)
	case earlierRun, earlierMoment:
		w.rollBack(kind, n)
	case wrongClock:
		w.stepClock(n)
	case recreate:
		w.recreate()
	case majorityLost:
		w.prepareForcedPromotion()
	}
}

func (w *world) blackout() {
	for _, n := range w.nodes {
		n.crash(true)
	}
}

// partition separates a node from all of its peers or from some. Clients still reach it.
func (w *world) partition(kind string, n *node) {
	until, inbound, restart := w.faultEnd(3*time.Second), w.chance(2), w.chance(5)
	for _, peer := range w.nodes {
		if kind != isolate && w.chance(3) {
			continue
		}
		if kind != oneWayPeers || inbound {
			peer.cutFrom[n] = until
		}
		if kind != oneWayPeers || !inbound {
			n.cutFrom[peer] = until
		}
		if restart && peer != n { // it forgets the lease that it granted
			w.after(w.between(0, 100*time.Millisecond), "fault", func() { w.inject(kill, peer) })
		}
	}
	if w.chance(2) {
		n.offline = until // a leader then does not learn of its replacement
	}
}
