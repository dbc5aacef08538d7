// SPDX-License-Identifier: Apache-2.0

package cache_test

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"

	"margay.dev/broker/cache"
	"margay.dev/wire"
	"margay.dev/wire/code"
)

// A feed ends with its last watch, the next watch gets a new feed, and neither leaks.
func TestFeedEndsWithItsLastWatch(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, b *bench) {
		l := b.watcher()
		for id := uint64(1); id < 20; id++ {
			x := l.must(&wire.Watch{ID: id})
			b.put(rec("k", fmt.Sprint(id)))
			if n := b.stats.Feeds.Load(); n != 1 || len(x.events) != 1 || x.events[0].value != fmt.Sprint(id) {
				t.Fatalf("watch %d: %d feeds, events %+v", id, n, x.events)
			}
			if err := l.w.Unwatch(id, &wire.Unwatch{ID: id}); err != nil {
				t.Fatal(err)
			}
			if id%2 == 0 {
				synctest.Wait()
				if n := b.stats.Feeds.Load(); n != 0 || b.shard.Hub().Subscribers() != 0 {
					t.Fatalf("after the last watch ended: %d feeds and %d queues, want none", n, b.shard.Hub().Subscribers())
				}
			}
		}
		synctest.Wait()
		if b.held.Load() != 0 || b.stats.Watches.Load() != 0 || len(l.ends) != 19 {
			t.Errorf("%d held, %d watches, %d ends", b.held.Load(), b.stats.Watches.Load(), len(l.ends))
		}
		l.end(nil)
	})
}

// A lane has a limit on watches. A watch that ends no longer counts.
func TestWatchesOfALaneAreBounded(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, b *bench) {
		l := b.watcher()
		l.deaf = true
		for id := range uint64(cache.MaxWatches) {
			if err := l.w.Watch(id+1, &wire.Watch{ID: id + 1, Filter: wire.Filter{Kind: wire.FilterExact, Value: fmt.Sprint("k", id)}}); err != nil {
				t.Fatal(err)
			}
		}
		if err := l.w.Watch(1, &wire.Watch{ID: 1 << 40}); !errors.Is(err, code.TooMany) {
			t.Errorf("watch over the lane's limit: got %v, want TooMany", err)
		}
		if err := l.w.Unwatch(1, &wire.Unwatch{ID: 7}); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if err := l.w.Watch(1, &wire.Watch{ID: 1 << 40}); err != nil {
			t.Errorf("watch after another ended: %v", err)
		}
		b.held.Add(cache.MaxHeld - cache.MaxWatches)
		other := b.watcher()
		if err := other.watch(&wire.Watch{ID: 1}); !errors.Is(err, code.TooMany) {
			t.Errorf("watch over the connection's limit: got %v, want TooMany", err)
		}
	})
}

// A watch of several shards counts once. Beyond the connection's limit, its further shards need memory.
func TestWatchOfSeveralShardsCountsOnce(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, b *bench) {
		l := b.watcher()
		l.deaf = true
		wantHeld := func(want int64) {
			t.Helper()
			synctest.Wait()
			if got := b.held.Load(); got != want {
				t.Fatalf("%d watches count, want %d", got, want)
			}
		}
		for id, shard := range []uint32{0, 1, 2, 0, 1, 2} {
			if err := l.w.Watch(1, &wire.Watch{ID: uint64(id + 1), Shard: shard}); err != nil {
				t.Fatal(err)
			}
		}
		wantHeld(2)
		for id, want := range []int64{2, 2, 1, 1} {
			if err := l.w.Unwatch(1, &wire.Unwatch{ID: uint64(id + 1)}); err != nil {
				t.Fatal(err)
			}
			wantHeld(want)
		}
		b.registered.Add(cache.MaxHeld)
		if err := l.w.Watch(1, &wire.Watch{ID: 7, Shard: 3}); !errors.Is(err, code.Overloaded) {
			t.Errorf("a further shard without memory: got %v, want Overloaded", err)
		}
		l.end(nil)
		wantHeld(0)
	})
}
