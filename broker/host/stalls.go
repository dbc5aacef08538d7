// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"fmt"
	"slices"
	"time"

	"margay.dev/broker/replica"
	"margay.dev/wire/control"
)

// This file replaces a leader that keeps its commits waiting, if a majority without it would not. It
// runs in [Cluster.Tick], because the leader's own goroutine may be blocked.
//
//  1. Each broker sends its delay in pongs: its longest recent wait, from the [diskWatch] of any shard.
//  2. A broker whose leader waits asks its peers to test their disks. They may be idle only because
//     that leader ships nothing.
//  3. A wait is a stall if it lasts stallAfter, and slowerBy times the delay of a majority of the
//     shard's members. If all disks are busy, nothing stalls, and an election would only add work.
//  4. Once its leaders have lost hungAfter to stalls, the broker is slow. It is then unfit, so elections
//     and the control plane avoid it, and each of its leaders that stalls resigns.
//
// Safety depends on none of this: a resignation ends no lease.

const (
	stallAfter = time.Second
	slowerBy   = 4

	// delayHalfLife is how fast a broker's delay falls after a wait has ended.
	delayHalfLife = 5 * time.Second
	// maxDelay caps the delay. One hung file on a peer thus keeps a blocked leader in place for at most
	// slowerBy times as long.
	maxDelay = hungAfter
	// forgiveness is how many seconds without a stall cancel one second of stalls.
	forgiveness = 10

	// A broker stays slow for minSlowTime after its last stall. Each further stall doubles that, so the
	// lead does not return between two of them.
	minSlowTime = 10 * time.Second
	maxSlowTime = 2 * time.Minute
	// probation is how long after it was last slow one stall makes a broker slow again. It keeps testing
	// its disk meanwhile, because it may have no other work.
	probation = 5 * time.Minute

	askedTestTicks = 3  // at least, between two disk tests that peers ask for
	ownTestTicks   = 10 // between two disk tests during probation

	// pingTestDisk is the Round of a ping that asks the receiver to test its disk.
	pingTestDisk = 1

	slowDiskReason = "the disk stalls while those of other brokers do not"
)

// stallRecord decides from a broker's stalls whether it is slow. Times are on [Host.uptime].
type stallRecord struct {
	lost           time.Duration // to stalls, less what has been forgiven
	stalls         int           // since the record was last clean
	lastStall      time.Duration // when a stall was last seen
	slowUntil      time.Duration
	probationUntil time.Duration
}

// observe records the longest stall in progress, or zero, at the end of a period.
func (r *stallRecord) observe(now, period, stall time.Duration) {
	if stall == 0 {
		r.lost = max(r.lost-period/forgiveness, 0)
		if r.lost == 0 && now >= r.probationUntil {
			r.stalls = 0
		}
		return
	}
	unseen := now - r.lastStall
	if unseen > stallAfter/2 {
		r.stalls++
	}
	r.lost += min(stall, unseen) // shards that wait at the same time count once
	r.lastStall = now
	if r.lost >= hungAfter || now < r.probationUntil {
		r.lost = 0
		r.slowUntil = now + min(minSlowTime<<min(max(r.stalls-1, 0), 8), maxSlowTime)
		r.probationUntil = r.slowUntil + probation
	}
}

// diskPace is how this broker's disk keeps up. [Cluster.mu] guards it. Times are on [Host.uptime].
type diskPace struct {
	stallRecord
	reviewed time.Duration
	resumed  time.Duration // when the process last continued after a pause
	delay    time.Duration // for pongs
	hung     bool          // some shard has waited for hungAfter
	asking   bool          // pings ask for a disk test

	testBegan time.Duration // zero unless a disk test is due or running
	testTick  int           // when the last one ended
	testDue   chan struct{}
}

// stalledLeader is a leader whose wait is a stall.
type stalledLeader struct {
	replica *Replica
	took    time.Duration
}

// reviewDisk updates the broker's delay, and makes the leaders resign that a majority could do
// without. The caller holds mu.
func (c *Cluster) reviewDisk() {
	d, now := &c.pace, c.host.uptime()
	period := now - d.reviewed
	d.reviewed = now
	if period > stallAfter { // the whole process was paused, which says nothing about its disk
		d.resumed, period = now, TickInterval
	}
	var longest, stall time.Duration
	var stalled []stalledLeader
	d.asking = false
	for _, w := range c.host.diskWaits() {
		took := min(w.took, now-d.resumed)
		if !w.recovering {
			longest = max(longest, took)
		}
		r, set := c.ledHere(w.ref)
		if r == nil {
			continue
		}
		d.asking = true
		if c.isStall(took, set, r.watch.serving) {
			stalled, stall = append(stalled, stalledLeader{r, took}), max(stall, took)
		}
	}
	d.hung = longest >= hungAfter
	if d.testBegan != 0 {
		longest = max(longest, now-max(d.testBegan, d.resumed))
	}
	// A linear step of ln 2 per half-life approximates the decay.
	d.delay = min(max(longest, d.delay-d.delay/(delayHalfLife*10/7/TickInterval)), maxDelay)
	if now < d.probationUntil { // it may lead nothing, so any wait counts
		d.asking = d.asking || longest >= minWait
		if longest >= stallAfter && slices.ContainsFunc(c.sortedPeers(), func(p *peer) bool { return p.keepsUp(longest) }) {
			stall = longest
		}
		c.testDisk(ownTestTicks)
	}
	d.observe(now, period, stall)
	slow := now < d.slowUntil
	c.setSlow(slow)
	for _, s := range stalled {
		if slow {
			c.depose(s)
		}
	}
}

