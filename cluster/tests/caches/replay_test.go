// SPDX-License-Identifier: Apache-2.0

package caches_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"margay.dev/client"
	"margay.dev/cluster/internal/scenario"
	"margay.dev/cluster/margaytest"
	"margay.dev/wire/control"
)

// A replay yields the keys that were written once, long before compaction passed them.
func TestReplayYieldsEveryLiveKey(t *testing.T) { scenario.Run(t, testReplayYieldsEveryLiveKey) }

func testReplayYieldsEveryLiveKey(t *testing.T) {
	n := margaytest.Start(t)
	create(t, n, control.CacheSpec{Name: "c", SegmentBytes: new(int64(64 << 10))})
	c := n.Connect()
	k := c.Cache("c")
	ctx := within(t)
	var cold []string
	for i := range 100 {
		cold = append(cold, fmt.Sprint("cold/", i))
		if _, err := k.Put(ctx, cold[i], []byte("value of "+cold[i])); err != nil {
			t.Fatal(err)
		}
	}
	for i := range 60_000 {
		if k.PutAsync(ctx, fmt.Sprint("hot/", i%10), []byte("x")); i%1000 < 999 {
			continue
		}
		if err := k.Flush(ctx); err != nil {
			t.Fatal(err)
		}
	}
	compacted(t, c, 0, 30_000)

	// read returns the cold keys among at most limit records, and the position after them.
	read := func(limit int, opts ...client.SubscribeOption) (keys []string, position string) {
		t.Helper()
		s, err := c.Subscribe(ctx, "c", append(opts, client.UntilMark())...)
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		for r, err := range s.Records(ctx) {
			if err != nil {
				t.Fatal(err)
			}
			key := string(r.Key)
			if strings.HasPrefix(key, "cold/") {
				if keys = append(keys, key); string(r.Value) != "value of "+key || key != cold[r.Offset] || r.Gap != nil {
					t.Errorf("offset %d holds %s = %q after the gap %v", r.Offset, key, r.Value, r.Gap)
				}
			}
			if limit--; limit == 0 {
				break
			}
		}
		return keys, s.Position()
	}
	expect := func(what string, got, want []string) {
		t.Helper()
		if !slices.Equal(got, want) {
			t.Fatalf("%s: got %d cold keys, want %d: %v", what, len(got), len(want), got)
		}
	}
	got, _ := read(-1, client.FromEarliest())
	expect("from the earliest offset", got, cold)
	got, _ = read(-1, client.FromEarliest(), client.KeyExact("cold/7"))
	expect("with a filter", got, cold[7:8])
	got, position := read(30, client.FromEarliest(), client.Durable("d"))
	expect("a new durable subscription", got, cold[:30])
	if o, err := c.Offsets(ctx, "c"); err != nil || o[0].Earliest != 0 {
		t.Errorf("the offsets are %+v, %v; want the earliest to be 0", o, err)
	}

	n.Restart()
	got, _ = read(-1, client.FromEarliest())
	expect("after a restart", got, cold)
	got, _ = read(-1, client.FromPosition(position))
	expect("from a position", got, cold[30:])
	got, _ = read(-1, client.Durable("d"))
	if len(got) < 70 { // the last record may not have been committed
		t.Fatalf("the durable subscription resumed with %d cold keys, want the last 70", len(got))
	}
}
