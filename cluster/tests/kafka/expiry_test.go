// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/client"
	"margay.dev/cluster/local"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

func awaitExpiry(t *testing.T, cache *client.Cache, key string) {
	t.Helper()
	ctx := within(t)
	await.True(t, "key "+key+" to expire", func() bool {
		_, err := cache.Get(ctx, key)
		return errors.Is(err, client.ErrNotFound)
	})
}

func TestCompactedTopicWithRetentionExpires(t *testing.T) {
	simulate(t, testCompactedTopicWithRetentionExpires)
}

func testCompactedTopicWithRetentionExpires(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1, "cleanup.policy", "compact,delete", "retention.ms", "1000")
	ctx, cache, c := within(t), s.connect().Cache("t"), s.dial()
	c.produce("t", keyedBatch("without a timestamp"))
	must(t, s.franz().ProduceSync(ctx, &kgo.Record{Topic: "t", Key: []byte("window"), Value: []byte("v")}).FirstErr())
	awaitExpiry(t, cache, "window")
	_, err := cache.Put(ctx, "forever", []byte("v"), client.NoTTL())
	must(t, err)
	must(t, s.franz().ProduceSync(ctx, &kgo.Record{Topic: "t", Key: []byte("later"), Value: []byte("v")}).FirstErr())
	awaitExpiry(t, cache, "later")
	await.True(t, "only the native record to be stored", func() bool {
		stored := s.stored("t")
		return len(stored) == 1 && string(stored[0].Key) == "forever"
	})
}

// One in a thousand native timestamps is in whole milliseconds, like all of Kafka's. The retention is
// applied by a former follower, which must have stored the origins too.
func TestRetentionExpiresNoNativeKeyOfAFormerCache(t *testing.T) {
	t.Parallel()
	const keys = 20_000
	s, c := startCluster(t, local.KafkaDev)
	ctx := within(t)
	_, err := s.control.Logs(control.PresetCache).Create(ctx, control.DefaultTenant, control.DefaultNamespace, control.LogSpec{Name: "t", Shards: new(1)})
	must(t, err)
	cache := s.connect().Cache("t")
	for i := range keys {
		cache.PutAsync(ctx, fmt.Sprint(i), []byte("v"))
	}
	must(t, cache.Flush(ctx))
	// Without idempotence, nothing but its origin shows that the record is Kafka's.
	producer := s.franz(kgo.DisableIdempotentWrite(), kgo.UnknownTopicRetries(-1))
	must(t, producer.ProduceSync(ctx, &kgo.Record{Topic: "t", Key: []byte("kafka"), Value: []byte("v")}).FirstErr())
	admin := s.dial()
	expectCode(t, "the policy", admin.alter("t", "cleanup.policy", "compact,delete"), nil)
	expectCode(t, "a long retention", admin.alter("t", "retention.ms", "3600000"), nil)
	c.Stop(c.Leader("t", 0))
	patch := control.LogPatch{TTL: new(control.Duration(time.Second))} // the admin's broker may be the stopped one
	_, err = s.control.Logs(control.PresetCache).Update(ctx, control.DefaultTenant, control.DefaultNamespace, "t", 0, patch)
	must(t, err)
	awaitExpiry(t, cache, "kafka") // keys expire in offset order
	left := 0
	for _, err := range cache.List(within(t)) {
		must(t, err)
		left++
	}
	if left != keys {
		t.Errorf("%d of %d native keys remain", left, keys)
	}
}

func keyedBatch(key string) []byte {
	r := kmsg.Record{Key: []byte(key), Value: []byte("v")}
	r.Length = int32(len(r.AppendTo(nil)) - 1)
	return encodeBatch(noProducer, 0, 1, r.AppendTo(nil))
}

func TestNativeCacheExpiresKafkasRecordsWithoutTombstones(t *testing.T) {
	simulate(t, testNativeCacheExpiresKafkasRecordsWithoutTombstones)
}