// ledHere returns the replica and the set of a shard whose replicas have this process as their elected
// leader, or nil. The caller holds mu.
func (c *Cluster) ledHere(ref Ref) (*Replica, *control.Replication) {
	r, a := c.replicas[ref], c.known[ref]
	if r == nil || !r.active.Load() || !c.isLeaderOf(a) {
		return nil, nil
	}
	return r, a.Replication
}

func (c *Cluster) isLeaderOf(a control.Assignment) bool {
	return a.Replication != nil && a.Leader == c.host.cfg.Node && a.Replication.LeaderStart == c.cfg.Incarnation.StartID
}

// isStall reports whether a majority of a set could do better than its leader, which has waited for
// the given time. The caller holds mu.
func (c *Cluster) isStall(took time.Duration, set *control.Replication, serving bool) bool {
	// Thousands of elections may share the disk, so a leader has longer for its opening.
	if took < stallAfter || took < hungAfter && !serving {
		return false
	}
	better := 0
	for _, node := range set.Members {
		p := c.peers[node]
		switch {
		case p == nil || !set.Counts(node): // includes this broker
		case took >= hungAfter && !p.delayKnown():
			// The others may reach it, and a leader that is blocked has nothing to lose. One that is only
			// slow has: an election that needs its vote is slower still.
			better++
		case p.keepsUp(took) && (took >= hungAfter || !p.unfit):
			// Without the last condition, the lead would circle among brokers that stall in turn.
			better++
		}
	}
	return better >= set.Majority()
}

// delayKnown reports whether the peer has just reported its delay. Earlier releases never do.
func (p *peer) delayKnown() bool { return p.reportsDelay && p.outbound != nil && !p.unreachable }

// keepsUp reports whether the peer's disk is known to be much faster than one that took the given time.
func (p *peer) keepsUp(took time.Duration) bool { return p.delayKnown() && p.delay*slowerBy <= took }

// hangs reports whether one of the peer's shards is blocked on its disk.
func (p *peer) hangs() bool { return p.delayKnown() && p.delay >= maxDelay }

// hearDelay records the delay in a pong. The caller holds mu.
func (c *Cluster) hearDelay(p *peer, pong *replica.Message) {
	hung := p.hangs()
	p.reportsDelay = pong.Position.Length > 0
	if p.reportsDelay {
		p.delay = time.Duration(min(pong.Position.Length-1, uint64(maxDelay.Milliseconds()))) * time.Millisecond
	}
	if p.hangs() != hung {
		c.wakeLeaders()
	}
}

// reportedDelay returns the delay as a pong carries it. The caller holds mu.
func (c *Cluster) reportedDelay() uint64 { return uint64(c.pace.delay.Milliseconds()) + 1 }

// setSlow publishes whether the broker is slow. The caller holds mu.
func (c *Cluster) setSlow(slow bool) {
	if c.host.disk.slow.Swap(slow) == slow {
		return
	}
	signal(c.changed)
	if slow {
		c.host.log.Warn(slowDiskReason + "; other brokers take the lead")
	} else {
		c.host.log.Info("the disk no longer stalls")
	}
}

// depose ends a stalled leader's generation. The members are told at once, and the replica steps down
// when it can run again. The caller holds mu.
func (c *Cluster) depose(s stalledLeader) {
	r := s.replica
	a := c.known[r.Ref]
	if r.stalledIn.Swap(a.Generation) == a.Generation {
		return
	}
	signal(r.wake)
	c.sendResign(a)
	c.host.roles.add(r.Ref, r.watch.name, replica.Event{Kind: replica.Resigned, Generation: a.Generation, Reason: stalledReason(s.took)})
}

func stalledReason(took time.Duration) string {
	if took >= hungAfter {
		return fmt.Sprintf("it has waited %v or more for its disk", hungAfter)
	}
	return "its disk stalls repeatedly"
}

// testDisk starts a test of the disk, unless one is running or ended less than the given number of
// ticks ago. The caller holds mu.
func (c *Cluster) testDisk(ticks int) {
	d, h := &c.pace, c.host
	if d.testBegan != 0 || c.ticks < d.testTick+ticks {
		return
	}
	d.testBegan = h.uptime()
	if h.stepped != nil {
		h.stepped.jobs = append(h.stepped.jobs, h.runDiskTest)
	} else {
		signal(d.testDue)
	}
}

// runDiskTest rewrites the file of write counters, which creates, writes, flushes and renames.
func (h *Host) runDiskTest() {
	c := h.cfg.Cluster
	c.mu.Lock()
	c.witness.unsaved = true
	c.mu.Unlock()
	h.saveCounts()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pace.testBegan, c.pace.testTick = 0, c.ticks
}

// keepCounts saves the write counters each second and runs the disk tests, until ctx ends. One goroutine
// does both, so that a test never skips the write because a save is in progress.
func (h *Host) keepCounts(ctx context.Context) {
	timer := time.NewTimer(time.Second)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-h.cfg.Cluster.pace.testDue:
			h.runDiskTest()
		case <-timer.C:
			h.saveCounts()
		}
		timer.Reset(time.Second)
	}
}
