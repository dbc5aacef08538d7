// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/client"
	"margay.dev/cluster/local"
	"margay.dev/node"
	"margay.dev/router/hash"
	"margay.dev/wire"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

const scatteredShards = 4

// createSharded creates a log whose hash no Kafka client uses.
func (s *server) createSharded(preset, name string) {
	s.tb.Helper()
	spec := control.LogSpec{Name: name, Shards: new(scatteredShards), Partitioner: new(control.PartitionerXXH64)}
	_, err := s.control.Logs(preset).Create(within(s.tb), "default", "default", spec)
	must(s.tb, err)
}

// homeOf returns the shard in which native clients put a key of a log from createSharded.
func homeOf(key string) int32 { return int32(hash.Shard([]byte(key), scatteredShards)) }

func awayFromHome(key string) int32 { return (homeOf(key) + 1) % scatteredShards }

// writer returns a function that produces one record to a partition. An empty value is a tombstone.
func (s *server) writer(topic string) func(partition int32, key, value string) {
	producer := s.franz(kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	return func(partition int32, key, value string) {
		s.tb.Helper()
		r := &kgo.Record{Partition: partition, Key: []byte(key)}
		if value != "" {
			r.Value = []byte(value)
		}
		must(s.tb, producer.ProduceSync(within(s.tb), r).FirstErr())
	}
}

func putAll(tb testing.TB, cache *client.Cache, n int, value string) map[string]string {
	tb.Helper()
	all := map[string]string{}
	for i := range n {
		key := fmt.Sprint("order/", i)
		cache.PutAsync(within(tb), key, []byte(value))
		all[key] = value
	}
	must(tb, cache.Flush(within(tb)))
	return all
}

// expectValues reads a log in every way, each with a new client. An empty value means an absent key.
func (s *server) expectValues(name string, want map[string]string) {
	s.tb.Helper()
	ctx, keys := within(s.tb), slices.Sorted(maps.Keys(want))
	live := maps.Clone(want)
	maps.DeleteFunc(live, func(_, value string) bool { return value == "" })

	cache := s.connect().Cache(name)
	for _, key := range keys {
		e, err := cache.Get(ctx, key)
		if string(e.Value) != want[key] || (err != nil && (want[key] != "" || !errors.Is(err, client.ErrNotFound))) {
			s.tb.Errorf("get %s: %q, %v; want %q", key, e.Value, err, want[key])
		}
	}
	many, err := s.connect().Cache(name).GetMany(ctx, keys...)
	if err != nil || !maps.EqualFunc(many, live, func(e client.Entry, value string) bool { return string(e.Value) == value }) {
		s.tb.Errorf("GetMany returned %d of %d keys, or other values: %v", len(many), len(live), err)
	}
	var listed, wanted []string
	for e, err := range s.connect().Cache(name).List(ctx) {
		must(s.tb, err)
		listed = append(listed, e.Key+"="+string(e.Value))
	}
	for _, key := range slices.Sorted(maps.Keys(live)) {
		wanted = append(wanted, key+"="+live[key])
	}
	if !slices.Equal(listed, wanted) {
		s.tb.Errorf("listed %v, want %v", listed, wanted)
	}
	if n, err := s.connect().Cache(name).Count(ctx); err != nil || n != uint64(len(live)) {
		s.tb.Errorf("counted %d keys, want %d: %v", n, len(live), err)
	}
}

func expectScattered(tb testing.TB, what string, err error) {
	tb.Helper()
	if !errors.Is(err, client.ErrUnsupported) || !strings.Contains(err.Error(), "Kafka producer") {
		tb.Errorf("%s: %v; want an error that names the scattered keys", what, err)
	}
}

// logBuffer collects a node's log.
type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *logBuffer) capture(c *node.Config) { c.Logger = slog.New(slog.NewTextHandler(b, nil)) }

func (b *logBuffer) contains(text string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return strings.Contains(b.text.String(), text)
}

