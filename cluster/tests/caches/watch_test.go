// SPDX-License-Identifier: Apache-2.0

package caches_test

import (
	"fmt"
	"sync"
	"testing"

	"margay.dev/client"
	"margay.dev/cluster/internal/scenario"
	"margay.dev/cluster/margaytest"
	"margay.dev/wire/await"
	"margay.dev/wire/wait"
)

// S10: each of 200 watchers, with any selection and start time, converges to the cache. It gets the
// snapshot, a completion marker (even if the snapshot is empty), and then every change once.
func TestWatchersConvergeToTheCache(t *testing.T) {
	scenario.Run(t, testWatchersConvergeToTheCache)
}

func testWatchersConvergeToTheCache(t *testing.T) {
	const shards, writers, keys, watchers = 4, 16, 500, 200
	each := 120
	if !testing.Short() {
		each = 2000
	}
	n := margaytest.Start(t)
	create(t, n, small(shards))
	b := newBook(t, shards, nil)
	var clients []*client.Client
	for range 10 {
		clients = append(clients, n.Connect())
	}
	key := func(i int) string { return fmt.Sprintf("%d/%d", i%10, i) }
	var wg sync.WaitGroup
	begun := make(chan int, writers*each) // a token for each write that has begun
	for w := range writers {
		k, who := clients[w%len(clients)].Cache("c"), fmt.Sprint("writer ", w)
		wg.Go(func() {
			for i := range each {
				begun <- i
				if t.Failed() {
					continue // the watchers still wait for the tokens
				}
				ctx := within(t) // all writes together may take longer
				at := key((i*writers + w*7) % keys)
				var err error
				switch i % 8 {
				case 7:
					_, err = b.del(ctx, who, k, at)
				default:
					_, err = b.add(ctx, who, k, at, int64(1+w))
				}
				if err != nil {
					t.Error(err)
				}
			}
		})
	}
	all200 := make([]*watcher, 0, watchers)
	for i := range watchers {
		for range writers * each / watchers { // they start during the writes
			<-begun
		}
		k, name := clients[i%len(clients)].Cache("c"), fmt.Sprint("watcher ", i)
		switch i % 4 {
		case 0:
			all200 = append(all200, b.watch(name, k, all, true))
		case 1:
			p := fmt.Sprintf("%d/", i%10)
			all200 = append(all200, b.watch(name, k, under(p), true, client.Prefix(p)))
		case 2:
			at := key(i)
			all200 = append(all200, b.watch(name, k, func(key string) bool { return key == at }, true, client.Key(at)))
		default:
			all200 = append(all200, b.watch(name, k, under("none/"), true, client.Prefix("none/")))
		}
	}
	wg.Wait()
	b.settle(clients[0], all200...)
	for i, x := range all200 {
		if completes, resets := x.marks(); completes != 1 || resets != 0 {
			t.Errorf("watcher %d got %d SnapshotComplete events and %d resets, want 1 and 0", i, completes, resets)
		}
	}
}

// A watch that resumes from a compacted position is reset once, gets a marked snapshot, and
// continues.
func TestWatchFromACompactedPosition(t *testing.T) {
	scenario.Run(t, testWatchFromACompactedPosition)
}

func testWatchFromACompactedPosition(t *testing.T) {
	overwrites := 3000
	if !testing.Short() {
		overwrites = 100_000
	}
	n := margaytest.Start(t)
	create(t, n, small(1))
	c := n.Connect()
	k := c.Cache("c")
	ctx := within(t)
	b := newBook(t, 1, nil)
	if _, err := b.put(ctx, "w", k, "x", 0, nil); err != nil {
		t.Fatal(err)
	}
	first := b.watch("first", k, under("x"), true, client.Key("x"))
	first.has("a complete snapshot", func(ch client.Change) bool { return ch.Kind == client.SnapshotComplete })
	var place string
	await.True(t, "the watch to have a resume position", func() bool { place = first.w.Position(); return place != "" })
	first.close()
	overwrite(t, k, overwrites)
	compacted(t, c, 0, 100)
	again := b.watch("again", k, under("x"), false, client.Key("x"), client.FromPosition(place))
	if _, err := b.put(within(t), "w", k, "x", 0, nil); err != nil {
		t.Fatal(err)
	}
	again.has("the next change", func(ch client.Change) bool { return ch.Kind == client.Put && !again.snapshot })
	b.settle(c, again)
	if completes, resets := again.marks(); resets > 1 || completes != resets {
		t.Errorf("got %d resets and %d complete snapshots, want equal counts of at most 1", resets, completes)
	}
}

