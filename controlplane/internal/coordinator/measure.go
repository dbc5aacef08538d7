// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

const (
	// measureWait bounds the wait for the brokers' reports. It exceeds a broker's own wait for a shard.
	measureWait = 2 * time.Second
	// maxOrdered bounds the logs that an order names. If more are needed, it orders all.
	maxOrdered = 4000
)

// measurements collects the usage that brokers measure on request. It is kept in memory only.
//
// Each broker keeps a poll open at each instance. A user's request or the planner starts a new round,
// which ends those polls with an order. Each broker then measures, and sends the result with its next poll.
//
// An order has the logs of every pending request, even of one that the broker has already served. So a
// report for a later round also serves the earlier ones, and may replace the broker's previous report.
type measurements struct {
	local chan struct{} // held while a single node measures

	mu       sync.RWMutex // taken after the store's lock
	round    uint64
	pending  map[uint64][]brokerapi.OrderedLog // the logs of each request, by the round that it started
	started  chan struct{}                     // closed and replaced when a round starts
	reported chan struct{}                     // closed and replaced when a report arrives
	known    measured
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
		pending: map[uint64][]brokerapi.OrderedLog{},
		started: make(chan struct{}), reported: make(chan struct{}), local: make(chan struct{}, 1),
		known: measured{map[string]*brokerReport{}, map[control.ShardRef]measuredShard{}},
	}
}

// startRound starts a request, which is pending until the caller calls end.
func (m *measurements) startRound(logs []brokerapi.OrderedLog) (round uint64, end func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.round++
	round = m.round
	m.pending[round] = logs
	close(m.started)
	m.started = make(chan struct{})
	return round, func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.pending, round)
	}
}

func (m *measurements) currentRound() (round uint64, next <-chan struct{}) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.round, m.started
}

// order returns a broker's order for the current round.
func (m *measurements) order(st *store.State, node string) brokerapi.MeasureOrder {
	m.mu.RLock()
	defer m.mu.RUnlock()
	all := brokerapi.MeasureOrder{Round: m.round, All: true}
	if m.known.brokers[node] == nil { // its first report supplies the last known figures
		return all
	}
	needed := map[batch.LogID]brokerapi.OrderedLog{}
	for _, logs := range m.pending {
		for _, l := range logs {
			if l.Shards > needed[l.ID].Shards { // the log may have grown between two requests
				needed[l.ID] = l
			}
		}
	}
	if len(needed) > maxOrdered || len(needed) >= len(st.Names) {
		return all
	}
	return brokerapi.MeasureOrder{Round: m.round, Logs: slices.Collect(maps.Values(needed))}
}

// add records a report, and forgets the shards and brokers that have left the catalog.
func (m *measurements) add(st *store.State, node string, round uint64, r *brokerapi.Measurements) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if round > m.round {
		return
	}
	now, known := time.Now(), &m.known
	known.brokers[node] = &brokerReport{r, round, now}
	for _, u := range r.Shards { // u is a copy, so that one stale shard does not retain its report
		if round >= known.shards[u.Shard].round {
			known.shards[u.Shard] = measuredShard{&u, round, now}
		}
	}
	maps.DeleteFunc(known.brokers, func(node string, _ *brokerReport) bool { return st.Nodes[node].ID == "" })
	if len(known.shards) > len(st.Shards) { // only then, or a report of one log would examine all
		maps.DeleteFunc(known.shards, func(ref control.ShardRef, _ measuredShard) bool {
			_, exists := st.Shards[ref]
			return !exists
		})
	}
	close(m.reported)
	m.reported = make(chan struct{})
}

// missing reports whether one of the brokers has yet to report for a round. It also returns a channel
// that is closed at the next report.
func (m *measurements) missing(nodes []string, round uint64) (bool, <-chan struct{}) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return slices.ContainsFunc(nodes, func(node string) bool { return !m.known.hasReported(node, round) }), m.reported
}

func (k *measured) hasReported(node string, round uint64) bool {
	return k.brokers[node] != nil && k.brokers[node].round >= round
}

// measurePoll serves a [brokerapi.MeasurePoll].
func (c *Coordinator) measurePoll(ctx context.Context, from caller, poll brokerapi.MeasurePoll) (order brokerapi.MeasureOrder, err error) {
	err = c.admit(ctx, from, func(st *store.State) {
		if poll.Report != nil {
			c.measurements.add(st, from.node, poll.Round, poll.Report)
		}
	})
	if err != nil {
		return order, err
	}
	if round, next := c.measurements.currentRound(); round == poll.Round && !wait.SleepOrWake(ctx, brokerapi.PollWait, next) {
		return order, ctx.Err()
	}
	c.store.Cached(func(st *store.State) { order = c.measurements.order(st, from.node) })
	return order, nil
}

// measure has the brokers measure some logs, and then calls f with the result.
func (c *Coordinator) measure(ctx context.Context, logs []brokerapi.OrderedLog, f func(*measuredCluster)) {
	m := c.measurements
	round, end := m.startRound(logs)
	defer end() // not before f, or a report without these logs could replace their rates
	waiting, cancel := context.WithTimeout(ctx, measureWait)
	defer cancel()
	if c.local == nil {
		c.awaitReports(waiting, round)
	} else {
		c.measureLocally(waiting, round)
	}
	c.describe(c.fleetFor(logs), func(s *clusterState) {
		m.mu.RLock()
		defer m.mu.RUnlock()
		f(&measuredCluster{s, &m.known, round})
	})
}

// measureSizes has the brokers of a cluster measure all shards, and waits for a bounded time.
func (c *Coordinator) measureSizes(ctx context.Context) {
	all, _ := c.selectLogs(ctx, catalog.Query{Class: catalog.WithSystem}, catalog.Window{})
	c.measure(ctx, all, func(*measuredCluster) {})
}

// awaitReports waits for the brokers that are up and whose release reports usage.
func (c *Coordinator) awaitReports(ctx context.Context, round uint64) {
	for {
		heartbeat := c.nextHeartbeat()
		var expected []string
		for node, r := range c.fleet() {
			if r.Measures && time.Since(r.received) < brokerapi.HeartbeatLife {
				expected = append(expected, node)
			}
		}
		missing, reported := c.measurements.missing(expected, round)
		if !missing {
			return
		}
		select {
		case <-reported:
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
	m := c.measurements
	select {
	case m.local <- struct{}{}:
		defer func() { <-m.local }()
	case <-ctx.Done():
		return
	}
	node := c.localNode()
	if missing, _ := m.missing([]string{node}, round); !missing {
		return
	}
	var order brokerapi.MeasureOrder
	c.store.Cached(func(st *store.State) { order = m.order(st, node) })
	// Other requests share the result, so this one's cancellation must not cut it short.
	if r := c.MeasureLocal(context.WithoutCancel(ctx), order); r != nil {
		c.store.Cached(func(st *store.State) { m.add(st, node, order.Round, r) })
	}
}
