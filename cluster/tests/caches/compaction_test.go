// SPDX-License-Identifier: Apache-2.0

package caches_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/scenario"
	"margay.dev/cluster/internal/trio"
	"margay.dev/cluster/margaytest"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// After every key has expired and the log has deleted all records, versions continue, even after a
// restart. A watch at the end gets the next change.
func TestVersionsContinueAfterEverythingExpires(t *testing.T) {
	scenario.Run(t, testVersionsContinueAfterEverythingExpires)
}

func testVersionsContinueAfterEverythingExpires(t *testing.T) {
	clk := newClock()
	n := margaytest.Start(t, clk.node())
	create(t, n, small(1))
	c := n.Connect()
	k := c.Cache("c")
	ctx := within(t)
	var lost, resumed atomic.Bool
	w, err := k.Watch(ctx, client.OnStatus(func(s client.Status) {
		lost.CompareAndSwap(false, !s.Connected)
		resumed.Store(s.Connected && lost.Load())
	}))
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	var last uint64
	for i := range 100 {
		if last, err = k.Put(ctx, fmt.Sprint("gone/", i), make([]byte, 200), client.TTL(time.Minute)); err != nil {
			t.Fatal(err)
		}
	}
	clk.advance(time.Hour)
	tick(t, k)
	overwrite(t, k, 200)
	if _, err := k.DeleteAll(ctx); err != nil {
		t.Fatal(err)
	}
	compacted(t, c, 0, 100)
	readUntil := func(key string) (reset bool) {
		for ch, err := range w.Changes(ctx) {
			if err != nil {
				t.Fatal(err)
			}
			if reset = reset || ch.Kind == client.Reset; ch.Entry.Key == key {
				break
			}
		}
		return reset
	}
	// Bring the watch to the end, since compaction may overtake one that lags.
	if _, err := k.Put(ctx, "marker", nil); err != nil {
		t.Fatal(err)
	}
	readUntil("marker")
	if _, err := k.DeletePrefix(ctx, "marker"); err != nil {
		t.Fatal(err)
	}
	readUntil("marker")
	o, err := c.Offsets(ctx, "c")
	if err != nil || o[0].Latest <= last {
		t.Fatalf("%+v, %v", o, err)
	}
	n.Restart()
	if got, err := k.Count(ctx); err != nil || got != 0 {
		t.Errorf("%d keys, %v", got, err)
	}
	await.True(t, "the watch to resume", resumed.Load)
	v, err := k.Put(ctx, "new", []byte("x"))
	if err != nil || v != o[0].Latest+1 {
		t.Errorf("the next version is %d, %v; the log ended at %d", v, err, o[0].Latest)
	}
	if readUntil("new") {
		t.Error("a watch that had reached the end was reset")
	}
}

// Compaction is not a loss. A reader of the whole log gets no gap and reaches the end. Relocated
// records and expiry tombstones do not appear as missing offsets.
func TestCompactionIsNotReportedAsLoss(t *testing.T) {
	scenario.Run(t, testCompactionIsNotReportedAsLoss)
}

func testCompactionIsNotReportedAsLoss(t *testing.T) {
	n := margaytest.Start(t)
	create(t, n, small(1))
	c := n.Connect()
	k := c.Cache("c")
	ctx := within(t)
	for i := range 20 {
		if _, err := k.Put(ctx, fmt.Sprint("stays/", i), make([]byte, 100)); err != nil {
			t.Fatal(err)
		}
	}
	overwrite(t, k, 2000)
	compacted(t, c, 0, 1000)
	s, err := c.Subscribe(ctx, "c", client.FromEarliest(), client.UntilMark())
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	o, err := c.Offsets(ctx, "c")
	if err != nil {
		t.Fatal(err)
	}
	var next uint64
	for r, err := range s.Records(ctx) {
		if err != nil {
			t.Fatal(err)
		}
		if r.Gap != nil {
			t.Errorf("unexpected gap %+v", *r.Gap)
		}
		if r.Offset < next || (next < 20 && r.Offset != next) {
			t.Errorf("the offset jumped from %d to %d without a gap", next, r.Offset)
		}
		next = r.Offset + 1
	}
	if next != o[0].Latest {
		t.Errorf("read up to %d of %d", next, o[0].Latest)
	}
	for i := range 20 {
		if _, err := k.Get(ctx, fmt.Sprint("stays/", i)); err != nil {
			t.Errorf("stays/%d: %v", i, err)
		}
	}
}