func testNativeCacheExpiresKafkasRecordsWithoutTombstones(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	ctx := within(t)
	_, err := s.control.Logs(control.PresetCache).Create(ctx, control.DefaultTenant, control.DefaultNamespace, control.LogSpec{
		Name: "t", Shards: new(1), SegmentBytes: new(int64(16 << 10)),
		TTL: new(control.Duration(time.Second)), TombstoneRetention: new(control.Duration(time.Hour)),
	})
	must(t, err)
	cache := s.connect().Cache("t")
	put := func(key, value string) int64 {
		version, err := cache.Put(ctx, key, []byte(value), client.NoTTL())
		must(t, err)
		return int64(version)
	}
	// It starts before the expiry, because compaction may remove the tombstone within seconds.
	native, err := s.connect().Subscribe(ctx, "t", client.FromEarliest())
	must(t, err)
	defer native.Close()
	put("forever", "v")
	must(t, s.franz().ProduceSync(ctx, &kgo.Record{Topic: "t", Key: []byte("kafka"), Value: []byte("v")}).FirstErr())
	awaitExpiry(t, cache, "kafka")
	expectNoTombstone := func(when string) {
		end := put("last", "v")
		consumer := s.franz(kgo.ConsumeTopics("t"))
		defer consumer.Close()
		for next := int64(0); next < end; {
			for _, r := range poll(t, consumer, 1) {
				next = r.Offset + 1
				if r.Value == nil {
					t.Fatalf("%s: a consumer got a tombstone for %s", when, r.Key)
				}
			}
		}
	}
	expectNoTombstone("at first")
	sawTombstone := false
	for r, err := range native.Records(ctx) {
		must(t, err)
		if r.Value == nil && r.Delay == 0 {
			sawTombstone = true
			break
		}
	}
	if !sawTombstone {
		t.Error("a native reader got no tombstone")
	}
	replaced := uint64(put("hot", "v") - 1)
	await.True(t, "compaction to pass the tombstone", func() bool {
		put("hot", strings.Repeat("x", 16<<10))
		return !slices.ContainsFunc(s.stored("t"), func(r client.Record) bool { return r.Offset == replaced })
	})
	expectNoTombstone("after compaction")
}

func TestNativeTTLLeavesKafkasRecordsInACompactedTopic(t *testing.T) {
	simulate(t, testNativeTTLLeavesKafkasRecordsInACompactedTopic)
}

func testNativeTTLLeavesKafkasRecordsInACompactedTopic(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1, "cleanup.policy", "compact")
	ctx, c := within(t), s.dial()
	expectOffset(t, "before the TTL", c.produce("t", keyedBatch("before")), 0)
	patch := control.LogPatch{TTL: new(control.Duration(time.Millisecond))}
	_, err := s.control.Logs(control.PresetCache).Update(ctx, control.DefaultTenant, control.DefaultNamespace, "t", 0, patch)
	must(t, err)
	expectCode(t, "an unrelated change", c.alter("t", "preallocate", "true"), nil) // it waits for the broker's catalog
	c.expectOverrides("t", "cleanup.policy=compact preallocate=true")
	expectCode(t, "after the TTL", c.produce("t", keyedBatch("after")).ErrorCode, nil)
	cache := s.connect().Cache("t")
	_, err = cache.Put(ctx, "native", []byte("v"))
	must(t, err)
	awaitExpiry(t, cache, "native")
	s.expectValues("t", map[string]string{"before": "v", "after": "v"})
}

func TestMinimumCompactionLagKeepsEveryVersion(t *testing.T) {
	simulate(t, testMinimumCompactionLagKeepsEveryVersion)
}

func testMinimumCompactionLagKeepsEveryVersion(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("lagged", 1, "cleanup.policy", "compact", "segment.bytes", "16384", "min.compaction.lag.ms", "86400000")
	s.createTopic("plain", 1, "cleanup.policy", "compact", "segment.bytes", "16384")
	lagged, plain, c, versions := s.writer("lagged"), s.writer("plain"), s.dial(), 0
	await.True(t, "compaction of the topic without a lag", func() bool {
		lagged(0, "k", strings.Repeat("x", 4<<10))
		plain(0, "k", strings.Repeat("x", 4<<10))
		versions++
		return c.listOffset("plain", -2) > 20
	})
	if n := len(s.stored("lagged")); n != versions {
		t.Errorf("%d of %d versions remain", n, versions)
	}
}

func TestNativeTTLGivesKafkaConsumersATombstone(t *testing.T) {
	simulate(t, testNativeTTLGivesKafkaConsumersATombstone)
}

func testNativeTTLGivesKafkaConsumersATombstone(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1, "cleanup.policy", "compact", "segment.bytes", "16384")
	ctx, cache, c, write := within(t), s.connect().Cache("t"), s.dial(), s.writer("t")
	_, err := cache.Put(ctx, "session", []byte("v"), client.TTL(time.Millisecond))
	must(t, err)
	await.True(t, "the expiry to be written", func() bool { return c.listOffset("t", -1) == 2 })
	if found := c.listOffset("t", 0); found != 1 {
		t.Errorf("a search by time found offset %d, want the tombstone at 1", found)
	}
	expectTombstone := func(when string) {
		if r := s.fetch("t", 1)[0]; string(r.Key) != "session" || r.Value != nil {
			t.Errorf("%s: the first record is of %s, want the tombstone", when, r.Key)
		}
	}
	write(0, "hot", "v")
	expectTombstone("at first")
	await.True(t, "compaction to relocate the tombstone", func() bool {
		write(0, "hot", strings.Repeat("x", 16<<10))
		return c.listOffset("t", -2) > 0
	})
	expectTombstone("after compaction")
}
