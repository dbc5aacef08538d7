// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/internal/netem"
	"margay.dev/wire/control"
)

var fourMegabits = netem.Link{Delay: 10 * time.Millisecond, Rate: 4_000_000}

// checkSmallPassLarge starts the large reads at once, and makes small ones until they end. The first small ones
// are sent with the large ones, before anything can show their size.
func checkSmallPassLarge(t *testing.T, small func() error, large ...func() error) {
	t.Helper()
	if err := small(); err != nil {
		t.Fatal(err)
	}
	var larges, smalls sync.WaitGroup
	for _, read := range large {
		larges.Go(func() {
			if err := read(); err != nil {
				t.Errorf("large read: %v", err)
			}
		})
	}
	ended, began := make(chan struct{}), time.Now()
	smalls.Go(func() {
		larges.Wait()
		close(ended)
	})
	defer smalls.Wait()
	for pause := time.Millisecond; ; pause = min(4*pause, 301*time.Millisecond) {
		smalls.Go(func() {
			start := time.Now()
			if err := small(); err != nil || time.Since(start) >= time.Second {
				t.Errorf("the small read at %v took %v: %v", start.Sub(began), time.Since(start), err)
			}
		})
		select {
		case <-time.After(pause):
		case <-ended:
			if took := time.Since(began); took < 3*time.Second/2 {
				t.Errorf("the large reads took only %v", took)
			}
			return
		}
	}
}

func sameValue(got, want []byte, err error) error {
	if err == nil && !bytes.Equal(got, want) {
		return fmt.Errorf("got %d bytes that differ from the %d stored", len(got), len(want))
	}
	return err
}

// storeValues creates the cache "c", with a random value of each size.
func (x *farNode) storeValues(sizes map[string]int) map[string][]byte {
	t := x.t
	must(x.API().CreateCache(t.Context(), control.DefaultTenant, control.DefaultNamespace, control.CacheSpec{Name: "c", Shards: new(1)}))(t)
	near, values := x.Connect().Cache("c"), map[string][]byte{}
	for key, size := range sizes {
		values[key] = noiseRecord(0, size).Value
		must(near.Put(t.Context(), key, values[key]))(t)
	}
	return values
}

// answerCalls creates the queue "q", whose worker replies with the value that a call names.
func (x *farNode) answerCalls(replies map[string][]byte) (stop func()) {
	t := x.t
	must(x.API().CreateQueue(t.Context(), control.DefaultTenant, control.DefaultNamespace, control.QueueSpec{Name: "q", Shards: new(1)}))(t)
	ctx, cancel := context.WithCancel(t.Context())
	worker := must(x.Connect().Queue("q").Consume(ctx, "g"))(t)
	var running sync.WaitGroup
	running.Go(func() {
		_ = worker.HandleCalls(ctx, 4, func(_ context.Context, m *client.Message) ([]byte, error) { return replies[string(m.Value)], nil })
	})
	return func() {
		cancel()
		running.Wait()
	}
}

func TestSmallGetsPassLargeOnes(t *testing.T) {
	overLink(t, fourMegabits, func(t *testing.T, x *farNode) {
		values := x.storeValues(map[string]int{"small": 100, "large": 7 << 20, "medium": 300 << 10})
		far := x.connect().Cache("c")
		get := func(key string) func() error {
			return func() error {
				e, err := far.Get(t.Context(), key)
				return sameValue(e.Value, values[key], err)
			}
		}
		// More gets than the window has places, so that some share a frame with small ones.
		checkSmallPassLarge(t, get("small"), get("large"), get("medium"), get("medium"), get("medium"))
	})
}

func TestSmallMultiGetsPassLargeReads(t *testing.T) {
	overLink(t, fourMegabits, func(t *testing.T, x *farNode) {
		values := x.storeValues(map[string]int{"small": 100, "large/1": 500 << 10, "large/2": 500 << 10})
		far := x.connect().Cache("c")
		getMany := func(keys ...string) func() error {
			return func() error {
				found, err := far.GetMany(t.Context(), keys...)
				for _, key := range keys {
					err = sameValue(found[key].Value, values[key], err)
				}
				return err
			}
		}
		list := func() error {
			listed := 0
			for e, err := range far.List(t.Context(), client.Prefix("large/")) {
				if err := sameValue(e.Value, values[e.Key], err); err != nil {
					return err
				}
				listed++
			}
			if listed != 2 {
				return fmt.Errorf("listed %d keys", listed)
			}
			return nil
		}
		checkSmallPassLarge(t, getMany("small", "missing"), getMany("large/1", "small", "large/2"), list)
	})
}

func TestSmallBrowsesPassLargeOnes(t *testing.T) {
	overLink(t, fourMegabits, func(t *testing.T, x *farNode) {
		ctx := t.Context()
		must(x.API().CreateQueue(ctx, control.DefaultTenant, control.DefaultNamespace, control.QueueSpec{Name: "q", Shards: new(1)}))(t)
		near, far := x.Connect().Queue("q"), x.connect().Queue("q").Group("g")
		if err := far.Ensure(ctx, client.GroupConfig{}); err != nil {
			t.Fatal(err)
		}
		browse := func(size int) func() error {
			rec := noiseRecord(0, size)
			id := client.MessageID{Offset: must(near.Push(ctx, rec))(t).Offset}
			return func() error {
				m, err := far.Message(ctx, id)
				if m == nil {
					return errors.Join(errors.New("no message"), err)
				}
				return sameValue(m.Value, rec.Value, err)
			}
		}
		checkSmallPassLarge(t, browse(100), browse(1<<20))
	})
}

func TestSmallOutcomesPassLargeOnes(t *testing.T) {
	overLink(t, fourMegabits, func(t *testing.T, x *farNode) {
		replies := map[string][]byte{"small": []byte("v"), "large": noiseRecord(0, client.MaxReply).Value}
		defer x.answerCalls(replies)()
		far := x.connect().Queue("q")
		x.b.Network.LimitRate(NodeAddress().Addr(), 1e9) // the worker is not behind the link
		call := func(name string) func() error {
			return func() error {
				reply, err := far.Call(t.Context(), client.Record{Value: []byte(name)})
				return sameValue(reply.Value, replies[name], err)
			}
		}
		checkSmallPassLarge(t, call("small"), call("large"))
	})
}
