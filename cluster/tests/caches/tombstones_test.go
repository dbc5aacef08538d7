// SPDX-License-Identifier: Apache-2.0

package caches_test

import (
	"fmt"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/scenario"
	"margay.dev/cluster/margaytest"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

func TestNewCacheKeepsDeletesButNotExpiries(t *testing.T) {
	scenario.Run(t, testNewCacheKeepsDeletesButNotExpiries)
}

func testNewCacheKeepsDeletesButNotExpiries(t *testing.T) {
	n := margaytest.Start(t)
	create(t, n, control.CacheSpec{Name: "c", SegmentBytes: new(int64(4 << 10))})
	c, ctx := n.Connect(), within(t)
	k := c.Cache("c")
	put := func(key string, value []byte, opts ...client.PutOption) uint64 {
		t.Helper()
		version, err := k.Put(ctx, key, value, opts...)
		if err != nil {
			t.Fatal(err)
		}
		return version
	}
	tombstones := func() (deleted, expired int) {
		t.Helper()
		s, err := c.Subscribe(ctx, "c", client.FromEarliest(), client.UntilMark())
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		for r, err := range s.Records(ctx) {
			switch {
			case err != nil:
				t.Fatal(err)
			case r.Value != nil:
			case string(r.Key) == "deleted":
				deleted++
			default:
				expired++
			}
		}
		return deleted, expired
	}

	put("deleted", nil)
	if _, err := k.Delete(ctx, "deleted"); err != nil {
		t.Fatal(err)
	}
	const sessions = 20
	for i := range sessions {
		put(fmt.Sprint("session/", i), nil, client.TTL(time.Millisecond))
	}
	await.True(t, "the expiries to be written", func() bool {
		offsets, err := c.Offsets(ctx, "c")
		return err == nil && offsets[0].Latest == 2+2*sessions
	})
	passed := put("hot", nil)
	for range 40 {
		put("hot", make([]byte, 2<<10))
	}
	compacted(t, c, 0, passed+10)
	if deleted, expired := tombstones(); deleted != 1 || expired != 0 {
		t.Errorf("compaction kept %d tombstones of deletes and %d of expiries, want 1 and 0", deleted, expired)
	}
}
