// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"maps"
	"sync"
	"time"

	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// measureWait bounds the wait for the brokers' reports. It exceeds a broker's own wait for a shard.
const measureWait = 2 * time.Second

// measurements collects the usage that brokers measure on request. It is kept in memory only.
//
// Each broker keeps a poll open at each instance. A user's request or the planner starts a new round,
// which ends those polls. Each broker then measures, and sends the result with its next poll. Concurrent
// requests share a report, because one for a later round also serves the earlier ones.
type measurements struct {
	mu       sync.Mutex
	round    uint64
	started  chan struct{} // closed and replaced when a round starts
	reported chan struct{} // closed and replaced when a report arrives
	known    measured      // its maps are replaced, never modified
	local    chan struct{} // held while a single node measures
}

// measured is the latest report of each broker, and the last known figures of each shard.
type measured struct {
	brokers map[string]*brokerReport
	shards  map[control.ShardRef]measuredShard
}

type brokerReport struct {
	*brokerapi.Measurements
	round    uint64
	received time.Time
}

type measuredShard struct {
	*brokerapi.ShardUsage
	round    uint64
	received time.Time
}

func newMeasurements() *measurements {
	return &measurements{
		// Brokers repeat the rounds of this instance's previous process, which must not match.
		round:   uint64(time.Now().UnixMicro()),
		started: make(chan struct{}), reported: make(chan struct{}), local: make(chan struct{}, 1),
		known: measured{map[string]*brokerReport{}, map[control.ShardRef]measuredShard{}},
	}
}

func (m *measurements) startRound() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.round++
	close(m.started)
	m.started = make(chan struct{})
	return m.round
}

func (m *measurements) currentRound() (round uint64, next <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.round, m.started
}

func (m *measurements) snapshot() (known measured, changed <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.known, m.reported
}

// add records a report, and forgets the shards and brokers that have left the catalog.
func (m *measurements) add(st *store.State, node string, round uint64, r *brokerapi.Measurements) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if round > m.round {
		return
	}
	now, next := time.Now(), measured{maps.Clone(m.known.brokers), maps.Clone(m.known.shards)}
	next.brokers[node] = &brokerReport{r, round, now}
	for _, u := range r.Shards { // u is a copy, so that one stale shard does not retain its report
		if round >= next.shards[u.Shard].round {
			next.shards[u.Shard] = measuredShard{&u, round, now}
		}
	}
	maps.DeleteFunc(next.brokers, func(node string, _ *brokerReport) bool { return st.Nodes[node].ID == "" })
	maps.DeleteFunc(next.shards, func(ref control.ShardRef, _ measuredShard) bool {
		_, exists := st.Shards[ref]
		return !exists
	})
	m.known = next
	close(m.reported)
	m.reported = make(chan struct{})
}

func (k measured) hasReported(node string, round uint64) bool {
	return k.brokers[node] != nil && k.brokers[node].round >= round
}

// measurePoll serves a [brokerapi.MeasurePoll].
func (c *Coordinator) measurePoll(ctx context.Context, from caller, poll brokerapi.MeasurePoll) (uint64, error) {
	err := c.admit(ctx, from, func(st *store.State) {
		if poll.Report != nil {
			c.measurements.add(st, from.node, poll.Round, poll.Report)
		}
	})
	round, next := c.measurements.currentRound()
	if err != nil || round != poll.Round {
		return round, err
	}
	if !wait.SleepOrWake(ctx, brokerapi.PollWait, next) {
		return 0, ctx.Err()
	}
	round, _ = c.measurements.currentRound()
	return round, nil
}

// measure has the brokers measure their shards, and then calls f with the result.
func (c *Coordinator) measure(ctx context.Context, f func(*measuredCluster)) {
	round := c.measurements.startRound()
	waiting, cancel := context.WithTimeout(ctx, measureWait)
	defer cancel()
	if c.local == nil {
		c.awaitReports(waiting, round)
	} else {
		c.measureLocally(waiting, round)
	}
	known, _ := c.measurements.snapshot()
	c.withClusterState(ctx, func(s *clusterState) { f(&measuredCluster{s, known, round}) })
}

// measureSizes has the brokers of a cluster measure their shards, and waits for a bounded time.
func (c *Coordinator) measureSizes(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, measureWait)
	defer cancel()
	c.awaitReports(ctx, c.measurements.startRound())
}

// awaitReports waits for the brokers that are up and whose release reports usage.
func (c *Coordinator) awaitReports(ctx context.Context, round uint64) {
	for {
		known, changed := c.measurements.snapshot()
		heartbeat, missing := c.nextHeartbeat(), false
		for node, r := range c.fleet() {
			missing = missing || r.Measures && time.Since(r.received) < brokerapi.HeartbeatLife && !known.hasReported(node, round)
		}
		if !missing {
			return
		}
		select {
		case <-changed:
		case <-heartbeat:
		case <-ctx.Done():
			return
		}
	}
}

func (c *Coordinator) measureLocally(ctx context.Context, round uint64) {
	if c.MeasureLocal == nil {
		return
	}
	select {
	case c.measurements.local <- struct{}{}:
		defer func() { <-c.measurements.local }()
	case <-ctx.Done():
		return
	}
	known, _ := c.measurements.snapshot()
	for node := range known.brokers {
		if known.hasReported(node, round) {
			return
		}
	}
	round, _ = c.measurements.currentRound()
	// Other requests share the result, so this one's cancellation must not cut it short.
	if r := c.MeasureLocal(context.WithoutCancel(ctx)); r != nil {
		c.store.Cached(func(st *store.State) {
			for node := range st.Nodes { // there is one
				c.measurements.add(st, node, round, r)
			}
		})
	}
}
