// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/margaytest"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// Many consumers process many keys with key ordering, and some messages kill or fail their
// consumer. Each key has one message in progress at a time, in order, and other keys keep flowing.
func TestOrderByKeyHoldsUnderManyConsumers(t *testing.T) {
	t.Parallel()
	count, keys, consumers := 1500, 30, 10
	if !testing.Short() {
		count, consumers = 10_000, 50
	}
	n := margaytest.Start(t)
	hostileQueue(t, n, control.QueueSpec{Name: "q", Shards: new(2), Fsync: fastestFsync(), SegmentBytes: new(int64(64 << 10))})
	q := n.Connect().Queue("q")
	err := q.Group("g").Ensure(await.Within(t), client.GroupConfig{
		MaxAttempts: 3, Backoff: []time.Duration{time.Millisecond, 50 * time.Millisecond}, OrderByKey: true,
	})
	if err != nil {
		t.Fatal(err)
	}
	o := &order{t: t, busy: map[string]int{}, last: map[string]int{}, ended: map[int]bool{}}
	ctx, cancel := context.WithCancel(await.Within(t))
	defer cancel()
	var wg sync.WaitGroup
	poisoned := func(i int) bool { return i%211 == 7 }
	var dead atomic.Int32
	for i := range consumers {
		wg.Go(func() {
			c, err := client.Connect(ctx, n.URL(), client.WithContext(n.Context()))
			if err != nil {
				t.Error(err)
				return
			}
			defer c.Close()
			for round := 1; ctx.Err() == nil; round++ {
				g, err := c.Queue("q").Consume(ctx, "g", client.MaxInFlight(1+i%20))
				if err != nil {
					if ctx.Err() == nil {
						t.Error(err)
					}
					return
				}
				// Consumer lifetimes start shorter than a join, and grow until they are long enough
				// on any machine.
				life, end := context.WithTimeout(ctx, time.Duration(round*round*(1+i))*time.Millisecond)
				err = g.Handle(life, 3, func(_ context.Context, m *client.Message) error {
					i, _ := strconv.Atoi(string(m.Value))
					o.begin(string(m.Key), i)
					defer func() {
						gone := !poisoned(i)
						if poisoned(i) && m.Attempt == 3 {
							gone = true
							dead.Add(1)
						}
						if o.end(string(m.Key), i, gone) == count {
							cancel()
						}
					}()
					if poisoned(i) {
						return errors.New("poison")
					}
					return nil
				})
				end()
				_ = g.Drain(await.Within(t)) // ctx ends with the last message, before its ack
				g.Close()
				if err != nil && life.Err() == nil {
					t.Error(err)
				}
			}
		})
	}
	hostilePush(t, q, count, keys)
	wg.Wait()
	if len(o.ended) != count {
		info, _ := q.Group("g").Info(context.Background(), client.Counted())
		t.Fatalf("%d of %d: %+v", len(o.ended), count, *info)
	}
	await.True(t, "all messages to be settled", func() bool {
		info, err := q.Group("g").Info(await.Within(t), client.Counted())
		return err == nil && info.Ready+info.InFlight+info.Delayed == 0
	})
	info := adds(t, q.Group("g"), uint64(count))
	if info.Dead == 0 || info.Dead != uint64(dead.Load()) {
		t.Errorf("%d dead letters, want %d", info.Dead, dead.Load())
	}
}

// order checks the order of each key's messages.
type order struct {
	t     *testing.T
	mu    sync.Mutex
	busy  map[string]int // messages in progress
	last  map[string]int // the highest message number started, by key
	ended map[int]bool
}

func (o *order) begin(key string, i int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.busy[key]++; o.busy[key] > 1 {
		o.t.Errorf("%d messages of key %s are being handled concurrently, want 1", o.busy[key], key)
	}
	if i < o.last[key] {
		o.t.Errorf("message %d of key %s was delivered after message %d", i, key, o.last[key])
	}
	if last := o.last[key]; i > last && last > 0 && !o.ended[last] {
		o.t.Errorf("message %d of key %s was delivered before message %d was settled", i, key, last)
	}
	if o.ended[i] {
		o.t.Errorf("message %d of key %s was redelivered after it was settled", i, key)
	}
	o.last[key] = max(o.last[key], i)
}

func (o *order) end(key string, i int, gone bool) int {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.busy[key]--
	if gone {
		o.ended[i] = true
	}
	return len(o.ended)
}
