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
	"margay.dev/wire/control"
)

// writer stores a record in the log "c" without a [client.Cache].
type writer func(client.Record) error

func writers(t *testing.T, c *client.Client) map[string]writer {
	ctx, p := within(t), c.Publisher("c")
	return map[string]writer{
		"Publish": func(rec client.Record) error {
			_, err := p.Publish(ctx, rec)
			return err
		},
		"PublishBatch": func(rec client.Record) error {
			recs := []client.Record{rec}
			_, err := p.PublishBatch(ctx, recs...)
			if recs[0].TTL != rec.TTL {
				t.Error("PublishBatch changed the caller's record")
			}
			return err
		},
		"Push": func(rec client.Record) error {
			_, err := c.Queue("c").Push(ctx, rec)
			return err
		},
	}
}

// expectLifetime checks the TTL with which a key of the log "c" was stored.
func expectLifetime(t *testing.T, c *client.Client, key string, want time.Duration) {
	t.Helper()
	e, err := c.Cache("c").Get(within(t), key)
	var got time.Duration
	if !e.Expires.IsZero() {
		got = e.Expires.Sub(e.AppendTime)
	}
	if err != nil || got != want {
		t.Errorf("key %q lives for %v, %v; want %v", key, got, err, want)
	}
}

func mustWrite(t *testing.T, write writer, rec client.Record) {
	t.Helper()
	if err := write(rec); err != nil {
		t.Fatal(err)
	}
}

// otherShardKey returns a shard key that selects another shard of the log "c" than key.
func otherShardKey(t *testing.T, c *client.Client, key string) []byte {
	t.Helper()
	p := c.Publisher("c")
	shardOf := func(key []byte) uint32 {
		shard, err := p.ShardOf(within(t), client.Record{Key: key})
		if err != nil {
			t.Fatal(err)
		}
		return shard
	}
	for i := 0; ; i++ {
		if other := fmt.Append(nil, i); shardOf(other) != shardOf([]byte(key)) {
			return other
		}
	}
}

func TestDefaultTTLAppliesToEveryWriter(t *testing.T) {
	scenario.Run(t, testDefaultTTLAppliesToEveryWriter)
}

