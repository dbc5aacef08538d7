// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"margay.dev/client"
	"margay.dev/cluster"
	"margay.dev/wire/control"
)

// BenchmarkLockTurns lets 8 and then 400 callers of four clients take turns at one lock. It reports the
// CPU time of the three brokers for a turn with each, and their ratio.
func BenchmarkLockTurns(b *testing.B) {
	const warmUp, measured = 50, 500
	c := cluster.Start(b, cluster.Config{})
	c.Create(control.PresetCache, control.LogSpec{Name: "locks"})
	var caches []*client.Cache
	for range 4 {
		caches = append(caches, c.Connect().Cache("locks"))
	}
	brokerMillis := func() (ms float64) {
		for _, broker := range c.Brokers() {
			ms += 10 * (procField(b, c.Process(broker).PID, "stat", 13) + procField(b, c.Process(broker).PID, "stat", 14))
		}
		return ms
	}
	costOfTurn := func(waiters int) float64 {
		var callers sync.WaitGroup
		defer callers.Wait()
		ctx, stop := context.WithCancel(b.Context())
		defer stop()
		turns := make(chan struct{})
		takeTurn := func(ctx context.Context, _ client.LockFence) error {
			select {
			case turns <- struct{}{}:
			case <-ctx.Done():
			}
			return nil
		}
		for i := range waiters {
			callers.Go(func() {
				for ctx.Err() == nil {
					if err := caches[i%len(caches)].WithLock(ctx, fmt.Sprint(waiters), takeTurn); err != nil && ctx.Err() == nil {
						b.Error(err)
						stop()
					}
				}
			})
		}
		await := func(n int) {
			for range n {
				select {
				case <-turns:
				case <-ctx.Done():
				}
			}
		}
		await(warmUp)
		before := brokerMillis()
		await(measured)
		return (brokerMillis() - before) / measured
	}
	var few, many float64
	for b.Loop() {
		few += costOfTurn(8)
		many += costOfTurn(400)
	}
	b.ReportMetric(few/float64(b.N), "cpu-ms/turn-of-8")
	b.ReportMetric(many/float64(b.N), "cpu-ms/turn-of-400")
	b.ReportMetric(many/few, "cpu-ratio")
}
