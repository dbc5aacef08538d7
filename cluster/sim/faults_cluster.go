// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"errors"
	"path"
	"slices"
	"time"

	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
	"margay.dev/wire/control"
)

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
)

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
	case stalled:
		w.catalog.stalled = w.lasting(2 * time.Second)
	case handOver:
		if p := n.proc; p.running() {
			p.cluster.BeginHandOver()
			p.after(w.lasting(200*time.Millisecond)-w.now, "stop", p.stop)
		}
	case offline:
		n.offline = w.lasting(3 * time.Second)
	case lagging:
		n.lagging = w.lasting(3 * time.Second)
	case hungDisk:
		n.disk.hung = w.lasting(5 * time.Second)
	case wipe, damage:
		w.destroy(kind, n)
	}
}

func (w *world) blackout() {
	for _, n := range w.nodes {
		n.crash(true)
	}
}

// partition separates a node from all of its peers or from some. Clients still reach it.
func (w *world) partition(kind string, n *node) {
	until, inbound, restart := w.lasting(3*time.Second), w.chance(2), w.chance(5)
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

// destroy wipes or damages a disk. It picks another node if a majority would not stay intact.
func (w *world) destroy(kind string, n *node) {
	damaged := slices.DeleteFunc(slices.Clone(w.nodes), func(n *node) bool { return !n.damaged })
	if len(damaged) == w.plan.copies[0]/2 {
		if len(damaged) == 0 {
			return
		}
		n = oneOf(w.rng, damaged...)
	}
	w.logf("%s loses data", n.name)
	n.crash(true)
	n.damaged = true
	if kind == wipe {
		n.disk, n.saved, n.previous = newDisk(w), control.Snapshot{}, control.Snapshot{}
	} else if n.dir != nil {
		if err := n.disk.damage(n.dir.ShardDir(oneOf(w.rng, w.ledgers...).plan.ID, 0)); err != nil {
			w.logf("nothing was damaged: %v", err)
		}
	}
}

// damage flips a bit in a sealed segment of a shard, or removes all of its files. It flips none in
// the newest segment, where damage to the last flush cannot be told from a torn write.
func (d *disk) damage(dir string) error {
	names, err := d.mem.List(dir)
	if err != nil {
		return err
	}
	segments := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return path.Ext(name) != path.Ext(segment.Name(0))
	})
	if len(segments) < 3 || d.w.chance(4) {
		for _, name := range names {
			err = errors.Join(err, d.mem.Remove(path.Join(dir, name)))
		}
		return errors.Join(err, d.mem.SyncDir(dir))
	}
	// Recovery may discard the last file, which makes the one before it the newest.
	name := path.Join(dir, oneOf(d.w.rng, segments[:len(segments)-2]...))
	data, err := vfs.ReadFile(d.mem, name, 2<<20)
	if err != nil {
		return err
	}
	data[d.w.rng.IntN(len(data))] ^= 1
	return vfs.WriteFile(d.mem, name, data)
}