func testDefaultTTLAppliesToEveryWriter(t *testing.T) {
	n := margaytest.Start(t)
	create(t, n, control.CacheSpec{Name: "c", TTL: new(control.Duration(time.Hour))})
	c, ctx := n.Connect(), within(t)
	value := func(key string) client.Record { return client.Record{Key: []byte(key), Value: []byte("v")} }
	for name, write := range writers(t, c) {
		mustWrite(t, write, value(name))
		expectLifetime(t, c, name, time.Hour)
		mustWrite(t, write, value(name).With(client.NoTTL()))
		expectLifetime(t, c, name, 0)
		mustWrite(t, write, value(name).With(client.TTL(time.Minute)))
		expectLifetime(t, c, name, time.Minute)
	}

	consumer, err := c.Queue("c").Consume(ctx, "g")
	if err != nil {
		t.Fatal(err)
	}
	defer consumer.Close()
	var m *client.Message
	for m, err = range consumer.Messages(ctx) {
		break
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := m.AckAndPublish(ctx, client.Record{Value: []byte("v")}); !errors.Is(err, client.ErrBadRequest) {
		t.Fatalf("AckAndPublish without a key: %v, want ErrBadRequest", err)
	}
	if _, err := m.AckAndPublish(ctx, value("AckAndPublish")); err != nil {
		t.Fatal(err)
	}
	expectLifetime(t, c, "AckAndPublish", time.Hour)
}

func TestCacheRefusesRecordsThatNoGetFinds(t *testing.T) {
	scenario.Run(t, testCacheRefusesRecordsThatNoGetFinds)
}

func testCacheRefusesRecordsThatNoGetFinds(t *testing.T) {
	n := margaytest.Start(t)
	create(t, n, control.CacheSpec{Name: "c", Shards: new(2)})
	c := n.Connect()
	all := writers(t, c)
	all["LastRecord"] = func(rec client.Record) error {
		_, err := c.LastRecord(within(t), "c", rec, time.Second)
		return err
	}
	for name, write := range all {
		for _, rec := range []client.Record{
			{Value: []byte("missing key")},
			{Key: []byte{}, Value: []byte("empty key")},
			{Key: []byte("k"), ShardKey: otherShardKey(t, c, "k"), Value: []byte("another shard")},
		} {
			if err := write(rec); !errors.Is(err, client.ErrBadRequest) {
				t.Errorf("%s, %s: got %v, want ErrBadRequest", name, rec.Value, err)
			}
		}
		mustWrite(t, write, client.Record{Key: []byte("k"), ShardKey: []byte("k"), Value: []byte("v")})
	}
}

func TestUnreachableKeysCanBeDeleted(t *testing.T) { scenario.Run(t, testUnreachableKeysCanBeDeleted) }

func testUnreachableKeysCanBeDeleted(t *testing.T) {
	n := margaytest.Start(t)
	createLog(t, n, control.PresetStream, control.LogSpec{Name: "c", Shards: new(2)})
	early, ctx := n.Connect(), within(t)
	write, empty := writers(t, early)["Publish"], client.Record{Key: []byte{}, Value: []byte("v")}
	mustWrite(t, write, empty)
	if _, err := early.Cache("c").Delete(ctx, ""); err != nil {
		t.Errorf("delete the stored empty key: %v", err)
	}
	if _, err := early.Cache("c").Delete(ctx, ""); !errors.Is(err, client.ErrBadRequest) {
		t.Errorf("delete the absent empty key: %v, want ErrBadRequest", err)
	}
	mustWrite(t, write, empty)
	mustWrite(t, write, client.Record{Key: []byte("k"), ShardKey: otherShardKey(t, early, "k"), Value: []byte("v")})

	api, cc := n.Control(), n.Context()
	defer api.Close()
	patch := control.LogPatch{Keep: new(control.KeepNewest)}
	if _, err := api.Logs(control.PresetStream).Update(ctx, cc.Tenant, cc.Namespace, "c", 0, patch); err != nil {
		t.Fatal(err)
	}
	n.Restart() // every broker then knows the change
	k := n.Connect().Cache("c")
	if deleted, err := k.DeleteAll(ctx); err != nil || deleted != 2 {
		t.Errorf("deleted %d keys, %v; want 2", deleted, err)
	}
	if left, err := k.Count(ctx); err != nil || left != 0 {
		t.Errorf("%d keys are left, %v", left, err)
	}
}

func TestGetFindsAKeyWithAShardKey(t *testing.T) {
	for _, preset := range []string{control.PresetStream, control.PresetQueue} {
		scenario.Case(t, preset, func(t *testing.T) { testGetFindsAKeyWithAShardKey(t, preset) })
	}
}

func testGetFindsAKeyWithAShardKey(t *testing.T, preset string) {
	n := margaytest.Start(t)
	createLog(t, n, preset, control.LogSpec{Name: "c", Shards: new(3)})
	c, ctx := n.Connect(), within(t)
	write, elsewhere := writers(t, c)["Publish"], otherShardKey(t, c, "k")
	// Each read has a new client, because one that has found a stray asks every shard for a while.
	expect := func(want string) {
		t.Helper()
		if e, err := n.Connect().Cache("c").Get(ctx, "k"); err != nil || string(e.Value) != want {
			t.Errorf("Get returned %q, %v; want %q", e.Value, err, want)
		}
		if all, err := n.Connect().Cache("c").GetMany(ctx, "k", "absent"); err != nil || len(all) != 1 || string(all["k"].Value) != want {
			t.Errorf("GetMany returned %v, %v; want %q", all, err, want)
		}
		var listed []string
		for e, err := range n.Connect().Cache("c").List(ctx, client.Key("k")) {
			if err != nil {
				t.Fatal(err)
			}
			listed = append(listed, string(e.Value))
		}
		if !slices.Equal(listed, []string{want}) {
			t.Errorf("List returned %q, want %q", listed, want)
		}
	}
	mustWrite(t, write, client.Record{Key: []byte("k"), Value: []byte("first")})
	expect("first")
	mustWrite(t, write, client.Record{Key: []byte("k"), ShardKey: elsewhere, Value: []byte("second")}.With(client.IfAbsent()))
	expect("second")
	mustWrite(t, write, client.Record{Key: []byte("k"), Value: []byte("third")}.With(client.IfVersion(1)))
	expect("third")
	mustWrite(t, write, client.Record{Key: []byte("k"), ShardKey: elsewhere})
	if e, err := n.Connect().Cache("c").Get(ctx, "k"); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("after a tombstone, Get returned %q, %v", e.Value, err)
	}
}
