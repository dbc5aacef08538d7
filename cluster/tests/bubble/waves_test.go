// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/wire/control"
)

const nearClient, slowFlush = 100 * time.Microsecond, 2 * time.Millisecond

// keyedLoad publishes records with random keys, and notes their latencies.
type keyedLoad struct {
	*brokers
	from netip.Addr
	p    *client.Publisher
	keys [][]byte
	all  sync.WaitGroup

	mu        sync.Mutex
	latencies []time.Duration
}

// startKeyedLoad starts three brokers with slow flushes, and a client at the given distance.
func startKeyedLoad(t *testing.T, b *Bubble, shards int, oneWay time.Duration) *keyedLoad {
	k := &keyedLoad{brokers: startBrokers(t, b), from: b.Network.NewHost()}
	k.create(control.PresetStream, control.LogSpec{Shards: &shards})
	b.Network.SetWeather(Weather{})
	for _, n := range k.nodes {
		b.Network.SetDistance(k.from, n.host(), oneWay)
	}
	k.p = k.ConnectFrom(k.from).Publisher("s")
	for i := range 20 * shards {
		k.keys = append(k.keys, fmt.Append(nil, i))
	}
	k.fromCallers(10*shards, 1) // opens the shards
	for _, n := range k.nodes {
		n.Faults().Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Sync}, Hook: func(faultfs.Call) { time.Sleep(slowFlush) }})
	}
	return k
}

func (k *keyedLoad) publish() {
	start := time.Now()
	if _, err := k.p.Publish(k.t.Context(), client.Record{Key: k.keys[rand.N(len(k.keys))]}); err != nil {
		k.t.Error(err)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.latencies = append(k.latencies, time.Since(start))
}

// fromCallers publishes for d from callers that each wait for their record.
func (k *keyedLoad) fromCallers(callers int, d time.Duration) {
	k.latencies = nil
	end := time.Now().Add(d)
	for range callers {
		k.all.Go(func() {
			for time.Now().Before(end) && !k.t.Failed() {
				k.publish()
			}
		})
	}
	k.all.Wait()
}

// atRate publishes for d, whatever the responses.
func (k *keyedLoad) atRate(perSecond int, d time.Duration) {
	k.latencies = nil
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Second / time.Duration(perSecond)) {
		k.all.Go(k.publish)
	}
	k.all.Wait()
}

// Virtual time hides what waves save, which is CPU time, and shows exactly what they cost.
func TestWavesAddLittleLatency(t *testing.T) {
	const near, far, flush = nearClient, 40 * time.Millisecond, slowFlush
	for name, tc := range map[string]struct {
		shards        int
		oneWay        time.Duration
		callers, rate int
		lasts         time.Duration
		atMost        time.Duration // median latency
	}{
		"one caller":          {shards: 12, oneWay: near, callers: 1, lasts: 100 * time.Millisecond, atMost: 2200 * time.Microsecond},
		"64 callers":          {shards: 48, oneWay: near, callers: 64, lasts: 150 * time.Millisecond, atMost: 4 * flush},
		"200 callers":         {shards: 12, oneWay: near, callers: 200, lasts: 150 * time.Millisecond, atMost: 9 * flush / 2},
		"2,000 callers":       {shards: 48, oneWay: near, callers: 2000, lasts: 150 * time.Millisecond, atMost: 9 * flush / 2},
		"5,000 a second":      {shards: 48, oneWay: near, rate: 5000, lasts: 300 * time.Millisecond, atMost: 5 * flush / 2},
		"20,000 a second":     {shards: 48, oneWay: near, rate: 20_000, lasts: 300 * time.Millisecond, atMost: 5 * flush},
		"50,000 a second":     {shards: 48, oneWay: near, rate: 50_000, lasts: 200 * time.Millisecond, atMost: 5 * flush},
		"far, 2,000 callers":  {shards: 12, oneWay: far, callers: 2000, lasts: 2 * time.Second, atMost: 90 * time.Millisecond},
		"far, 2,000 a second": {shards: 12, oneWay: far, rate: 2000, lasts: 2 * time.Second, atMost: 90 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				k := startKeyedLoad(t, b, tc.shards, tc.oneWay)
				if tc.rate > 0 {
					k.atRate(tc.rate, tc.lasts)
				} else {
					k.fromCallers(tc.callers, tc.lasts)
				}
				median := medianOf(k.latencies)
				t.Logf("%d records, with a median latency of %v", len(k.latencies), median)
				if median > tc.atMost {
					t.Errorf("want at most %v", tc.atMost)
				}
			})
		})
	}
}

func TestWavesFillTheirBatches(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		const shards, callers, stored = 48, 960, `margay_publishes_total{result="stored"}`
		k := startKeyedLoad(t, b, shards, nearClient)
		before := k.metricSum(stored)
		k.fromCallers(callers, 200*time.Millisecond)
		perBatch := float64(len(k.latencies)) / (k.metricSum(stored) - before)
		t.Logf("%.1f records in a batch, where %d are possible", perBatch, callers/shards)
		if perBatch < callers/shards/2 {
			t.Error("want at least half of that")
		}
	})
}

func TestBlockedWaveDelaysNoOtherBroker(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		k := startKeyedLoad(t, b, 12, nearClient)
		large := client.Record{Value: make([]byte, 200<<10)}
		silent, shards := k.leaderOf(0), must(k.api.Shards(t.Context(), "default", "default", "s"))(t)
		var behind [][]byte
		k.keys = slices.DeleteFunc(k.keys, func(key []byte) bool {
			led := k.nodes[shards[must(k.p.ShardOf(t.Context(), client.Record{Key: key}))(t)].Leader] == silent
			if led {
				behind = append(behind, key)
			}
			return led
		})
		large.Key = behind[0]
		must(k.p.Publish(soon(t), large))(t) // opens the bulk connection
		k.cut(k.from, silent.host())
		for _, large.Key = range behind[:20] {
			k.p.PublishAsync(t.Context(), large)
		}
		k.fromCallers(200, 200*time.Millisecond)
		if longest := slices.Max(k.latencies); longest > 20*slowFlush {
			t.Errorf("a record for another broker took %v", longest)
		}
		b.Network.Heal()
		must(0, k.p.Flush(timeout(t, time.Minute)))(t)
	})
}
