// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/scenario"
	"margay.dev/cluster/local"
	"margay.dev/wire"
	"margay.dev/wire/await"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
)

// misplaceNatively gives the key "k" the value "home", and then "stray" in another shard. Only their
// origin tells those records from a Kafka producer's.
func (s *server) misplaceNatively(name string) {
	s.tb.Helper()
	elsewhere := "s"
	for homeOf(elsewhere) != awayFromHome("k") {
		elsewhere += "s"
	}
	p := s.connect().Publisher(name)
	_, err := p.Publish(within(s.tb), client.Record{Key: []byte("k"), Value: []byte("home")})
	must(s.tb, err)
	for range 4 {
		_, err = p.Publish(within(s.tb), client.Record{
			Key: []byte("k"), Value: []byte("stray"), ShardKey: []byte(elsewhere), Timestamp: time.Now().Truncate(time.Millisecond),
		})
		must(s.tb, err)
	}
}

// setKeys sets a log's placement, and waits for shards that are not ready.
func (s *server) setKeys(name, keys string) (err error) {
	await.True(s.tb, "every shard to respond", func() bool {
		_, err = s.control.SetKeyPlacement(within(s.tb), "default", "default", name, keys)
		return err == nil || code.From(err).Class == code.ClassFatal
	})
	return err
}

func expectGet(tb testing.TB, cache *client.Cache, want string) client.Entry {
	tb.Helper()
	e, err := cache.Get(within(tb), "k")
	if err != nil || string(e.Value) != want {
		tb.Fatalf("get: %q, %v; want %q", e.Value, err, want)
	}
	return e
}

// expectHome checks that counters and conditions work. It gives "k" the value "home".
func expectHome(tb testing.TB, cache *client.Cache) {
	tb.Helper()
	_, _, err := cache.Add(within(tb), "counter", 1)
	must(tb, err)
	_, err = cache.Put(within(tb), "k", []byte("home"))
	must(tb, err)
	_, err = cache.Put(within(tb), "k", []byte("home"), client.IfVersion(expectGet(tb, cache, "home").Version))
	must(tb, err)
}

func TestNativeRecordsNeverScatterALog(t *testing.T) {
	s, c := startGroupCluster(t, "")
	c.Create(control.PresetStream, control.LogSpec{Name: "orders", Shards: new(scatteredShards), Partitioner: new(control.PartitionerXXH64)})
	s.misplaceNatively("orders")
	cache := s.connect().Cache("orders")
	expectHome(t, cache)

	// An operator's verdict and its undo outlast the leaders.
	must(t, s.setKeys("orders", control.KeysScattered))
	_, _, err := cache.Add(within(t), "counter", 1)
	expectScattered(t, "increment", err)
	must(t, s.setKeys("orders", control.KeysHome))
	c.Kill(c.Leader("orders", int(homeOf("k"))))
	expectHome(t, cache)
}

func TestUndoIsRefusedAfterAKafkaProducerHasScattered(t *testing.T) {
	simulate(t, testUndoIsRefusedAfterAKafkaProducerHasScattered)
}

func testUndoIsRefusedAfterAKafkaProducerHasScattered(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createSharded(control.PresetStream, "orders")
	s.misplaceNatively("orders")
	s.writer("orders")(awayFromHome("k"), "k", "kafka")
	s.expectUndoRefused("orders")
}

// expectUndoRefused expects a log in which a Kafka producer has misplaced the key "k".
func (s *server) expectUndoRefused(name string) {
	s.tb.Helper()
	if err := s.setKeys(name, control.KeysHome); !errors.Is(err, code.Conflict) {
		s.tb.Errorf("undo of a Kafka producer's scatter: %v", err)
	}
	expectGet(s.tb, s.connect().Cache(name), "kafka")
}

func TestKafkaProducerScattersDuringAnUndo(t *testing.T) {
	simulate(t, testKafkaProducerScattersDuringAnUndo)
}

