// SPDX-License-Identifier: Apache-2.0

package caches_test

import (
	"errors"
	"flag"
	"fmt"
	"math"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/scenario"
	"margay.dev/cluster/margaytest"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

var massKeys = flag.Int("mass-keys", 5000, "keys of the test of mass expiry")

// tick makes a shard read the clock, which moves only when the test moves it.
func tick(t *testing.T, k *client.Cache) {
	t.Helper()
	if _, err := k.Put(within(t), "filler/tick", nil); err != nil {
		t.Fatal(err)
	}
}

func isDelete(key string) func(client.Change) bool {
	return func(ch client.Change) bool { return ch.Kind == client.Deleted && ch.Entry.Key == key }
}

func isExpiry(key string) func(client.Change) bool {
	return func(ch client.Change) bool { return ch.Kind == client.Expired && ch.Entry.Key == key }
}

func wantGone(t *testing.T, b *book, k *client.Cache, key string) {
	t.Helper()
	if e, err := b.get(within(t), "reader", k, key); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("get %s = version %d, %v; want not found", key, e.Version, err)
	}
}

func wantThere(t *testing.T, b *book, k *client.Cache, key string) client.Entry {
	t.Helper()
	e, err := b.get(within(t), "reader", k, key)
	if err != nil {
		t.Errorf("get %s: %v, want the key to exist", key, err)
	}
	return e
}

// Each expiry is reported once, whether the TTL is the key's or the cache's default. A key that is
// overwritten first does not expire, and a deleted one is reported as deleted.
func TestExpiryIsReported(t *testing.T) { scenario.Run(t, testExpiryIsReported) }

func testExpiryIsReported(t *testing.T) {
	clk := newClock()
	n := margaytest.Start(t, clk.node())
	spec := small(1)
	spec.TTL = new(control.Duration(3 * time.Second))
	create(t, n, spec)
	c := n.Connect()
	k := c.Cache("c")
	b := newBook(t, 1, clk)
	w := b.watch("w", k, all, true)
	// A later snapshot would reflect the deletion, which is then no event.
	w.has("a complete snapshot", func(ch client.Change) bool { return ch.Kind == client.SnapshotComplete })
	ctx := within(t)
	put := func(key string, ttl time.Duration, opts ...client.PutOption) {
		t.Helper()
		if _, err := k.Put(ctx, key, []byte(b.value()), append(opts, client.TTL(ttl))...); err != nil {
			t.Fatal(err)
		}
	}
	put("own", 2*time.Second)
	if _, err := k.Put(ctx, "default", []byte("x")); err != nil {
		t.Fatal(err)
	}
	put("deleted", 2*time.Second)
	put("overwritten", 2*time.Second)
	put("kept", 2*time.Second)
	if _, err := k.Delete(ctx, "deleted"); err != nil {
		t.Fatal(err)
	}
	put("overwritten", 20*time.Second)
	if _, err := k.Put(ctx, "kept", []byte("for ever"), client.NoTTL()); err != nil {
		t.Fatal(err)
	}
	clk.advance(2 * time.Second)
	tick(t, k)
	w.has("the expiry of the key with its own TTL", isExpiry("own"))
	if w.told(client.Expired, "default") > 0 {
		t.Error("the cache's default TTL expired a second early")
	}
	clk.advance(time.Second)
	tick(t, k)
	w.has("the expiry of the key with the default TTL", isExpiry("default"))
	w.has("the deletion", isDelete("deleted"))
	clk.advance(time.Second)
	tick(t, k)
	if _, err := k.Put(ctx, "last", []byte("x"), client.NoTTL()); err != nil {
		t.Fatal(err)
	}
	w.has("the last put", func(ch client.Change) bool { return ch.Entry.Key == "last" })
	for key, want := range map[string]int{"own": 1, "default": 1, "deleted": 0, "overwritten": 0, "kept": 0} {
		if got := w.told(client.Expired, key); got != want {
			t.Errorf("got an expiry event for %s %d times, want %d", key, got, want)
		}
	}
	for _, key := range []string{"overwritten", "kept"} {
		if _, err := k.Get(ctx, key); err != nil {
			t.Errorf("%s: %v", key, err)
		}
	}
}

// Keys expire even if the cache gets no writes.
func TestQuietCacheExpires(t *testing.T) { scenario.Run(t, testQuietCacheExpires) }

