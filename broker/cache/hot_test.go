// SPDX-License-Identifier: Apache-2.0

package cache_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"margay.dev/broker/cache"
	"margay.dev/wire"
	"margay.dev/wire/batch"
)

func TestCachedValueFollowsWritesAndExpiry(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, b *bench) {
		for _, value := range []string{"old", "", "new"} {
			r := rec("k", value)
			r.TTL, r.Headers = time.Minute, []batch.Header{{Key: "h", Value: []byte(value)}}
			b.put(r)
			b.sameEntry(&b.get("k").Entries[0], "k", wire.EntryValue)
			stored := b.get("k")
			if b.shard.HotValue(stored.Entries[0].Offset) == nil {
				t.Fatalf("%q is not cached after two reads", value)
			}
			if cached := b.get("k"); !bytes.Equal(cached.Append(nil), stored.Append(nil)) {
				t.Fatalf("got %+v, want %+v", cached, stored)
			}
		}
		time.Sleep(2 * time.Minute)
		if e := b.get("k").Entries[0]; e.Kind != wire.EntryNone {
			t.Fatalf("got expired entry %+v", e)
		}
	})
}

func TestGetCachedNeedsEveryValue(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, b *bench) {
		b.put(rec("a", "1"), rec("b", "2"))
		ask := &wire.Get{Keys: [][]byte{[]byte("a"), []byte("none"), []byte("b")}}
		var g cache.Getter
		for _, key := range []string{"a", "b"} {
			if got := g.GetCached(t.Context(), b.shard, ask); got != nil {
				t.Fatalf("got %+v before %q was cached", got, key)
			}
			b.get(key)
			b.get(key)
		}
		got := g.GetCached(t.Context(), b.shard, ask)
		if want := b.get("a", "none", "b"); got == nil || !bytes.Equal(got.Append(nil), want.Append(nil)) {
			t.Fatalf("got %+v, want %+v", got, want)
		}
		b.put(rec("b", "3"))
		if got := g.GetCached(t.Context(), b.shard, ask); got != nil {
			t.Fatalf("got %+v after a put", got)
		}
	})
}

func TestCachedValuesCountTowardsResponseLimit(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, b *bench) {
		b.put(rec("large", strings.Repeat("v", 3<<20)))
		b.put(rec("small", strings.Repeat("v", 4000)))
		b.get("small", "small")
		got := b.get(strings.Fields("large" + strings.Repeat(" small", 500))...)
		if len(got.Entries) == 0 || got.Size() > 4<<20 {
			t.Fatalf("the response has %d entries and %d bytes", len(got.Entries), got.Size())
		}
	})
}

func TestPagerReusesItsBuffers(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, b *bench) {
		const keys = 2000
		var recs []batch.Record
		for i := range keys {
			key := fmt.Sprintf("k%04d", i)
			recs = append(recs, rec(key, strings.Repeat(key, 10)))
		}
		b.put(recs...)
		var p cache.Pager
		var page *wire.Listed
		allocs := testing.AllocsPerRun(5, func() {
			var err error
			page, err = p.List(t.Context(), b.shard, &wire.List{Limit: keys})
			if err != nil || len(page.Entries) != keys {
				t.Fatalf("the page is incomplete: %v", err)
			}
		})
		for i := range recs {
			b.sameEntry(&page.Entries[i], string(recs[i].Key), wire.EntryValue)
		}
		if allocs > keys/4 {
			t.Errorf("%.0f allocations for %d keys", allocs, keys)
		}
	})
}
