// SPDX-License-Identifier: Apache-2.0

package caches_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/scenario"
	"margay.dev/cluster/margaytest"
	"margay.dev/router/hash"
	"margay.dev/wire/control"
)

// keyOfShard returns a key whose home is the given one of four shards.
func keyOfShard(shard uint32) []byte {
	for i := 0; ; i++ {
		if key := fmt.Appendf(nil, "k%d", i); hash.Shard(key, 4) == shard {
			return key
		}
	}
}

func wantFailure(t *testing.T, what string, err, target error, class client.Class) {
	t.Helper()
	if !errors.Is(err, target) || client.AsError(err).Class != class {
		t.Errorf("%s: got %v, want %v of class %v", what, err, target, class)
	}
}

func TestPartlyStoredBatchIsUnknown(t *testing.T) { scenario.Run(t, testPartlyStoredBatchIsUnknown) }

func testPartlyStoredBatchIsUnknown(t *testing.T) {
	n := margaytest.Start(t)
	create(t, n, control.CacheSpec{Name: "c", Shards: new(4)})
	p := n.Connect().Publisher("c")
	plain := client.Record{Key: keyOfShard(0), Value: []byte("v")}
	stale := client.Record{Key: keyOfShard(1), Value: []byte("v")}.With(client.IfVersion(99))
	for i, recs := range [][]client.Record{{stale, plain}, {plain, stale}} {
		acks, err := p.PublishBatch(within(t), recs...)
		wantFailure(t, "the call", err, client.ErrConflict, client.Unknown)
		wantFailure(t, "the refused shard", acks[i].Err, client.ErrConflict, client.Fatal)
	}
	_, err := p.PublishBatch(within(t), stale, plain.With(client.IfVersion(99)))
	wantFailure(t, "a call that stores nothing", err, client.ErrConflict, client.Fatal)
}

func TestPartlyAppliedCommandIsUnknown(t *testing.T) {
	scenario.Run(t, testPartlyAppliedCommandIsUnknown)
}

func testPartlyAppliedCommandIsUnknown(t *testing.T) {
	n := margaytest.Start(t)
	createLog(t, n, control.PresetQueue, control.LogSpec{Name: "q", Shards: new(4), Partitioner: new(control.PartitionerXXH64)})
	c, ctx := n.Connect(), within(t)
	q := c.Queue("q")
	if err := q.Group("g").Ensure(ctx, client.GroupConfig{}); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Publisher("q").Publish(ctx, client.Record{Key: keyOfShard(0), Value: []byte("v")}); err != nil {
		t.Fatal(err)
	}
	waiting, missing := client.MessageID{Shard: 0}, client.MessageID{Shard: 1, Offset: 7}
	_, err := q.Cancel(ctx, missing, waiting)
	wantFailure(t, "cancelling one of two", err, client.ErrNotFound, client.Unknown)
	_, err = q.Cancel(ctx, missing, waiting)
	wantFailure(t, "cancelling none", err, client.ErrNotFound, client.Fatal)
	wantFailure(t, "deleting no cursor", c.DeleteCursor(ctx, "q", "none"), client.ErrNotFound, client.Fatal)
}

// snapshotOf starts a watch, and returns it with the values of its snapshot.
func snapshotOf(t *testing.T, k *client.Cache, keys client.WatchOption) (w *client.Watch, values []string) {
	t.Helper()
	w, err := k.Watch(within(t), keys, client.WithSnapshot())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(w.Close)
	for ch, err := range w.Changes(within(t)) {
		if err != nil {
			t.Fatal(err)
		}
		if ch.Kind == client.SnapshotComplete {
			break
		}
		values = append(values, string(ch.Entry.Value))
	}
	return w, values
}

func TestReadsByKeyFollowAShardKey(t *testing.T) { scenario.Run(t, testReadsByKeyFollowAShardKey) }

func testReadsByKeyFollowAShardKey(t *testing.T) {
	n := margaytest.Start(t)
	createLog(t, n, control.PresetQueue, control.LogSpec{Name: "q", Shards: new(4), Partitioner: new(control.PartitionerXXH64)})
	c, ctx := n.Connect(), within(t)
	k, key := c.Cache("q"), string(keyOfShard(1))
	write := func(shard uint32, value []byte) {
		t.Helper()
		time.Sleep(time.Millisecond) // append times order the shards' records
		if _, err := c.Publisher("q").Publish(ctx, client.Record{Key: []byte(key), ShardKey: keyOfShard(shard), Value: value}); err != nil {
			t.Fatal(err)
		}
	}
	wantValues := func(want ...string) {
		t.Helper()
		for _, keys := range []client.WatchOption{client.Key(key), client.Prefix("k")} {
			if _, got := snapshotOf(t, k, keys); !slices.Equal(got, want) {
				t.Errorf("the snapshot of %v has %q, want %q", keys, got, want)
			}
		}
		if got, err := n.Connect().Cache("q").Count(ctx, client.Key(key)); err != nil || got != uint64(len(want)) {
			t.Errorf("counted %d and %v, want %d", got, err, len(want))
		}
	}
	early, _ := snapshotOf(t, k, client.Key(key))

	write(2, []byte("stray"))
	if found, err := c.Queue("q").Peek(ctx, 10, client.Key(key)); err != nil || len(found) != 1 {
		t.Errorf("found %d messages and %v, want 1", len(found), err)
	}
	wantValues("stray")
	_, err := k.Watch(ctx, client.Key(key), client.FromVersion(0))
	wantFailure(t, "a watch from a version", err, client.ErrUnsupported, client.Fatal)

	write(1, []byte("home"))
	wantValues("home")
	write(0, []byte("newest"))
	wantValues("newest")
	write(1, nil)
	wantValues()
	for ch, err := range early.Changes(ctx) {
		if err != nil {
			t.Fatalf("a running watch has missed the first stray: %v", err)
		}
		if string(ch.Entry.Value) == "stray" {
			break
		}
	}
}

func TestMissingCacheIsNoMissingKey(t *testing.T) { scenario.Run(t, testMissingCacheIsNoMissingKey) }

func testMissingCacheIsNoMissingKey(t *testing.T) {
	n := margaytest.Start(t)
	create(t, n, control.CacheSpec{Name: "c"})
	c, ctx := n.Connect(), within(t)
	errorsOf := func(k *client.Cache) map[string]error {
		errs := map[string]error{}
		_, errs["Get"] = k.Get(ctx, "k")
		_, errs["Get at a version"] = k.Get(ctx, "k", client.AtLeast(1))
		_, errs["Touch"] = k.Touch(ctx, "k", time.Hour)
		_, errs["Persist"] = k.Persist(ctx, "k")
		return errs
	}
	k := c.Cache("c")
	if _, err := k.Delete(ctx, "k"); err != nil {
		t.Fatal(err)
	}
	for call, err := range errorsOf(k) {
		wantFailure(t, call+" of a missing key", err, client.ErrNotFound, client.Fatal)
	}
	if err := n.Control().Logs(control.PresetCache).Delete(ctx, "default", "default", "c", 0); err != nil {
		t.Fatal(err)
	}
	for _, k := range []*client.Cache{c.Cache("misspelt"), k} {
		errs := errorsOf(k)
		_, errs["GetMany"] = k.GetMany(ctx, "k")
		_, errs["Delete"] = k.Delete(ctx, "k")
		for call, err := range errs {
			if !errors.Is(err, client.ErrNoCache) || errors.Is(err, client.ErrNotFound) {
				t.Errorf("%s in the missing cache %s: got %v, want only ErrNoCache", call, k.Name(), err)
			}
		}
	}
}
