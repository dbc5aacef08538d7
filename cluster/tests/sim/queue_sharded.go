// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"math/rand/v2"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
)

// This file has the sharded workload: a [contest] whose workers consume several shards over several lanes. The
// simulator's logs have one shard each, so a log stands in for each shard, with a driver and a model of its own.
//
// Besides the promises of queue_promises.go, which hold in each shard, a worker keeps these across its shards:
//
//  1. A suspect runs alone.
//  2. A shard's jobs start in the order of their delivery.
//  3. A silent broker does not hold up the jobs of another.
//  4. The brokers of a cluster together get no more credit than the worker's limit, apart from a job for each handler (Q5).
//  5. A handler's result settles only the job that it has run (Q1).

const (
	// slowJob outlasts a claim that is not extended.
	slowJob = contestAckWait * 3 / 2
	// longestHoldUp is how long a silent broker may keep a free handler from the job of another.
	longestHoldUp = contestAckWait / 3
)

// drawShardedPlan is like [drawQueuePlan], for two to four shards without small limits.
func drawShardedPlan(rng *rand.Rand, cluster bool) plan {
	p := drawQueuePlan(rng, cluster)
	p.limits.Groups, p.groupBytes = group.Limits{}, 0
	for i := range oneOf(rng, 1, 1, 2, 3) {
		l := p.logs[0]
		l.ID, l.Name = batch.LogID{byte(i + 2)}, fmt.Sprint("queue", i+1)
		l.shard.Log = l.Name
		p.logs = append(p.logs, l)
	}
	return p
}

// laneMix is what one seed does with its workers' lanes.
type laneMix struct {
	clustered bool     // the workers believe that the shards may have different leaders
	apart     uint32   // shards share a lane only if their numbers are equal modulo this; 0 for no such rule
	adopts    bool     // a running handler takes over the redelivery of its job
	slowEvery int      // jobs, on average; 0 for no slow ones
	steps     []func() // further steps of the contest
}

// shares reports whether two shards of one broker may share a lane.
func (m *laneMix) shares(a, b uint32) bool { return m.apart == 0 || a%m.apart == b%m.apart }

// playSharded runs the sharded workload.
func (w *world) playSharded() {
	mix := drawQueueMix(w.rng)
	mix.largeEvery = 200 // the consumer's core sees no values
	var drivers []*queueDriver
	for i := range w.plan.logs {
		drivers = append(drivers, &queueDriver{w: w, plan: &w.plan.logs[i], shardID: uint32(i), mix: mix, model: queueModel{rule: keepUnmatched}})
	}
	c := newContest(w, drivers...)
	// One broker can stand in for several, which is much faster than a cluster.
	c.lanes = laneMix{
		clustered: w.plan.replicated() || !w.chance(4), apart: oneOf[uint32](w.rng, 0, 2, 2, 4),
		adopts: !w.chance(4), slowEvery: oneOf(w.rng, 0, 8, 30),
	}
	for _, upset := range []func(*competitorLane){c.stallLane, c.stallLane, c.breakLane, c.leaveLane} {
		if !w.chance(3) {
			c.lanes.steps = append(c.lanes.steps, func() { c.upsetLane(upset) })
		}
	}
	w.logf("clustered %t, apart %d, adopts %t, slow jobs one in %d", c.lanes.clustered, c.lanes.apart, c.lanes.adopts, c.lanes.slowEvery)
	w.calm = true // until the groups exist
	c.run()
	if w.settle(0) {
		w.auditReplicas()
	}
}

// upsetLane applies a fault to one lane of a worker, while the worker receives new jobs.
func (c *contest) upsetLane(upset func(*competitorLane)) {
	w := c.d.w
	slot := w.rng.IntN(len(c.workers))
	c.push()
	w.after(w.between(0, 4*w.plan.latency), "upset", func() {
		x := c.workers[slot]
		if x.ended || x.frozen() || len(x.lanes) == 0 {
			return
		}
		if l := oneOf(w.rng, x.lanes...); l.core != nil {
			upset(l)
		}
	})
}

func (c *contest) stallLane(l *competitorLane) {
	w := c.d.w
	d := w.between(0, oneOf(w.rng, contestAckWait*2/3, contestAckWait*3/2))
	w.logf("the lane of %s to shard %d stalls for %s", l.x.name, l.first, d)
	c.d.count("stalled lanes")
	l.stall(oneOf(w.rng, &l.up, &l.down), d)
}

func (c *contest) breakLane(l *competitorLane) {
	c.d.w.logf("the lane of %s to shard %d breaks", l.x.name, l.first)
	c.d.count("broken lanes")
	l.fail()
}

// leaveLane leaves a lane as the client does to merge it with another: only if no job is running.
func (c *contest) leaveLane(l *competitorLane) {
	if len(l.x.running) == 0 {
		c.d.w.logf("%s leaves its lane to shard %d", l.x.name, l.first)
		l.core.Leave(c.d.w.wall().Add(contestAckWait / 2))
	}
}

// checkStart returns an error if a job that is about to run breaks one of the promises 1 to 3.
func (x *competitor) checkStart(h *heldJob) error {
	for _, other := range x.running {
		// A worker need not wait for a handler whose claim may have ended.
		mayHaveEnded := other.continued || x.c.d.now()-other.sentAt >= contestAckWait.Microseconds()
		if (h.offered || other.offered) && !mayHaveEnded {
			return fmt.Errorf("Q2 %s does not run a suspect alone: it starts %s\nwhile it runs %s", x.name, h.job, other.job)
		}
	}
	s := h.session
	if h.HandOut < s.started {
		return fmt.Errorf("%s starts delivery %d of shard %d after delivery %d: %s", x.name, h.HandOut, s.d.shardID, s.started, h.job)
	}
	s.started = h.HandOut
	// With more shards, the delays of several silent brokers add up.
	if len(x.c.drivers) != 2 || s.lane.unanswered > 0 {
		return nil
	}
	if idle := x.w.now - max(x.lastChange, x.frozenUntil, s.lane.lastChange); idle > longestHoldUp {
		return fmt.Errorf("%s lets another broker keep a free handler for %s from %s", x.name, idle, h.job)
	}
	return nil
}

// checkCredit returns an error if the credit that a worker has sent breaks promise 4.
func (x *competitor) checkCredit() error {
	if !x.c.lanes.clustered || x.parted { // the credit of a shard that moves counts twice until both lanes have written
		return nil
	}
	granted := 0
	for _, l := range x.lanes {
		granted += l.granted
	}
	if granted > x.credit+len(x.lanes)*x.handlers {
		return fmt.Errorf("Q5 %s grants %d brokers credit for %d jobs", &x.competitorKind, len(x.lanes), granted)
	}
	return nil
}
