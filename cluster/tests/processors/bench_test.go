// SPDX-License-Identifier: Apache-2.0

package processors_test

import (
	"context"
	"fmt"
	"strconv"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/cluster/margaytest"
)

// BenchmarkBacklog measures the time and the allocations for each record, of the client and one node together.
// With little memory, the processor reads most states again.
func BenchmarkBacklog(b *testing.B) {
	for _, c := range []struct{ keys, memory int }{{10_000, 128 << 20}, {100_000, 128 << 20}, {100_000, 1 << 20}} {
		b.Run(fmt.Sprintf("keys=%d,memory=%dMiB", c.keys, c.memory>>20), func(b *testing.B) { processBacklog(b, c.keys, c.memory) })
	}
}

func processBacklog(b *testing.B, keys, memory int) {
	b.Helper()
	check := func(_ any, err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	n := margaytest.Start(b)
	a, c := n.Admin(), n.Connect()
	check(a.CreateStream(b.Context(), admin.StreamSpec{Name: "trips"}))
	check(a.CreateCache(b.Context(), admin.CacheSpec{Name: "vehicles"}))
	check(a.CreateCache(b.Context(), admin.CacheSpec{Name: "revenue"}))
	check(a.CreateQueue(b.Context(), admin.QueueSpec{Name: "invoices"}))
	p := c.Publisher("trips")
	for i := range b.N {
		p.PublishAsync(b.Context(), client.Record{Key: strconv.AppendInt([]byte("van-"), int64(i*7919%keys), 10), Value: []byte(`{"Cents":1}`)})
	}
	check(nil, p.Close(b.Context()))
	ctx, cancel := context.WithCancel(b.Context())
	defer cancel()
	go func() {
		defer cancel()
		for ctx.Err() == nil {
			if e, _ := c.Cache("revenue").Get(ctx, "total"); string(e.Value) == strconv.Itoa(b.N) {
				return
			}
			time.Sleep(10 * time.Millisecond)
		}
	}()
	b.ReportAllocs()
	b.ResetTimer()
	check(nil, c.StreamOf[trip]("trips").Process(ctx, "billing", c.CacheOf[vehicle]("vehicles"), bill(c, nil), client.StateMemory(memory)))
	b.StopTimer()
}
