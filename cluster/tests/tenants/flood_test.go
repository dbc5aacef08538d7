// SPDX-License-Identifier: Apache-2.0

package tenants

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/cluster"
	"margay.dev/wire/control"
)

// BenchmarkFloodingTenant reports the p99 of one tenant's durable publishes, alone and while four
// clients of another tenant publish as fast as they can against a quota of 1 MiB/s. Each iteration
// measures both for three seconds, so that machine noise affects them alike.
func BenchmarkFloodingTenant(b *testing.B) {
	for _, brokers := range []int{1, 3} {
		b.Run(fmt.Sprint("brokers=", brokers), func(b *testing.B) {
			s := startClusterSite(b, cluster.Config{Brokers: brokers})
			s.setQuota("", control.Quota{BytesIn: 1 << 20})
			s.logs(brokers)
			s.must(errOf(s.admin.EnsureStream(b.Context(), admin.StreamSpec{Name: "default/default/quiet"})))
			victim, flooder := s.connect(s.context).Publisher("default/default/quiet"), s.key("flooder", "publish:prod/orders")
			var alone, flooded []time.Duration
			for b.Loop() {
				alone = append(alone, s.latencies(victim)...)
				stop := s.flood(flooder)
				flooded = append(flooded, s.latencies(victim)...)
				stop()
			}
			b.ReportMetric(p99(alone), "alone-p99-µs")
			b.ReportMetric(p99(flooded), "flooded-p99-µs")
			b.ReportMetric(p99(flooded)/p99(alone), "ratio")
		})
	}
}

func p99(all []time.Duration) float64 {
	slices.Sort(all)
	return float64(all[len(all)*99/100].Microseconds())
}

// latencies publishes one record at a time with pauses of 1 ms, and discards the first second.
func (s *site) latencies(p *client.Publisher) (all []time.Duration) {
	for start := time.Now(); time.Since(start) < 4*time.Second; time.Sleep(time.Millisecond) {
		sent := time.Now()
		s.must(errOf(p.Publish(s.t.Context(), value(128))))
		if sent.Sub(start) > time.Second {
			all = append(all, time.Since(sent))
		}
	}
	return all
}

func (s *site) flood(k control.Context) (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var wg sync.WaitGroup
	for range 4 {
		// Filling the default buffers would delay the other tenant's client in this process.
		c := s.connect(k, client.WithBufferBytes(16<<20))
		wg.Go(func() {
			defer c.Close()
			for p, record := c.Publisher("orders"), value(1024); ctx.Err() == nil; {
				p.PublishAsync(ctx, record)
			}
		})
	}
	return func() {
		cancel()
		wg.Wait()
	}
}