func testKafkaProducerScattersDuringAnUndo(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	c := s.connect()
	for i := range 8 {
		name := fmt.Sprint("orders", i)
		s.createSharded(control.PresetStream, name)
		write := s.writer(name)
		write(homeOf("k"), "k", "home")
		must(t, s.setKeys(name, control.KeysScattered))
		var undo sync.WaitGroup
		undo.Go(func() {
			_, err := s.control.SetKeyPlacement(within(t), "default", "default", name, control.KeysHome)
			t.Log("undo:", err) // it may come first or lose
		})
		for range 4 * i { // moves the misplaced record through the steps of the undo
			write(homeOf("k"), "k", "home")
		}
		write(awayFromHome("k"), "k", "kafka")
		undo.Wait()
		expectGet(t, c.Cache(name), "kafka")
		_, _, err := c.Cache(name).Add(within(t), "k", 1)
		expectScattered(t, "increment", err)
	}
}

// A listener remembers its Scatter. An undo can erase the declaration that it relies on.
func TestMisplacedKeyWithAnErasedDeclarationScattersAgain(t *testing.T) {
	simulate(t, testMisplacedKeyWithAnErasedDeclarationScattersAgain)
}

func testMisplacedKeyWithAnErasedDeclarationScattersAgain(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createSharded(control.PresetStream, "orders")
	s.misplaceNatively("orders")
	must(t, s.setKeys("orders", control.KeysScattered))
	must(t, s.setKeys("orders", control.KeysHome))

	ctx := within(t)
	_, info, err := s.rawLookup("orders")
	must(t, err)
	conn, err := scenario.Dial(ctx, s.node, s.tls(), session.Config{})
	must(t, err)
	defer func() { _ = conn.Close(0, "") }()
	listener, err := session.Greet(ctx, conn, "listener", wire.FeatureKafkaProducers)
	must(t, err)
	token, err := s.control.Token(ctx)
	must(t, err)
	must(t, listener.Call(&wire.Auth{Token: token.Token}, &wire.AuthOk{}))
	builder := batch.NewBuilder(batch.Limits{})
	must(t, builder.Add(batch.Record{Key: []byte("k"), Value: []byte("kafka")}))
	b, err := builder.Build(0, 0, batch.None)
	must(t, err)
	must(t, listener.Call(&wire.Publish{Log: info.Log, Shard: uint32(awayFromHome("k")), Batch: b}, &wire.Published{}))
	expectGet(t, s.connect().Cache("orders"), "kafka")
}

func TestClientStopsAskingEveryShardAfterAnUndo(t *testing.T) {
	s, c := startGroupCluster(t, "")
	c.Create(control.PresetCache, control.LogSpec{ // a get in a stream always needs every shard
		Name: "orders", Shards: new(scatteredShards), Replicas: new(1), Partitioner: new(control.PartitionerMurmur2),
	})
	shards := c.Await("orders", local.Online)
	cache := s.connect().Cache("orders")
	stored, err := cache.PutAsync(within(t), "k", []byte("home")).Wait(within(t))
	must(t, err)
	must(t, s.setKeys("orders", control.KeysScattered))
	expectGet(t, cache, "home")
	must(t, s.setKeys("orders", control.KeysHome))

	other := slices.IndexFunc(shards, func(d control.ShardDocument) bool { return d.Leader != shards[stored.Shard].Leader })
	c.Kill(shards[other].Leader)
	await.True(t, "a get that needs only the key's home", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		e, err := cache.Get(ctx, "k")
		return err == nil && string(e.Value) == "home"
	})
}

func TestScatteredReadMayExceedASmallFrame(t *testing.T) {
	simulate(t, testScatteredReadMayExceedASmallFrame)
}

func testScatteredReadMayExceedASmallFrame(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createSharded(control.PresetStream, "orders")
	write := s.writer("orders")
	write(awayFromHome("k"), "k", "stray")
	keys := []string{"a", "b", "c"}
	for _, key := range keys {
		write(0, key, strings.Repeat("x", 400<<10))
	}
	if found, err := s.connect().Cache("orders").GetMany(t.Context(), keys...); len(found) != len(keys) {
		t.Errorf("found %d keys: %v", len(found), err)
	}
}
