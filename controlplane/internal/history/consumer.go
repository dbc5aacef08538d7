// SPDX-License-Identifier: Apache-2.0

package history

import (
	"slices"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

// Reading is the state of one consumer in one shard.
type Reading struct {
	brokerapi.ConsumerUsage
	Shard uint32
	// Unreported is set if the leader's release does not report Done and the fields after it.
	Unreported bool

	uncommitted int64 // records of a Kafka partition in which the group has not committed
	unmeasured  bool  // the leader of a Kafka partition did not respond
}

// consumer is a group, durable subscription or Kafka group on one log.
type consumer struct {
	chart    chart
	listed   time.Time // time of the latest sample that had the consumer
	measured time.Time // time of the latest sample that had all its figures
	shards   map[uint32]shardState
	backlog  standstill     // a group's ready messages, in all shards together
	failing  standstill     // the same, but observed only when an attempt has failed
	blocked  standstill     // the time for which waiting keys have filled a group's memory
	stuck    *control.Stuck // replaced, never modified
}

// shardState is what a consumer's previous reading leaves for the next.
type shardState struct {
	done, failed uint64
	counted      bool // done and failed are known
	uncommitted  int64
	generation   uint64
	newLeaderAt  time.Time  // time of the first sample of this generation; zero if no earlier one was seen
	claimLost    bool       // the oldest claim has ended with its leader, and the new one has shown none yet
	still        standstill // a reader's position, or a group's oldest claim
}

func (c *consumer) observe(at round, readings []*Reading) {
	c.listed = at.now
	if slices.ContainsFunc(readings, func(r *Reading) bool { return r.unmeasured }) {
		return
	}
	if c.shards == nil {
		c.shards = map[uint32]shardState{}
	}
	f := c.figures(at.now, readings)
	c.chart.offer(at.now, f, f[consumerLag]+f[consumerDead]+max(f[consumerDone], 0))
	c.stuck = c.judge(at, readings)
	for _, r := range readings {
		s := c.shards[r.Shard]
		s.generation = r.Generation
		s.done = r.Done
		s.failed = r.Failed
		s.counted = !r.Unreported && r.uncommitted == 0
		s.uncommitted = r.uncommitted
		c.shards[r.Shard] = s
	}
	c.measured = at.now
}

func (c *consumer) figures(now time.Time, readings []*Reading) figures {
	var f figures
	var done, failed uint64
	hasRates := false
	for _, r := range readings {
		f[consumerLag] += float32(r.Lag)
		f[consumerInFlight] += float32(r.InFlight)
		f[consumerDelayed] += float32(r.Delayed)
		f[consumerDead] += float32(r.Dead)
		// Differences are taken for each shard, so that a new shard or a reset does not distort the sum.
		if before := c.shards[r.Shard]; before.counted && !r.Unreported {
			hasRates = true
			done += r.Done - min(before.done, r.Done)
			failed += r.Failed - min(before.failed, r.Failed)
		}
	}
	f[consumerDone], f[consumerFailed] = unknown, unknown
	if hasRates {
		seconds := float32(now.Sub(c.measured).Seconds())
		f[consumerDone] = float32(done) / seconds
		f[consumerFailed] = float32(failed) / seconds
	}
	return f
}

// kafkaReadings returns the partitions of Kafka groups, by the full name of their log.
func kafkaReadings(groups []control.KafkaGroup) map[string][]Reading {
	byLog := map[string][]Reading{}
	for i := range groups {
		g := &groups[i]
		if g.Protocol == control.KafkaProtocolShare { // its queue groups have their own readings
			continue
		}
		for _, o := range slices.Concat(g.Offsets, g.Unassigned) {
			r := Reading{
				Shard: o.Shard, uncommitted: o.Uncommitted, unmeasured: o.Latest == nil,
				Name:   g.Name,
				Kind:   control.ConsumerKafka,
				Active: o.Member != "",
			}
			if o.Offset != nil && o.Lag != nil {
				r.Done = uint64(*o.Offset - o.SkippedOffsets) // passing a skip is no work
				r.Lag = *o.Lag
			}
			log := control.FullName(g.Tenant, g.Namespace, o.Log)
			byLog[log] = append(byLog[log], r)
		}
	}
	return byLog
}
