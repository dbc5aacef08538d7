// SPDX-License-Identifier: Apache-2.0

package guide

import (
	"context"
	"errors"
	"maps"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/cluster/margaytest"
	"margay.dev/wire/control"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestEmbeddedNodeKeepsItsData(t *testing.T) {
	dir := t.TempDir()
	for want := int64(1); want <= 2; want++ {
		must(t, withNode(t.Context(), dir, func(ctx context.Context, k control.Context) error {
			api, err := admin.FromContext(k)
			if err != nil {
				return err
			}
			defer api.Close()
			if _, err := api.EnsureCache(ctx, admin.CacheSpec{Name: "counters"}); err != nil {
				return err
			}
			c, err := client.Connect(ctx, "", client.WithContext(k))
			if err != nil {
				return err
			}
			defer c.Close()
			starts, _, err := c.Cache("counters").Add(ctx, "starts", 1)
			if starts != want {
				t.Errorf("starts = %d, want %d", starts, want)
			}
			return err
		}))
	}
}

func TestShipmentWaitsForEveryPart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, n := t.Context(), margaytest.Start(t)
		_, err := n.Admin().EnsureCache(ctx, admin.CacheSpec{Name: "parts", Shards: new(3)})
		must(t, err)
		_, err = n.Admin().EnsureQueue(ctx, admin.QueueSpec{Name: "shipments"})
		must(t, err)
		c := n.Connect()
		finish := func(want int, parts ...string) {
			t.Helper()
			var all errgroup.Group
			for _, part := range parts {
				all.Go(func() error { return finishPart(ctx, c, "order-7", part, 3) })
			}
			must(t, all.Wait())
			s, err := c.Subscribe(ctx, "shipments", client.FromEarliest(), client.UntilMark())
			must(t, err)
			defer s.Close()
			if got := len(keysOf(ctx, t, s, 0)); got != want {
				t.Errorf("%d shipments after the parts %q, want %d", got, parts, want)
			}
		}
		finish(0, "a", "a", "a")
		finish(1, "b", "c", "c")
	})
}

func TestWatchSeesEveryUpdateOfACart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := margaytest.Start(t)
		_, err := n.Admin().EnsureCache(t.Context(), admin.CacheSpec{Name: "sessions"})
		must(t, err)
		sessions := n.Connect().CacheOf[Session]("sessions")
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		var all errgroup.Group
		for range 8 {
			all.Go(func() error { return addToCart(ctx, sessions, "hat") })
		}
		now := map[string]Session{}
		if err := follow(ctx, sessions, now); !errors.Is(err, context.DeadlineExceeded) || len(now["user/2"].Cart) != 8 {
			t.Errorf("the watch ended with %v and %v, want eight hats", now, err)
		}
		must(t, all.Wait())
	})
}

func TestRenameChangesBothKeysOrNone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, n := t.Context(), margaytest.Start(t)
		_, err := n.Admin().EnsureCache(ctx, admin.CacheSpec{Name: "users"})
		must(t, err)
		users := n.Connect().Cache("users")
		for _, name := range []string{"ada", "bob"} {
			_, err := users.Put(ctx, name, []byte(name))
			must(t, err)
		}
		if err := rename(ctx, users, "ada", "bob"); !errors.Is(err, client.ErrConflict) {
			t.Errorf("a rename to a taken key = %v, want a conflict", err)
		}
		must(t, rename(ctx, users, "ada", "eve"))
		got, err := users.GetMany(ctx, "ada", "bob", "eve")
		if err != nil || len(got) != 2 || string(got["eve"].Value) != "ada" || string(got["bob"].Value) != "bob" {
			t.Errorf("got %v, %v", got, err)
		}
	})
}

func TestCoalescedJobsRunRarelyAndSeeTheLastChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := margaytest.Start(t)
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		_, err := n.Admin().EnsureQueue(ctx, admin.QueueSpec{Name: "reindex", Shards: new(3)})
		must(t, err)
		_, err = n.Admin().EnsureCache(ctx, admin.CacheSpec{Name: "reindexed"})
		must(t, err)
		c := n.Connect()
		const keys, changes = 5, 100
		var mu sync.Mutex
		current, indexed, runs := map[string]int{}, map[string]int{}, 0
		reindex := func(_ context.Context, key string) error {
			mu.Lock()
			runs++
			read, fails := current[key], runs%4 == 0
			mu.Unlock()
			time.Sleep(time.Second) // further changes arrive meanwhile
			if fails {
				return errors.New("the index is down")
			}
			mu.Lock()
			defer mu.Unlock()
			indexed[key] = read
			return nil
		}
		var worker errgroup.Group
		worker.Go(func() error {
			return c.Queue("reindex").Work(ctx, "indexers", coalesced(c, reindex),
				client.Concurrency(keys), client.EnsureGroup(client.GroupConfig{OrderByKey: true}))
		})
		for i := range keys * changes {
			key := strconv.Itoa(i % keys)
			mu.Lock()
			current[key]++
			mu.Unlock()
			_, err := c.Queue("reindex").Push(ctx, client.Record{Key: []byte(key)})
			must(t, err)
			time.Sleep(10 * time.Millisecond)
		}
		acked := n.AwaitIdle("reindex", "indexers").Totals.Acked
		stop()
		must(t, worker.Wait())
		if !maps.Equal(indexed, current) || acked != keys*changes || runs > keys*changes/10 {
			t.Errorf("%d runs for %d jobs have indexed %v, want few runs and %v", runs, acked, indexed, current)
		}
	})
}

func TestFirstSubscriptionGetsAWholeBurst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := margaytest.Start(t)
		_, err := n.Admin().EnsureStream(t.Context(), admin.StreamSpec{Name: "orders"})
		must(t, err)
		c := n.Connect()
		const burst = 20_000
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		published := make(chan struct{})
		got := 0
		var reader errgroup.Group
		reader.Go(func() error {
			return everyNewRecord(ctx, c, func(client.Record) {
				<-published
				if got++; got == burst {
					stop()
				}
			})
		})
		time.Sleep(time.Second) // the subscription has begun
		p := c.Publisher("orders")
		for range burst {
			p.PublishAsync(ctx, client.Record{Value: make([]byte, 2048)})
		}
		err = p.Flush(ctx)
		close(published)
		ended := reader.Wait()
		must(t, err)
		if got != burst {
			t.Errorf("got %d of %d records, and then %v", got, burst, ended)
		}
	})
}