func TestReadsByKeySeeWhatKcatOverwrote(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createSharded(control.PresetStream, "orders")
	cache := s.connect().Cache("orders")
	want := putAll(t, cache, 40, "old")
	s.expectValues("orders", want)

	var input strings.Builder
	for key := range want {
		fmt.Fprintf(&input, "%s:new\n", key)
		want[key] = "new"
	}
	kcat := s.kcat("-P", "-t", "orders", "-K", ":")
	kcat.Stdin = strings.NewReader(input.String())
	output(t, kcat)
	s.expectValues("orders", want)

	// Either protocol overrides the other, with a value or a deletion.
	want = putAll(t, cache, 40, "native")
	write := s.writer("orders")
	write(awayFromHome("order/1"), "order/1", "")
	write(awayFromHome("order/2"), "order/2", "kafka")
	write(awayFromHome("order/3"), "order/3", "kafka")
	write(awayFromHome("only/kafka"), "only/kafka", "kafka")
	_, err := cache.Delete(within(t), "order/2")
	must(t, err)
	_, err = cache.Put(within(t), "order/3", []byte("expires"), client.TTL(time.Microsecond))
	must(t, err)
	maps.Copy(want, map[string]string{"order/1": "", "order/2": "", "order/3": "", "only/kafka": "kafka", "never": ""})
	s.expectValues("orders", want)
	s.node.Restart()
	s.expectValues("orders", want)
}

func TestScatteredListSpansPages(t *testing.T) { simulate(t, testScatteredListSpansPages) }

func testScatteredListSpansPages(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createSharded(control.PresetStream, "orders")
	cache, write := s.connect().Cache("orders"), s.writer("orders")
	const keys, last = 6000, "order/999"
	putAll(t, cache, keys, "old")
	var listed []client.Entry
	for e, err := range cache.List(within(t)) {
		must(t, err)
		if len(listed) == 0 { // the later pages are refused
			write(awayFromHome(last), last, "new")
		}
		listed = append(listed, e)
	}
	if end := listed[len(listed)-1]; len(listed) != keys || end.Key != last || string(end.Value) != "new" {
		t.Errorf("listed %d of %d keys, ending with %s=%s", len(listed), keys, end.Key, end.Value)
	}
	if n, err := cache.Count(within(t)); n != keys || err != nil {
		t.Errorf("counted %d of %d keys: %v", n, keys, err)
	}
}

func TestScatteredLogRefusesWhatNeedsOneShardPerKey(t *testing.T) {
	simulate(t, testScatteredLogRefusesWhatNeedsOneShardPerKey)
}

func testScatteredLogRefusesWhatNeedsOneShardPerKey(t *testing.T) {
	var log logBuffer
	s := startNode(t, local.KafkaDev, log.capture)
	s.createSharded(control.PresetStream, "orders")
	c, ctx, write := s.connect(), within(t), s.writer("orders")
	cache := c.Cache("orders")

	// A Kafka producer that agrees with the log's hash takes no feature away.
	write(homeOf("k"), "k", "1")
	sum, _, err := cache.Add(ctx, "k", 1)
	if sum != 2 || err != nil {
		t.Fatalf("increment while the keys are in place: %d, %v", sum, err)
	}
	old, err := cache.Get(ctx, "k")
	must(t, err)
	watch, err := cache.Watch(ctx, client.Key("k"))
	must(t, err)
	defer watch.Close()

	write(awayFromHome("k"), "k", "7")
	var ended error
	for _, err := range watch.Changes(ctx) {
		ended = err
	}
	expectScattered(t, "running watch", ended)
	_, err = cache.Watch(ctx, client.Key("k"))
	expectScattered(t, "new watch", err)
	_, err = cache.Put(ctx, "k", []byte("8"), client.IfVersion(old.Version))
	expectScattered(t, "condition", err)
	_, _, err = cache.Add(ctx, "k", 1)
	expectScattered(t, "increment", err)
	_, err = cache.Touch(ctx, "k", time.Hour)
	expectScattered(t, "touch", err)
	lane, info, err := s.rawLookup("orders")
	must(t, err)
	get := &wire.Get{Log: info.Log, Shard: uint32(homeOf("k")), Keys: [][]byte{[]byte("k")}}
	expectScattered(t, "get from the home shard only", lane.Call(get, &wire.Got{}))
	if !log.contains("scattered the log's keys") || !log.contains("murmur2_random") {
		t.Error("the log lacks the state or its remedy")
	}
	await.True(t, "the log's usage to show the state", func() bool {
		for summary, err := range s.control.LogUsage(ctx, control.UsageQuery{Log: "default/default/orders"}) {
			return err == nil && summary.Usage != nil && summary.Usage.Scattered
		}
		return false
	})

	sub, err := c.Subscribe(ctx, "orders", client.FromEarliest(), client.UntilMark(), client.KeyExact("k"))
	must(t, err)
	defer sub.Close()
	var values []string
	for r, err := range sub.Records(ctx) {
		must(t, err)
		values = append(values, string(r.Value))
	}
	if slices.Sort(values); !slices.Equal(values, []string{"1", "2", "7"}) {
		t.Errorf("a subscription to the key received %v", values)
	}
}

