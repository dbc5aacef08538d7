// SPDX-License-Identifier: Apache-2.0

package guide

import (
	"errors"
	"slices"
	"testing"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/cluster/margaytest"
)

func TestErasingAKeyMakesAPersonsRecordsUnreadable(t *testing.T) {
	n := margaytest.Start(t)
	ctx, c, a := t.Context(), n.Connect(), n.Admin()
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	replay := func(log string, visit func(client.Record)) {
		t.Helper()
		s, err := c.Subscribe(ctx, log, client.FromEarliest(), client.UntilMark())
		check(s, err)
		defer s.Close()
		for r, err := range s.Records(ctx) {
			check(r, err)
			visit(r)
		}
	}
	check(a.EnsureCache(ctx, admin.CacheSpec{Name: "person-keys"}))
	check(a.EnsureStream(ctx, admin.StreamSpec{Name: "orders"}))
	keys, orders := personKeys{c.Cache("person-keys")}, c.Publisher("orders")
	order := func(person, address string) {
		t.Helper()
		sealed, err := keys.seal(ctx, person, []byte(address))
		check(sealed, err)
		check(orders.Publish(ctx, client.Record{Key: []byte(person), Value: sealed}))
	}
	wantOrders := func(want ...string) {
		t.Helper()
		var got []string
		replay("orders", func(r client.Record) {
			address, err := keys.open(ctx, string(r.Key), r.Value)
			if errors.Is(err, errErased) {
				address, err = []byte("erased"), nil
			}
			check(address, err)
			got = append(got, string(address))
		})
		if !slices.Equal(got, want) {
			t.Fatalf("the stream has %q, want %q", got, want)
		}
	}
	order("p1", "1 Main St")
	order("p2", "2 Side St")
	order("p1", "3 New St")
	wantOrders("1 Main St", "2 Side St", "3 New St")

	check(nil, keys.erase(ctx, a, "p1"))
	wantOrders("erased", "2 Side St", "erased")
	replay("person-keys", func(r client.Record) {
		if string(r.Key) == "p1" && r.Value != nil {
			t.Error("a replay of the cache shows the erased key")
		}
	})
	order("p1", "4 Return St")
	wantOrders("erased", "2 Side St", "erased", "4 Return St")
}
