// SPDX-License-Identifier: Apache-2.0

package guide

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/client/clienttest"
	"margay.dev/cluster/margaytest"
)

func TestTripIsBilled(t *testing.T) {
	c := clienttest.NewClient()
	b := billing{c.QueueOf[Invoice]("invoices"), c.Cache("revenue")}
	v := Vehicle{Trips: 6}
	out := clienttest.Process(b.bill, "van-1", Trip{Depot: "north", Cents: 250}, &v)
	jobs := clienttest.Values(out, b.invoices)
	if v.Trips != 7 || out.Added("revenue", "north") != 250 || !slices.Equal(jobs, []Invoice{{7, 250}}) {
		t.Errorf("got %+v and %+v", v, out)
	}
}

func TestBillingContinuesInAnotherInstance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, n := t.Context(), margaytest.Start(t)
		_, err := n.Admin().EnsureStream(ctx, admin.StreamSpec{Name: "trips", Shards: new(4)})
		must(t, err)
		_, err = n.Admin().EnsureQueue(ctx, admin.QueueSpec{Name: "invoices"})
		must(t, err)
		for _, name := range []string{"vehicles", "revenue"} {
			_, err = n.Admin().EnsureCache(ctx, admin.CacheSpec{Name: name})
			must(t, err)
		}
		c := n.Connect()
		for _, run := range []func(context.Context, *client.Client) error{runBilling, runBillingInline} {
			_, err := c.StreamOf[Trip]("trips").Publish(ctx, "van-1", Trip{Depot: "north", Cents: 250})
			must(t, err)
			running, stop := context.WithTimeout(ctx, 10*time.Second)
			err = run(running, c)
			stop()
			must(t, err)
		}
		if v, err := c.CacheOf[Vehicle]("vehicles").Get(ctx, "van-1"); err != nil || v.Trips != 2 {
			t.Errorf("the vehicle is %+v, %v; want 2 trips", v, err)
		}
		if cents, err := c.CacheOf[int64]("revenue").Get(ctx, "north"); err != nil || cents != 500 {
			t.Errorf("the revenue is %d, %v; want 500", cents, err)
		}
		s, err := c.Subscribe(ctx, "invoices", client.FromEarliest(), client.UntilMark())
		must(t, err)
		defer s.Close()
		if keys := keysOf(ctx, t, s, 0); len(keys) != 2 {
			t.Errorf("there are invoices for %q, want two", keys)
		}
	})
}
