// SPDX-License-Identifier: Apache-2.0

// Package memory makes a broker refuse work before the process exceeds its memory limit.
//
// The largest users of memory have budgets of their own. The rest, such as memory logs, subscription
// queues and per-shard tables, are bounded one by one but not in total, so a [Guard] watches the heap.
package memory

import (
	"context"
	"runtime"
	"runtime/metrics"
	"sync/atomic"
	"time"

	"margay.dev/wire/code"
)

const (
	// Percentages of the limit that live memory may take. The remainder is for garbage and for
	// requests already admitted. Publishes stop first, so that clients can still connect and read.
	publishPercent = 55
	clientPercent  = 70

	sampleEvery = 20 * time.Millisecond
	// burst is how long a shortage counts as temporary, so that clients retry instead of failing.
	burst = 2 * time.Second
)

// Guard compares the process's live memory with a limit. It is safe for concurrent use.
type Guard struct {
	limit   int64
	percent atomic.Int64
	lasting atomic.Bool // publishes have been refused for longer than a burst
}

// NewGuard returns a guard for a limit in bytes. If the limit is 0, it admits everything.
func NewGuard(limit int64) *Guard { return &Guard{limit: limit} }

// Run samples memory use until ctx ends.
func (g *Guard) Run(ctx context.Context) {
	if g.limit <= 0 {
		return
	}
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"}}
	tick := time.NewTicker(sampleEvery)
	defer tick.Stop()
	lastOK, lastGC := time.Now(), time.Now()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		// Only a collection updates the live size, and an idle broker triggers none.
		if g.percent.Load() >= publishPercent && time.Since(lastGC) >= time.Second {
			runtime.GC()
			lastGC = time.Now()
		}
		metrics.Read(samples)
		g.percent.Store(int64(samples[0].Value.Uint64()+samples[1].Value.Uint64()) * 100 / g.limit)
		if g.percent.Load() < publishPercent {
			lastOK = time.Now()
		}
		g.lasting.Store(time.Since(lastOK) > burst)
	}
}

// AdmitPublish returns an error if there is too little memory for new records.
func (g *Guard) AdmitPublish() *code.Error { return g.admit(publishPercent) }

// AdmitClient returns an error if there is too little memory for a new connection or subscription.
func (g *Guard) AdmitClient() *code.Error { return g.admit(clientPercent) }

func (g *Guard) admit(percent int64) *code.Error {
	if g == nil || g.percent.Load() < percent {
		return nil
	}
	c := code.Overloaded
	if g.lasting.Load() {
		c = code.TooMany
	}
	return code.New(c, "the node is close to its memory limit of %d MiB: delete memory logs or keys, close clients, or raise the limit", g.limit>>20).
		With(code.DetailLimit, uint64(g.limit)).Retry(250 * time.Millisecond)
}
