// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/process"
	"margay.dev/wire/control"
)

// timePuts replaces a value each millisecond until ctx ends, without waiting for earlier puts. It returns their
// latencies.
func timePuts(ctx context.Context, b *testing.B, cache *client.Cache, keys int) (took []time.Duration) {
	b.Helper()
	var mu sync.Mutex
	var puts sync.WaitGroup
	ticker := time.NewTicker(time.Millisecond)
	defer ticker.Stop()
	for i := 0; ctx.Err() == nil; i++ {
		<-ticker.C
		puts.Go(func() {
			began := time.Now()
			if _, err := cache.Put(b.Context(), fmt.Sprint("key/", i*7919%keys), make([]byte, 100)); err != nil {
				b.Error(err)
			}
			mu.Lock()
			defer mu.Unlock()
			took = append(took, time.Since(began))
		})
	}
	puts.Wait()
	return took
}

// BenchmarkPutsDuringCompaction compares the latency of puts while a cache of a million keys is rewritten with
// that just before.
func BenchmarkPutsDuringCompaction(b *testing.B) {
	const keys = 1_000_000
	p, ctx := process.Start(b, process.Config{}), b.Context()
	cc := p.Context()
	if _, err := p.Control().Logs(control.PresetCache).Create(ctx, cc.Tenant, cc.Namespace, control.LogSpec{Name: "c"}); err != nil {
		b.Fatal(err)
	}
	cache := p.Connect().Cache("c")
	for i := range keys {
		value := make([]byte, 100)
		rand.Read(value)
		cache.PutAsync(ctx, fmt.Sprint("key/", i), value)
	}
	if err := cache.Flush(ctx); err != nil {
		b.Fatal(err)
	}
	var before, during []time.Duration
	var compacting time.Duration
	for b.Loop() {
		quiet, cancel := context.WithTimeout(ctx, 4*time.Second)
		before = append(before, timePuts(quiet, b, cache, keys)...)
		cancel()
		// Replacing the newest value puts garbage at the log's end, so that every key is relocated.
		for range 2 {
			if _, err := cache.Put(ctx, "key/0", []byte("v")); err != nil {
				b.Fatal(err)
			}
		}
		busy, ended := context.WithCancel(ctx)
		go func() {
			defer ended()
			began := time.Now()
			if _, err := p.Control().CompactAndWait(ctx, cc.Tenant, cc.Namespace, "c", time.Minute); err != nil {
				b.Error(err)
			}
			compacting += time.Since(began)
		}()
		during = append(during, timePuts(busy, b, cache, keys)...)
	}
	for name, took := range map[string][]time.Duration{"before": before, "during": during} {
		slices.Sort(took)
		b.ReportMetric(took[len(took)/2].Seconds()*1000, "p50-ms-"+name)
		b.ReportMetric(took[len(took)*99/100].Seconds()*1000, "p99-ms-"+name)
	}
	b.ReportMetric(compacting.Seconds()/float64(b.N), "s/compaction")
}
