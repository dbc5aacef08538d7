// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"math/rand/v2"
	"time"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
)

// This file has the sharded workload: a [contest] whose workers consume several shards over several lanes. The
// simulator's logs have one shard each, so a log stands in for each shard, with a driver and a model of its own.
//
// The promises of queue_promises.go hold in each shard, and those of queue_consumer_promises.go across them.

// slowJob outlasts a claim that is extended only once.
const slowJob = contestAckWait * 2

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
	clustered bool          // the workers believe that the shards may have different leaders
	apart     uint32        // shards share a lane only if their numbers are equal modulo this; 0 for no such rule
	farther   time.Duration // how much longer a frame takes on a lane whose first shard is 1
	adopts    bool          // a running handler takes over the redelivery of its job
	pretends  bool          // sessions report forks and resets; see [pretence]
	slowEvery int           // jobs, on average; 0 for no slow ones
	valueSize int           // bytes in each delivered record

	steps       []func()                // further steps of the contest
	upsets      []func(*competitorLane) // the kinds of faults
	aimsLeft    int                     // faults that the workers' steps may still trigger
	damagesLeft int                     // frames that may still be damaged
}

// shares reports whether two shards of one broker may share a lane.
func (m *laneMix) shares(a, b uint32) bool { return m.apart == 0 || a%m.apart == b%m.apart }

// playSharded runs the sharded workload.
func (w *world) playSharded() {
	mix := drawQueueMix(w.rng)
	mix.largeEvery = 200 // the workers get values of their own
	var drivers []*queueDriver
	for i := range w.plan.logs {
		drivers = append(drivers, &queueDriver{w: w, plan: &w.plan.logs[i], shardID: uint32(i), mix: mix, model: queueModel{rule: keepUnmatched}})
	}
	c := newContest(w, drivers...)
	// One broker can stand in for several, which is much faster than a cluster.
	c.lanes = laneMix{
		clustered: w.plan.replicated() || !w.chance(4), apart: oneOf[uint32](w.rng, 0, 2, 2, 4),
		adopts: !w.chance(4), pretends: w.chance(2), slowEvery: oneOf(w.rng, 0, 8, 8, 30),
		farther: oneOf(w.rng, 0, 50*time.Millisecond), valueSize: oneOf(w.rng, 4, 500),
	}
	c.drawUpsets()
	w.logf("clustered %t, apart %d, adopts %t, slow jobs one in %d", c.lanes.clustered, c.lanes.apart, c.lanes.adopts, c.lanes.slowEvery)
	w.calm = true // until the groups exist
	c.run()
	if w.settle(0) {
		w.auditReplicas()
	}
}
