// SPDX-License-Identifier: Apache-2.0

// Package coordinator connects the catalog to the brokers: it registers them, collects their
// heartbeats, runs elections, places new logs and describes the state of the cluster.
//
// Heartbeats are kept in memory only. Every broker reports to every instance, and every instance
// runs elections; the catalog's conditional writes decide between them.
package coordinator

import (
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/controlplane/election"
	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/control"
	"margay.dev/wire/control/brokerapi"
)

// Coordinator manages the brokers of one catalog. It is safe for concurrent use.
type Coordinator struct {
	// Opened and Elected count the elections that this instance has opened and decided.
	Opened, Elected atomic.Uint64

	store   *store.Store
	log     *slog.Logger
	local   func() brokerapi.Report
	started time.Time

	mu      sync.Mutex
	reports map[string]report
	heard   chan struct{} // closed and replaced on every heartbeat
}

// report is a broker's latest heartbeat.
type report struct {
	brokerapi.Report
	head     store.Head
	received time.Time
}

// New returns a coordinator. For a single node, local returns the report of the broker in the same
// process, and neither [Coordinator.Run] nor [Coordinator.Handler] is needed. For a cluster it is nil.
func New(s *store.Store, log *slog.Logger, local func() brokerapi.Report) *Coordinator {
	return &Coordinator{
		store: s, log: log, local: local, started: time.Now(), reports: map[string]report{}, heard: make(chan struct{}),
	}
}

func (c *Coordinator) receive(r report) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if old := c.reports[r.Node]; old.Incarnation == r.Incarnation && old.Sequence > r.Sequence {
		return
	}
	c.reports[r.Node] = r
	close(c.heard)
	c.heard = make(chan struct{})
}

func (c *Coordinator) nextHeartbeat() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.heard
}

// fleet is the latest report of each broker.
type fleet map[string]report

func (c *Coordinator) fleet() fleet {
	if c.local != nil {
		r := c.local()
		return fleet{r.Node: {Report: r, received: time.Now()}}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.reports)
}

// live returns the reports that are fresh and come from registered processes that follow this
// catalog, rather than one that a restore has replaced.
func (f fleet) live(st *store.State) fleet {
	live := fleet{}
	for node, r := range f {
		if time.Since(r.received) < brokerapi.HeartbeatLife && st.Nodes[node].Incarnation == r.Incarnation && st.Knows(r.head) {
			live[node] = r
		}
	}
	return live
}

func (f fleet) view(st *store.State) *election.View {
	beats := make([]control.Heartbeat, 0, len(f))
	for _, r := range f {
		beats = append(beats, r.Heartbeat)
	}
	v := election.NewView(st.NodeList(), beats)
	maps.Copy(v.Leads, st.Leads)
	return v
}

// expected reports whether a broker may be running although this instance has not heard from it,
// because one of the two has only just started.
func (c *Coordinator) expected(n store.Node) bool {
	return time.Since(c.started) < brokerapi.HeartbeatLife || time.Since(n.Registered).Abs() < brokerapi.HeartbeatLife
}