func testQuietCacheExpires(t *testing.T) {
	const ttl = 50 * time.Millisecond
	clk := newClock()
	n := margaytest.Start(t, clk.node())
	create(t, n, control.CacheSpec{Name: "c"})
	k := n.Connect().Cache("c")
	b := newBook(t, 1, clk)
	w := b.watch("w", k, all, false)
	if _, err := b.put(within(t), "w", k, "only", ttl, nil); err != nil {
		t.Fatal(err)
	}
	// R12: the value would not be sent once it has expired.
	w.has("its value", func(ch client.Change) bool { return ch.Kind == client.Put })
	clk.advance(ttl) // without a tick, so only the shard's timer can notice
	w.has("its expiry", isExpiry("only"))
	wantGone(t, b, k, "only")
	b.check()
}

// A deadline stays the same across restarts, to the microsecond. A key that expired while the node
// was down is absent at once, and a resumed watch gets its expiry once.
func TestDeadlinesOverRestarts(t *testing.T) { scenario.Run(t, testDeadlinesOverRestarts) }

func testDeadlinesOverRestarts(t *testing.T) {
	clk := newClock()
	n := margaytest.Start(t, clk.node())
	create(t, n, small(1))
	k := n.Connect().Cache("c")
	b := newBook(t, 1, clk)
	w := b.watch("w", k, written, true)
	w.has("a complete snapshot", func(ch client.Change) bool { return ch.Kind == client.SnapshotComplete })
	ctx := within(t)
	ttls := map[string]time.Duration{"5s": 5 * time.Second, "10s": 10 * time.Second, "60s": time.Minute, "30d": 30 * 24 * time.Hour}
	ends := map[string]time.Time{}
	for key, ttl := range ttls {
		if _, err := b.put(ctx, "w", k, key, ttl, nil); err != nil {
			t.Fatal(err)
		}
		e := wantThere(t, b, k, key)
		if got := e.Expires.Sub(e.AppendTime); got != ttl {
			t.Errorf("%s has the wrong TTL %v", key, got)
		}
		ends[key] = e.Expires
	}
	clk.advance(2 * time.Second)
	n.Restart()
	wantThere(t, b, k, "5s")
	n.Stop()
	clk.advance(3 * time.Second) // exactly at the first key's deadline
	n.StartAgain()
	wantGone(t, b, k, "5s")
	w.has("the expiry of the key whose TTL passed while the node was down", isExpiry("5s"))
	for _, step := range []time.Duration{time.Second, 3*time.Second + 999*time.Millisecond, time.Millisecond - time.Microsecond} {
		clk.advance(step)
		n.Restart()
		for key, end := range ends {
			if key == "5s" {
				continue
			}
			if e := wantThere(t, b, k, key); !e.Expires.Equal(end) {
				t.Errorf("%s expires at %v, want %v as before", key, e.Expires, end)
			}
		}
	}
	clk.advance(time.Microsecond)
	wantGone(t, b, k, "10s")
	wantThere(t, b, k, "60s")
	tick(t, k)
	w.has("the expiry at ten seconds", isExpiry("10s"))
	overwrite(t, k, 300)
	compacted(t, n.Connect(), 0, 10) // and the live keys have been relocated
	n.Restart()
	w.catchUp(k)
	clk.advance(time.Hour)
	tick(t, k)
	w.has("the expiry at a minute", isExpiry("60s"))
	if e := wantThere(t, b, k, "30d"); !e.Expires.Equal(ends["30d"]) {
		t.Errorf("the 30d key expires at %v, want %v as before", e.Expires, ends["30d"])
	}
	for key := range ttls {
		if got := w.told(client.Expired, key); got > 1 || (got == 0 && key != "30d") {
			t.Errorf("got an expiry event for %s %d times", key, got)
		}
	}
	b.settle(n.Connect(), w)
}

// Any TTL is either refused or honored to the microsecond. None causes a wrong immediate expiry.
func TestExtremeTimesToLive(t *testing.T) { scenario.Run(t, testExtremeTimesToLive) }