// Damage in one shard's segment is reported for that shard's keys, with the file. The other shards
// are still served and compacted.
func TestDamageInOneShard(t *testing.T) { scenario.Run(t, testDamageInOneShard) }

func testDamageInOneShard(t *testing.T) {
	trio.Skip(t, "an intact replica serves the shard")
	n := margaytest.Start(t)
	create(t, n, small(2))
	b := newBook(t, 2, nil)
	c := n.Connect()
	k := c.Cache("c")
	ctx := within(t)
	keys := [2][]string{}
	for i := range 200 {
		key := fmt.Sprint("key", i)
		keys[b.shard(key)] = append(keys[b.shard(key)], key)
		if _, err := k.Put(ctx, key, make([]byte, 300)); err != nil {
			t.Fatal(err)
		}
	}
	n.Stop()
	segments, err := filepath.Glob(filepath.Join(n.Dir(), "shards", "*", strconv.Itoa(0), "*.seg"))
	if err != nil || len(segments) < 3 {
		t.Fatalf("%d segments, %v", len(segments), err)
	}
	holds, err := os.ReadFile(segments[1])
	if err != nil {
		t.Fatal(err)
	}
	holds[len(holds)/2] ^= 0x10
	if err := os.WriteFile(segments[1], holds, 0o600); err != nil {
		t.Fatal(err)
	}
	snapshots, err := filepath.Glob(filepath.Join(n.Dir(), "shards", "*", "0", "*"))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range snapshots { // with a snapshot, the damaged segment would not be read
		if !strings.HasSuffix(name, ".seg") {
			_ = os.Remove(name)
		}
	}
	n.StartAgain()
	sound, err := filepath.Glob(filepath.Join(n.Dir(), "shards", "*", "1", "*.seg"))
	if err != nil || len(sound) < 2 {
		t.Fatalf("%d segments, %v", len(sound), err)
	}
	for i := range 300 {
		if _, err := k.Put(ctx, keys[1][i%3], make([]byte, 300)); err != nil {
			t.Fatalf("write to the intact shard: %v", err)
		}
	}
	for _, key := range keys[1] {
		if _, err := k.Get(ctx, key); err != nil {
			t.Errorf("get from the intact shard: %s: %v", key, err)
		}
	}
	await.True(t, "the intact shard to be compacted", func() bool {
		_, err := os.Stat(sound[0])
		return errors.Is(err, os.ErrNotExist)
	})
	short, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	var told error
	for _, key := range keys[0] {
		if _, err := k.Get(short, key); err != nil {
			told = err
			break
		}
	}
	if told == nil || errors.Is(told, client.ErrNotFound) {
		t.Errorf("keys of the damaged shard: got %v, want an error other than not found", told)
	}
	t.Log(told)
	after, err := os.ReadFile(segments[1])
	if err != nil || string(after) != string(holds) {
		t.Errorf("the damaged file was changed, %v", err)
	}
}

// A segment size that would hold only checkpoints is refused, with the minimum.
func TestTinySegmentsAreRefused(t *testing.T) { scenario.Run(t, testTinySegmentsAreRefused) }

func testTinySegmentsAreRefused(t *testing.T) {
	n := margaytest.Start(t)
	cc := n.Context()
	api := n.Control()
	defer api.Close()
	for _, size := range []int64{-1, 1, 64, 1000, control.MinSegmentBytes - 1} {
		_, err := api.CreateCache(within(t), cc.Tenant, cc.Namespace, control.CacheSpec{Name: "tiny", SegmentBytes: &size})
		if err == nil || !strings.Contains(err.Error(), strconv.Itoa(control.MinSegmentBytes)) {
			t.Errorf("segments of %d bytes: %v", size, err)
		}
	}
}
