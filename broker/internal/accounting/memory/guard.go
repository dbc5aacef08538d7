// SPDX-License-Identifier: Apache-2.0

// Package memory makes a broker refuse work before the process exceeds its memory limit.
//
// The largest users of memory have budgets of their own. The rest, such as memory logs, subscription
// queues and per-shard tables, are bounded one by one but not in total, so a [Guard] watches the heap.
//
// What it refuses first depends on what fills the memory. If that is data, publishes stop, and clients
// can still connect and read. If it is clients, new ones are refused, and the others keep publishing.
// To tell the two apart, the guard estimates what connections and subscriptions hold.
package memory

import (
	"context"
	"runtime"
	"runtime/metrics"
	"sync/atomic"
	"time"

	"margay.dev/wire/code"
)

// Percentages of the limit that live memory may take. The remainder is for garbage and for requests
// already admitted.
const (
	// clientShare is how much of the clients' memory does not count against publishes. Clients that hold
	// more are a crowd.
	clientShare = 10
	// A crowd gets no further connections at connectionPercent, and no further subscriptions at
	// subscriptionPercent. Both must stay below publishPercent plus clientShare.
	connectionPercent   = 50
	subscriptionPercent = 55

	// optionalPercent holds back work that can wait, before that work makes publishes fail.
	optionalPercent = 50

	publishPercent = 55
	// clientPercent refuses connections and subscriptions, however few there are.
	clientPercent = 70
)

// Estimates for [Guard.Hold]. They err upwards, so that a leak counts as a crowd before it stops publishes.
const (
	ConnectionBytes   = 192 << 10 // a native connection, also one that serves a Kafka client
	SubscriptionBytes = 32 << 10
	SocketBytes       = 64 << 10 // a connection to another port
)

const (
	sampleEvery = 20 * time.Millisecond
	// burst is how long a shortage counts as temporary, so that clients retry instead of failing.
	burst = 2 * time.Second
)

// Guard compares the process's live memory with a limit. It is safe for concurrent use. A nil guard
// admits everything.
type Guard struct {
	limit int64
	held  atomic.Int64 // estimated bytes of clients
	// live is the size after the latest collection, and heldThen the value of held at that time.
	live, heldThen atomic.Int64

	publishes, subscriptions shortage
}

// shortage records whether one kind of request is being refused.
type shortage struct {
	refusal atomic.Uint32 // a code.Code; 0 if there is no shortage
	lastOK  time.Time     // owned by Run
}

// NewGuard returns a guard for a limit in bytes. If the limit is 0, it admits everything.
func NewGuard(limit int64) *Guard { return &Guard{limit: limit} }

// Run samples memory use until ctx ends.
func (g *Guard) Run(ctx context.Context) {
	if g.limit <= 0 {
		return
	}
	samples := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"}, {Name: "/gc/cycles/total:gc-cycles"},
	}
	tick := time.NewTicker(sampleEvery)
	defer tick.Stop()
	g.publishes.lastOK, g.subscriptions.lastOK = time.Now(), time.Now()
	lastGC, cycles := time.Now(), uint64(0)
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		// Only a collection updates the live size, and an idle broker triggers none.
		if time.Since(lastGC) >= time.Second && (g.AdmitPublish() != nil || g.AdmitConnection() != nil) {
			runtime.GC()
			lastGC = time.Now()
		}
		metrics.Read(samples)
		live, held := int64(samples[0].Value.Uint64()+samples[1].Value.Uint64()), g.held.Load()
		g.live.Store(live)
		if now := samples[2].Value.Uint64(); now != cycles {
			cycles = now
			g.heldThen.Store(held)
		}
		g.publishes.note(live-min(held, g.percent(clientShare)) >= g.percent(publishPercent))
		g.subscriptions.note(g.fullOfClients(live, subscriptionPercent))
	}
}

func (g *Guard) percent(n int64) int64 { return g.limit * n / 100 }

// fullOfClients reports whether live bytes reach crowdPercent with a crowd, or clientPercent without.
func (g *Guard) fullOfClients(live, crowdPercent int64) bool {
	crowd := g.held.Load() >= g.percent(clientShare)
	return live >= g.percent(clientPercent) || (crowd && live >= g.percent(crowdPercent))
}

func (s *shortage) note(short bool) {
	switch {
	case !short:
		s.lastOK = time.Now()
		s.refusal.Store(0)
	case time.Since(s.lastOK) > burst:
		s.refusal.Store(uint32(code.TooMany))
	default:
		s.refusal.Store(uint32(code.Overloaded))
	}
}

// Hold adds to the bytes that clients are estimated to hold. The caller subtracts them again later.
func (g *Guard) Hold(bytes int64) {
	if g != nil {
		g.held.Add(bytes)
	}
}

// Fits reports whether work that can wait may take so many more bytes. It reserves nothing, so work
// that grows must ask again.
func (g *Guard) Fits(bytes int64) bool {
	return g == nil || g.limit <= 0 || g.live.Load()+bytes < g.percent(optionalPercent)
}

// AdmitPublish returns an error if there is too little memory for new records.
func (g *Guard) AdmitPublish() *code.Error {
	if g == nil {
		return nil
	}
	return g.admit(&g.publishes)
}

// AdmitSubscription returns an error if there is too little memory for a new subscription.
func (g *Guard) AdmitSubscription() *code.Error {
	if g == nil {
		return nil
	}
	return g.admit(&g.subscriptions)
}

// AdmitConnection returns an error if there is too little memory for a new connection.
func (g *Guard) AdmitConnection() *code.Error {
	if g == nil || g.limit <= 0 {
		return nil
	}
	// Many clients can connect between two collections.
	unmeasured := max(g.held.Load()-g.heldThen.Load(), 0)
	if !g.fullOfClients(g.live.Load()+unmeasured, connectionPercent) {
		return nil
	}
	return g.refusal(code.TooMany, " and accepts no new connections: close clients, delete memory logs or keys").Retry(time.Second)
}

func (g *Guard) admit(s *shortage) *code.Error {
	c := code.Code(s.refusal.Load())
	if c == 0 {
		return nil
	}
	return g.refusal(c, ": delete memory logs or keys, close clients").Retry(250 * time.Millisecond)
}

func (g *Guard) refusal(c code.Code, remedy string) *code.Error {
	return code.New(c, "the node is close to its memory limit of %d MiB%s, or raise the limit", g.limit>>20, remedy).
		With(code.DetailLimit, uint64(g.limit))
}