func testExtremeTimesToLive(t *testing.T) {
	clk := newClock()
	n := margaytest.Start(t, clk.node())
	create(t, n, control.CacheSpec{Name: "c"})
	k := n.Connect().Cache("c")
	ctx := within(t)
	ms := time.Millisecond
	for _, ttl := range []time.Duration{
		math.MinInt64, -1, 0, 1, 999, 1000, 999 * time.Microsecond, math.MaxInt32 * ms, (math.MaxInt32 + 1) * ms, (math.MaxUint32 + 1) * ms,
		control.MaxTTL, control.MaxTTL + 1, math.MaxInt64 / 2, math.MaxInt64,
	} {
		key := fmt.Sprint("of ", int64(ttl))
		_, err := k.Put(ctx, key, []byte("x"), client.TTL(ttl))
		switch {
		case errors.Is(err, client.ErrBadRequest):
			if ttl > 0 && ttl <= control.MaxTTL {
				t.Errorf("valid TTL %d was refused: %v", ttl, err)
			}
			continue
		case err != nil || ttl <= 0:
			t.Errorf("%d: %v", ttl, err)
			continue
		}
		// The clock is stopped, so a key that exists has exactly its TTL left.
		e, err := k.Get(ctx, key)
		if err != nil {
			t.Errorf("%d: %v", ttl, err)
			continue
		}
		if got := e.Expires.Sub(e.AppendTime); got < ttl || got >= ttl+time.Microsecond {
			t.Errorf("TTL %d was stored as %d", ttl, got)
		}
	}
	for text, want := range map[string]time.Duration{
		"1d": 24 * time.Hour, "1ms": ms, "0s": 0, "-1s": -1, "1e9h": -1, "999us": -1, "9223372036854775807ms": -1, "1": -1, "": -1, "d": -1,
	} {
		var d control.Duration
		err := d.UnmarshalText([]byte(text))
		if err == nil {
			spec := control.CacheSpec{Name: "x", TTL: &d}
			if _, problems := spec.Log("t", "n"); len(problems) > 0 {
				err = errors.New(problems[0].String())
			}
		}
		if (err != nil) != (want < 0) || (err == nil && time.Duration(d) != want) {
			t.Errorf("TTL %q was parsed as %v, %v", text, time.Duration(d), err)
		}
	}
}

// Keys with the same deadline become absent together, wherever the sweep is. Each expiry is
// reported once and the disk space is freed, while writes continue.
func TestMassExpiry(t *testing.T) { scenario.Run(t, testMassExpiry) }

func testMassExpiry(t *testing.T) {
	clk := newClock()
	n := margaytest.Start(t, clk.node())
	spec := small(1)
	spec.SegmentBytes = new(int64(64 << 10))
	create(t, n, spec)
	c := n.Connect()
	k := c.Cache("c")
	ctx := within(t)
	for i := range *massKeys {
		k.PutAsync(ctx, fmt.Sprint("mass/", i), []byte("x"), client.TTL(time.Minute))
	}
	if err := k.Flush(ctx); err != nil {
		t.Fatal(err)
	}
	expired := map[string]int{}
	w, err := k.Watch(ctx, client.Prefix("mass/"))
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	if got, err := k.Count(ctx); err != nil || got != uint64(*massKeys) {
		t.Fatalf("%d keys, %v", got, err)
	}
	clk.advance(time.Minute)
	if got, err := k.Count(ctx); err != nil || got != 0 {
		t.Errorf("Count after all keys expired = %d, %v; want 0", got, err)
	}
	for e, err := range k.List(ctx) {
		t.Fatalf("List after all keys expired returned %q, %v", e.Key, err)
	}
	if _, err := k.Get(ctx, "mass/1"); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("Get of an expired key = %v, want not found", err)
	}
	if _, err := k.Put(ctx, "mass/2", []byte("again"), client.IfAbsent()); err != nil {
		t.Errorf("Put with IfAbsent on an expired key: %v", err)
	}
	overwrite(t, k, 500)
	for ch, err := range w.Changes(ctx) {
		if err != nil {
			t.Fatalf("after %d of %d: %v", len(expired), *massKeys, err)
		}
		if ch.Kind == client.Expired {
			expired[ch.Entry.Key]++
		}
		if len(expired) == *massKeys-1 {
			break
		}
	}
	for key, times := range expired {
		if times != 1 || key == "mass/2" {
			t.Errorf("got an expiry event for %s %d times", key, times)
		}
	}
	if e, err := k.Get(ctx, "mass/2"); err != nil || string(e.Value) != "again" {
		t.Errorf("Get of the recreated key = %q, %v; want the new value", e.Value, err)
	}
	o, err := c.Offsets(ctx, "c")
	if err != nil {
		t.Fatal(err)
	}
	await.True(t, "the disk space of expired keys to be freed", func() bool {
		overwrite(t, k, 200)
		return hasHole(t, c, 0, o[0].Latest-uint64(*massKeys)/2)
	})
}