func TestCompactedTombstoneDoesNotReviveAnotherShardsValue(t *testing.T) {
	simulate(t, testCompactedTombstoneDoesNotReviveAnotherShardsValue)
}

func testCompactedTombstoneDoesNotReviveAnotherShardsValue(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", scatteredShards, "cleanup.policy", "compact", "segment.bytes", "16384", "delete.retention.ms", "1")
	c, ctx, write := s.connect(), within(t), s.writer("t")
	home := int32(hash.Murmur2Shard([]byte("k"), scatteredShards))
	away := (home + 1) % scatteredShards
	write(home, "k", "old")
	write(away, "k", "new")
	s.expectValues("t", map[string]string{"k": "new"})
	write(away, "k", "")
	s.expectValues("t", map[string]string{"k": ""})

	await.True(t, "compaction to remove the tombstone", func() bool {
		for range 10 {
			write(away, "hot", strings.Repeat("x", 4<<10))
		}
		offsets, err := c.Offsets(ctx, "t")
		must(t, err)
		return offsets[away].Earliest > 1
	})
	for range 2 {
		_, err := c.Cache("t").Get(ctx, "k")
		expectScattered(t, "get after the tombstone is gone", err)
		s.node.Restart()
	}
	_, err := c.Cache("t").Put(ctx, "k", []byte("again"))
	must(t, err)
	if e, err := c.Cache("t").Get(ctx, "k"); err != nil || string(e.Value) != "again" {
		t.Errorf("get after the remedy: %q, %v", e.Value, err)
	}
}

// An expiry is later than the value that another shard has received meanwhile, but it is no deletion.
func TestExpiryDoesNotDeleteAnotherShardsValue(t *testing.T) {
	simulate(t, testExpiryDoesNotDeleteAnotherShardsValue)
}

func testExpiryDoesNotDeleteAnotherShardsValue(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	c, ctx, write := s.connect(), within(t), s.writer("t")
	caches := s.control.Logs(control.PresetCache)
	_, err := caches.Create(ctx, "default", "default", control.LogSpec{
		Name: "t", Shards: new(scatteredShards), Partitioner: new(control.PartitionerMurmur2), SegmentBytes: new(int64(16 << 10)),
		TTL: new(control.Duration(time.Hour)), TombstoneRetention: new(control.Duration(time.Hour)),
	})
	must(t, err)
	away := (int32(hash.Murmur2Shard([]byte("k"), scatteredShards)) + 1) % scatteredShards
	write(away, "k", "old")
	_, err = c.Cache("t").Put(ctx, "k", []byte("new"), client.NoTTL())
	must(t, err)
	_, err = caches.Update(ctx, "default", "default", "t", 0, control.LogPatch{TTL: new(control.Duration(time.Millisecond))})
	must(t, err)
	compacted := func() bool {
		offsets, err := c.Offsets(ctx, "t")
		must(t, err)
		return offsets[away].Earliest > 0
	}
	await.True(t, "the old value to expire", func() bool { return len(s.stored("t")) == 3 || compacted() })
	// The retention lets compaction follow at any moment, and only that excuses a refusal.
	if e, err := c.Cache("t").Get(ctx, "k"); err != nil && compacted() {
		expectScattered(t, "get", err)
	} else if err != nil || string(e.Value) != "new" {
		t.Errorf("get after the expiry: %q, %v", e.Value, err)
	}

	await.True(t, "compaction to relocate the tombstone", func() bool {
		write(away, "hot", strings.Repeat("x", 16<<10))
		return compacted()
	})
	for range 2 { // the shard no longer knows when the old value was written
		_, err = c.Cache("t").Get(ctx, "k")
		expectScattered(t, "get", err)
		s.node.Restart()
	}
}