// overwrite puts a few keys repeatedly, so that earlier records are compacted.
func overwrite(t *testing.T, k *client.Cache, times int) {
	t.Helper()
	ctx, cancel := wait.WithStallTimeout(t.Context(), await.Patience)
	defer cancel()
	for i := range times {
		k.PutAsync(ctx, fmt.Sprint("filler/", i%5), fmt.Appendf(nil, "%0100d", i))
		if i%16 < 15 && i < times-1 { // in batches that are smaller than a segment
			continue
		}
		if err := k.Flush(ctx); err != nil {
			t.Fatal(err)
		}
		wait.Progress(ctx)
	}
}

// compacted waits until compaction has passed an offset of a shard.
func compacted(t *testing.T, c *client.Client, shard int, offset uint64) {
	t.Helper()
	await.True(t, fmt.Sprintf("shard %d to be compacted up to offset %d", shard, offset), func() bool {
		return hasHole(t, c, shard, offset)
	})
}

// hasHole reports whether a replay of a shard has a hole that ends at or after an offset.
func hasHole(t *testing.T, c *client.Client, shard int, offset uint64) bool {
	t.Helper()
	ctx := within(t)
	before, err := c.Offsets(ctx, "c")
	if err != nil {
		return false
	}
	s, err := c.Subscribe(ctx, "c", client.FromEarliest(), client.UntilMark(), client.Shards(uint32(shard)))
	if err != nil {
		return false
	}
	defer s.Close()
	var next uint64
	for r, err := range s.Records(ctx) {
		if err != nil || (r.Offset > next && r.Offset >= offset) {
			return err == nil
		}
		next = r.Offset + 1
	}
	// If the last records were tombstones, compaction may have left nothing after the hole.
	return before[shard].Latest > next && before[shard].Latest >= offset
}

// A key is deleted at the boundary of a compaction. A watch from before, at or after that offset
// gets the deletion or a reset, and never keeps the key.
func TestDeleteAroundCompaction(t *testing.T) { scenario.Run(t, testDeleteAroundCompaction) }

func testDeleteAroundCompaction(t *testing.T) {
	n := margaytest.Start(t)
	create(t, n, small(1))
	c := n.Connect()
	k := c.Cache("c")
	ctx := within(t)
	b := newBook(t, 1, nil)
	for _, key := range []string{"a", "b", "c", "d"} {
		if _, err := b.put(ctx, "w", k, key, 0, nil); err != nil {
			t.Fatal(err)
		}
	}
	deleted, err := b.del(ctx, "w", k, "a")
	if err != nil {
		t.Fatal(err)
	}
	few := func(key string) bool { return len(key) == 1 }
	for _, restart := range []bool{false, true} {
		for _, fill := range []int{0, 40, 60, 2000} { // from nothing compacted to everything
			overwrite(t, k, fill)
			if restart {
				n.Restart()
			}
			for _, from := range []uint64{deleted - 2, deleted - 1, deleted, deleted + 1} {
				x := b.watch(fmt.Sprint("from ", from, " behind ", fill), k, few, false, client.FromVersion(from), client.Pattern("+"))
				if _, err := b.put(ctx, "w", k, "e", 0, nil); err != nil {
					t.Fatal(err)
				}
				x.has("the put made after the watch started", func(ch client.Change) bool { return ch.Kind == client.Put && ch.Entry.Key == "e" })
				x.close()
				switch told := x.told(client.Deleted, "a"); {
				case from < deleted && told == 0 && x.resets == 0:
					t.Errorf("a watch from version %d missed the deletion at version %d", from, deleted)
				case told > 1 || (from >= deleted && told > 0):
					t.Errorf("a watch from version %d got %d events for the deletion at version %d", from, told, deleted)
				case x.told(client.Put, "a") > 0:
					t.Errorf("a watch from version %d got a put of the deleted key", from)
				}
			}
		}
	}
	b.settle(c)
}
