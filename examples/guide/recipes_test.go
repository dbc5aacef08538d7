// SPDX-License-Identifier: Apache-2.0

package guide

import (
	"context"
	"errors"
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

func TestCompareAndSetKeepsTheTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, n := t.Context(), margaytest.Start(t)
		_, err := n.Admin().EnsureCache(ctx, admin.CacheSpec{Name: "carts"})
		must(t, err)
		carts := n.Connect().Cache("carts")
		_, err = carts.Put(ctx, "ada", nil, client.TTL(10*time.Second))
		must(t, err)
		time.Sleep(6 * time.Second)
		must(t, change(ctx, carts, "ada", func([]byte) []byte { return []byte("a hat") }))
		time.Sleep(3 * time.Second)
		_, err = carts.Get(ctx, "ada")
		must(t, err)
		time.Sleep(2 * time.Second)
		if _, err := carts.Get(ctx, "ada"); !errors.Is(err, client.ErrNotFound) {
			t.Errorf("Get after the TTL = %v, want ErrNotFound", err)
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
