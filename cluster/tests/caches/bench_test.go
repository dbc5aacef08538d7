// SPDX-License-Identifier: Apache-2.0

package caches_test

import (
	"errors"
	"strconv"
	"testing"

	"margay.dev/client"
	"margay.dev/cluster/margaytest"
	"margay.dev/wire/control"
)

// BenchmarkRefusalAtMaxKeys times the put of a new key to a full cache, with up to 500 in flight.
func BenchmarkRefusalAtMaxKeys(b *testing.B) {
	const maxKeys = 1000
	n := margaytest.Start(b)
	create(b, n, control.CacheSpec{Name: "c", Shards: new(1), MaxKeys: new(int64(maxKeys))})
	cache, value := n.Connect().Cache("c"), make([]byte, 128)
	put := func(from, count int, want error) {
		futures := make([]client.Future, 500)
		for i := range count + len(futures) {
			f := &futures[i%len(futures)]
			if i >= len(futures) {
				if _, err := f.Wait(b.Context()); !errors.Is(err, want) {
					b.Fatalf("put: %v, want %v", err, want)
				}
			}
			if i < count {
				*f = cache.PutAsync(b.Context(), strconv.Itoa(from+i), value)
			}
		}
	}
	put(0, maxKeys, nil)
	b.ResetTimer()
	put(maxKeys, b.N, client.ErrTooMany)
}