func TestTrimmedValueDoesNotReviveAnotherShardsValue(t *testing.T) {
	simulate(t, testTrimmedValueDoesNotReviveAnotherShardsValue)
}

func testTrimmedValueDoesNotReviveAnotherShardsValue(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createSharded(control.PresetStream, "orders")
	c, write := s.connect(), s.writer("orders")
	write(homeOf("k"), "k", "old")
	write(awayFromHome("k"), "k", "new")
	_, err := c.Trim(within(t), "orders", client.TrimBeforeOffset(uint32(awayFromHome("k")), 1))
	must(t, err)
	_, err = c.Cache("orders").Get(within(t), "k")
	expectScattered(t, "get", err)
}

func TestNativeCacheExplainsItsRefusalOfAMisplacedKey(t *testing.T) {
	simulate(t, testNativeCacheExplainsItsRefusalOfAMisplacedKey)
}

func testNativeCacheExplainsItsRefusalOfAMisplacedKey(t *testing.T) {
	var log logBuffer
	s := startNode(t, local.KafkaDev, log.capture)
	s.createSharded(control.PresetCache, "sessions")
	record := kmsg.Record{Key: []byte("k"), Value: []byte("v")}
	record.Length = int32(len(record.AppendTo(nil)) - 1)
	request := produceRequest("sessions", encodeBatch(noProducer, 0, 1, record.AppendTo(nil)))
	request.Topics[0].Partitions[0].Partition = awayFromHome("k")
	result := s.dial().call(9, request).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
	expectCode(t, "misplaced key", result.ErrorCode, kerr.InvalidRecord)
	for _, text := range []string{"places keys by XXH64", "--partitioner murmur2"} {
		if result.ErrorMessage == nil || !strings.Contains(*result.ErrorMessage, text) || !log.contains(text) {
			t.Errorf("the response or the log lacks %q", text)
		}
	}
	if _, _, err := s.connect().Cache("sessions").Add(within(t), "k", 1); err != nil {
		t.Errorf("the cache lost its counters: %v", err)
	}
}

func TestKeysAreScatteredAcrossBrokersWithoutTheControlPlane(t *testing.T) {
	s, c := startGroupCluster(t, "")
	c.Create(control.PresetStream, control.LogSpec{Name: "orders", Shards: new(scatteredShards), Replicas: new(1)})
	shards := c.Await("orders", local.Online)
	home := homeOf("k")
	away := int32(slices.IndexFunc(shards, func(d control.ShardDocument) bool { return d.Leader != shards[home].Leader }))
	ctx, cache, write := within(t), s.connect().Cache("orders"), s.writer("orders")
	write(home, "k", "old")
	inPlace := "a"
	for homeOf(inPlace) != away {
		inPlace += "a"
	}
	write(away, inPlace, "logs the producer in")
	expect := func(want string) {
		t.Helper()
		if e, err := cache.Get(ctx, "k"); err != nil || string(e.Value) != want {
			t.Fatalf("get: %q, %v; want %q", e.Value, err, want)
		}
	}
	expect("old")

	c.Kill(c.ControlPlanes()...)
	write(away, "k", "new")
	expect("new")

	c.Kill(shards[away].Leader)
	short, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if e, err := cache.Get(short, "k"); err == nil || errors.Is(err, client.ErrNotFound) {
		t.Errorf("get without the shard that has the newest value: %q, %v", e.Value, err)
	}
	c.Start(c.ControlPlanes()...)
	c.Start(shards[away].Leader)
	expect("new")
}
