// SPDX-License-Identifier: Apache-2.0

// Package quota enforces the quotas of tenants and logs on one broker.
//
// Every decision is local. In a cluster, the brokers exchange their usage in the background. Each
// then takes a fair share of the rates, and adds the others' stored bytes and connections to its own.
package quota

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/broker/internal/accounting/meter"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

const (
	sampleInterval = 500 * time.Millisecond
	// maxPublishDelay is the longest that a publish is held back instead of refused. A refusal makes
	// the client send all of its pending batches again.
	maxPublishDelay = 100 * time.Millisecond
	// maxRetryAfter bounds a retry-after, so that clients soon notice a raised quota.
	maxRetryAfter = 2 * time.Second
)

// Set holds a broker's quotas. It is safe for concurrent use.
type Set struct {
	scopes   atomic.Pointer[map[string]*scope] // replaced, never modified
	changed  chan struct{}
	refusals []prometheus.Counter // by kind
	delays   prometheus.Counter
	traffic  sync.Map // maps a log's full name to its *logTraffic

	mu        sync.Mutex
	connected map[string]int64 // by tenant
	usage     []brokerapi.Usage
	sampled   time.Time // when traffic was last sampled
}

// NewSet returns a set without quotas. The registerer may be nil.
func NewSet(r prometheus.Registerer) *Set {
	on := meter.On(r)
	s := &Set{
		changed: make(chan struct{}, 1), connected: map[string]int64{}, sampled: time.Now(),
		refusals: on.Counters("margay_quota_refusals_total", "Requests refused by a tenant's or log's quota.", "quota", kindNames[:]...),
		delays:   on.Counter("margay_quota_delays_total", "Times that a publish or delivery waited for a quota."),
	}
	s.scopes.Store(new(map[string]*scope))
	return s
}

// Update replaces the quotas, which are keyed by a tenant's name or a log's full name. It applies
// to existing accounts too. Calls must not overlap.
func (s *Set) Update(quotas map[string]control.Quota) {
	old, next := *s.scopes.Load(), make(map[string]*scope, len(quotas))
	for name, q := range quotas {
		if next[name] = old[name]; next[name] == nil {
			next[name] = &scope{name: name}
		}
		next[name].setQuota(q)
	}
	s.scopes.Store(&next)
	wait.Signal(s.changed)
}

// Run samples the usage until ctx ends. Stored returns the bytes in the shards that this broker
// leads, by quota name.
func (s *Set) Run(ctx context.Context, stored func(context.Context) map[string]int64) {
	var next <-chan time.Time // nil while there are no quotas
	for last := time.Now(); ; last = time.Now() {
		select {
		case <-next:
		case <-s.changed:
		case <-ctx.Done():
			return
		}
		s.sample(stored(ctx), max(time.Since(last), time.Millisecond))
		if next = nil; len(*s.scopes.Load()) > 0 {
			next = time.After(sampleInterval)
		}
	}
}

func (s *Set) sample(stored map[string]int64, elapsed time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.usage = nil
	for name, sc := range *s.scopes.Load() {
		u := sc.sample(stored[name], elapsed)
		if u.Connections = s.connected[name]; u != (brokerapi.Usage{Scope: name}) {
			s.usage = append(s.usage, u)
		}
	}
}

// Usage returns the latest sample, without unused quotas. The caller must not modify it.
func (s *Set) Usage() []brokerapi.Usage {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.usage
}

// Share divides the quotas according to the usage of all other brokers.
func (s *Set) Share(others []brokerapi.Usage) {
	byScope := map[string][]brokerapi.Usage{}
	for _, u := range others {
		byScope[u.Scope] = append(byScope[u.Scope], u)
	}
	for name, sc := range *s.scopes.Load() {
		sc.setOthers(byScope[name])
	}
}

// Connect counts a connection of the tenant, unless that would exceed its quota.
func (s *Set) Connect(tenant string) *code.Error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if sc := (*s.scopes.Load())[tenant]; sc != nil {
		sc.mu.Lock()
		defer sc.mu.Unlock()
		total := s.connected[tenant]
		for _, u := range sc.others {
			total += u.Connections
		}
		if limit := sc.limits[connections]; limit > 0 && total >= limit {
			sc.refusedConnection.Store(new(time.Now()))
			return s.refuse(sc, connections, 2*sampleInterval)
		}
	}
	s.connected[tenant]++
	return nil
}

// Disconnect undoes a successful [Set.Connect].
func (s *Set) Disconnect(tenant string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.connected[tenant]--; s.connected[tenant] == 0 {
		delete(s.connected, tenant)
	}
}

func (s *Set) refuse(sc *scope, k kind, retryAfter time.Duration) *code.Error {
	s.refusals[k].Inc()
	return sc.refusal(k, retryAfter)
}
