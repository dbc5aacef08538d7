// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"fmt"
	"testing"
	"time"

	"margay.dev/wire/control"
)

func TestMirrorOfManyShardsTakesFewRoundTrips(t *testing.T) {
	const keys, roundTrip = 20_000, 150 * time.Millisecond
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := b.Start()
		spec := control.CacheSpec{Name: "c", Shards: new(32)}
		must(n.API().CreateCache(t.Context(), control.DefaultTenant, control.DefaultNamespace, spec))(t)
		near := n.Connect().Cache("c")
		for i := range keys {
			near.PutAsync(t.Context(), fmt.Sprintf("%05d", i), fmt.Appendf(nil, "%0100d", i))
		}
		must(0, near.Flush(t.Context()))(t)

		b.Network.SetWeather(Weather{Delay: roundTrip / 2})
		far := n.Connect().Cache("c")
		start := time.Now()
		m := must(far.Mirror(timeout(t, time.Minute)))(t)
		defer m.Close()
		trips := float64(time.Since(start)) / float64(roundTrip)
		t.Logf("%.1f round trips", trips)
		if trips > 15 || m.Len() != keys {
			t.Errorf("mirrored %d keys in %.1f round trips, want %d in at most 15", m.Len(), trips, keys)
		}

		listed := 0
		for e, err := range far.List(t.Context()) {
			if err != nil || e.Key != fmt.Sprintf("%05d", listed) || string(e.Value) != fmt.Sprintf("%0100d", listed) {
				t.Fatalf("entry %d is %s=%s: %v", listed, e.Key, e.Value, err)
			}
			listed++
		}
		if listed != keys {
			t.Errorf("listed %d keys, want %d", listed, keys)
		}
	})
}
