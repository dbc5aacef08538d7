// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/node"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// One worker is always busy, and its brokers are at unequal distances. Another keeps joining and giving up. No
// shard, key or priority ever runs out of jobs, and the lowest priority has the oldest.
func TestThrottleStarvesNoShardKeyOrPriority(t *testing.T) {
	const shards, keys, jobsEach, period = 3, 12, 200, 20 * time.Second
	priorities := []uint8{0, 4, 9}
	seeds(t, 2, func(t *testing.T, b *Bubble) {
		rng := b.Rand("starvation")
		x := startBrokers(t, b)
		x.create(control.PresetQueue, control.LogSpec{Replicas: new(3), Shards: new(shards)})
		x.OverTLS()
		limits := []client.Throttle{{KeyMaxRunning: 1}, {KeyRate: perSecond(2)}, {MaxRunning: 3}, {Rate: perSecond(15)}}[b.Seed%4]
		q := x.Connect().Queue("s")
		must(0, q.Group("g").Ensure(soon(t), client.GroupConfig{PriorityAge: time.Second, Throttle: &limits}))(t)
		for _, priority := range priorities {
			records := make([]client.Record, keys*jobsEach)
			for i := range records {
				records[i] = client.Record{Key: fmt.Append(nil, "k", i%keys), Priority: priority}
			}
			must(q.PushBatch(t.Context(), records...))(t)
			time.Sleep(time.Second)
		}

		host := b.Network.NewHost()
		distances := []time.Duration{0, time.Duration(rng.IntN(20)) * time.Millisecond, time.Duration(20+rng.IntN(80)) * time.Millisecond}
		brokers := slices.Sorted(maps.Keys(x.nodes))
		for i, j := range rng.Perm(len(brokers)) {
			b.Network.SetDistance(host, x.nodes[brokers[i]].host(), distances[j])
		}
		ctx, stop := context.WithCancel(t.Context())
		var workers sync.WaitGroup
		defer workers.Wait()
		defer stop()
		var mu sync.Mutex
		ran := map[string]int{}
		busy, handlers := must(x.ConnectFrom(host).Queue("s").Consume(ctx, "g"))(t), 1+rng.IntN(2)
		workers.Go(func() {
			_ = busy.Handle(ctx, handlers, func(ctx context.Context, m *client.Message) error { // it ends with ctx
				wait.Sleep(ctx, shortJob)
				mu.Lock()
				defer mu.Unlock()
				ran[fmt.Sprint("key ", string(m.Key))]++
				ran[fmt.Sprint("shard ", m.Shard)]++
				ran[fmt.Sprint("priority ", m.Priority)]++
				return nil
			})
		})
		workers.Go(func() {
			for wait.Sleep(ctx, time.Duration(500+rng.IntN(1000))*time.Millisecond) {
				if quitter, err := q.Consume(ctx, "g"); err == nil {
					wait.Sleep(ctx, 10*time.Millisecond)
					quitter.Close()
				}
			}
		})
		for range 2 {
			time.Sleep(period)
			mu.Lock()
			if len(ran) != keys+shards+len(priorities) {
				t.Errorf("with %v and the distances %v, only these ran in %v: %v", &limits, distances, period, ran)
			}
			clear(ran)
			mu.Unlock()
		}
	})
}

func TestGroupIsMarkedIfOneKeyFillsItsMemory(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := b.Start(func(c *node.Config) { c.GroupBytes = 1 << 20 })
		must(n.API().Logs(control.PresetQueue).Create(t.Context(), "default", "default", control.LogSpec{Name: "s", Shards: new(1)}))(t)
		n.OverTLS()
		x := &throttledQueue{Node: n, t: t, queue: n.Connect().Queue("s"), running: map[string]int{}, peak: map[string]int{}}
		g := x.queue.Group("g")
		must(0, g.Ensure(soon(t), client.GroupConfig{Throttle: &client.Throttle{KeyMaxRunning: 1}}))(t)
		x.push(10_000, "busy")
		x.push(10_000, "busy")
		x.push(1, "other")
		x.startWorker(8, lasting(time.Second))
		time.Sleep(90 * time.Second)
		if held := must(g.Info(soon(t)))(t).Shards[0].Held; held != client.HeldKeys {
			t.Errorf("the shard has the reason %d", held)
		}
		if marks := stuckMarks(t, n); marks["g"].Reason != control.StuckKeys {
			t.Errorf("the marks are %+v", marks)
		}
	})
}
