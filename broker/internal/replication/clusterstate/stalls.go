// SPDX-License-Identifier: Apache-2.0

package clusterstate

import (
	"context"
	"time"

	"margay.dev/broker/internal/disk/diskhealth"
	"margay.dev/broker/replica"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/wait"
)

// This file acts on the verdicts of [diskhealth.Pace], which explains the rules.

// reviewDisk makes the leaders resign that a majority could do without. The caller holds mu.
func (c *Cluster) reviewDisk() {
	verdict := c.pace.Review(paceView{c})
	if verdict.TestDisk {
		c.startDiskTest()
	}
	if verdict.SlowChanged {
		wait.Signal(c.changed)
	}
	for _, stall := range verdict.Resign {
		c.depose(stall)
	}
}

// paceView implements [diskhealth.Cluster]. Its user holds Cluster.mu.
type paceView struct{ c *Cluster }

func (v paceView) Leads(ref Ref) (set *brokerapi.Replication, serving bool) {
	entry, a := v.c.entries[ref], v.c.known[ref]
	if entry == nil || !entry.active.Load() || !v.c.isLeaderOf(a) {
		return nil, false
	}
	return a.Replication, entry.watch.serving
}

func (v paceView) PeerDisks() map[string]diskhealth.PeerDisk {
	disks := map[string]diskhealth.PeerDisk{}
	for p := range v.c.peers.All() {
		disks[p.Name()] = p.Disk()
	}
	return disks
}

// isLeaderOf reports whether an assignment names this process, and not an earlier one on this broker.
func (c *Cluster) isLeaderOf(a brokerapi.Assignment) bool {
	return a.Replication != nil && a.Leader == c.Node && a.Replication.LeaderStart == c.cfg.Incarnation.StartID
}

// depose ends a stalled leader's generation. The members are told at once, and the replica steps down
// when it can run again. The caller holds mu.
func (c *Cluster) depose(stall diskhealth.Stall) {
	entry, a := c.entries[stall.Shard], c.known[stall.Shard]
	deposed := entry.stalledIn.Swap(a.Generation)
	if deposed == a.Generation {
		return // [Cluster.resignAbandoned] repeats the message
	}
	entry.wake.Signal()
	c.sendResign(a)
	c.Roles.Add(entry.ref, entry.watch.name, replica.Event{Kind: replica.Resigned, Generation: a.Generation, Reason: stall.Reason()})
}

// testDiskForPeer starts a disk test unless one is running or has just ended. The caller holds mu.
func (c *Cluster) testDiskForPeer() {
	due := c.pace.BeginAskedTest()
	if due {
		c.startDiskTest()
	}
}

// startDiskTest runs the test in the background, because the caller holds mu and the disk may hang.
func (c *Cluster) startDiskTest() {
	if c.Runner.Simulated() {
		c.Runner.Start(nil, c.runDiskTest)
	} else {
		wait.Signal(c.testDue) // to KeepCounts
	}
}

// runDiskTest rewrites the file of write counters, which creates, writes, flushes and renames.
func (c *Cluster) runDiskTest() {
	c.witness.Touch()
	c.SaveCounts()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pace.EndTest()
}

// KeepCounts saves the write counters each second and runs the disk tests, until ctx ends. One goroutine
// does both, so that a test never skips the write because a save is in progress.
func (c *Cluster) KeepCounts(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.testDue:
			c.runDiskTest()
		case <-time.After(time.Second):
			c.SaveCounts()
		}
	}
}
