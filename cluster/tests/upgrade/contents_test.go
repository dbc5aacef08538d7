// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/await"
	"margay.dev/wire/code"
)

// century is a delay or TTL that outlasts a fixture.
const century = 100 * 365 * 24 * time.Hour

// heldKey is a live key of a fixture's cache.
type heldKey struct {
	Key     string `json:"key"`
	Value   string `json:"value"`
	Version uint64 `json:"version"`
	Expires int64  `json:"expires,omitempty"` // in Unix microseconds
}

// makeKeys leaves an overwritten, a deleted and an expired key, a counter, and a key with a TTL.
func makeKeys(t *testing.T, c *client.Client) []heldKey {
	t.Helper()
	ctx, cache := within(t), c.Cache("sessions")
	put := func(key, value string, life client.LifeOption) {
		_, err := cache.Put(ctx, key, []byte(value), life)
		must(t, err)
	}
	put("expired", "x", client.TTL(time.Millisecond))
	put("overwritten", "old", client.NoTTL())
	put("overwritten", "new", client.NoTTL())
	put("expiring", "x", client.TTL(century))
	put("deleted", "x", client.NoTTL())
	_, err := cache.Delete(ctx, "deleted")
	must(t, err)
	_, _, err = cache.Add(ctx, "counter", 7, client.NoTTL())
	must(t, err)
	await.True(t, "a key to expire", func() bool { return len(keys(t, c)) == 3 })
	return keys(t, c)
}

func keys(t *testing.T, c *client.Client) (all []heldKey) {
	t.Helper()
	for e, err := range c.Cache("sessions").List(within(t)) {
		if errors.Is(err, code.NotFound) {
			return nil // a release from before caches
		}
		must(t, err)
		k := heldKey{Key: e.Key, Value: string(e.Value), Version: e.Version}
		if !e.Expires.IsZero() {
			k.Expires = e.Expires.UnixMicro()
		}
		all = append(all, k)
	}
	slices.SortFunc(all, func(a, b heldKey) int { return strings.Compare(a.Key, b.Key) })
	return all
}

// cursorResumes checks that the durable subscription gets exactly the records it had not consumed.
func cursorResumes(t *testing.T, c *client.Client, want held) {
	t.Helper()
	s, err := c.Subscribe(within(t), "orders", client.Durable("device"), client.FromEarliest(), client.UntilMark())
	must(t, err)
	defer s.Close()
	got, left := 0, len(want.Records["orders/0"])+len(want.Records["orders/1"])-want.Cursor
	for _, err := range s.Records(within(t)) {
		must(t, err)
		got++
	}
	if !s.Resumed() || got != left {
		t.Errorf("the durable subscription got %d records, want %d; resumed: %t", got, left, s.Resumed())
	}
}
