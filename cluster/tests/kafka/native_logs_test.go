// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"margay.dev/client"
	"margay.dev/cluster/local"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

func (s *server) createLog(preset string, spec control.LogSpec) {
	s.tb.Helper()
	_, err := s.control.Logs(preset).Create(within(s.tb), "default", "default", spec)
	must(s.tb, err)
}

func TestNewLogsPlaceKeysLikeKafka(t *testing.T) { simulate(t, testNewLogsPlaceKeysLikeKafka) }

func testNewLogsPlaceKeysLikeKafka(t *testing.T) {
	s, ctx := startNode(t, local.KafkaDev), within(t)
	for _, preset := range []string{control.PresetStream, control.PresetQueue} {
		s.createLog(preset, control.LogSpec{Name: preset, Shards: new(4)})
		native, producer := s.connect().Publisher(preset), s.franz(kgo.DefaultProduceTopic(preset))
		for i := range 8 {
			key := fmt.Append(nil, "order-", i)
			placed, err := native.Publish(ctx, client.Record{Key: key, Value: []byte("placed")})
			must(t, err)
			paid := &kgo.Record{Key: key, Value: []byte("paid")}
			must(t, producer.ProduceSync(ctx, paid).FirstErr())
			if uint32(paid.Partition) != placed.Shard {
				t.Fatalf("%s: key %s is in shards %d and %d", preset, key, placed.Shard, paid.Partition)
			}
			_, err = native.Publish(ctx, client.Record{Key: key, Value: []byte("sent")}, client.IfVersion(uint64(paid.Offset)+1))
			must(t, err)
		}
	}
}

func TestCacheRulesApplyToKafkaProducers(t *testing.T) {
	simulate(t, testCacheRulesApplyToKafkaProducers)
}

func testCacheRulesApplyToKafkaProducers(t *testing.T) {
	s, ctx := startNode(t, local.KafkaDev), within(t)
	s.createLog(control.PresetCache, control.LogSpec{Name: "c", TTL: new(control.Duration(time.Second))})
	s.createTopic("t", 1, "cleanup.policy", "compact")
	produce := func(topic string, key []byte) error {
		return s.franz().ProduceSync(ctx, &kgo.Record{Topic: topic, Key: key, Value: []byte("v")}).FirstErr()
	}
	for _, key := range [][]byte{nil, {}} {
		if err := produce("c", key); !errors.Is(err, kerr.InvalidRecord) {
			t.Errorf("the key %#v got %v, want INVALID_RECORD", key, err)
		}
	}
	must(t, produce("t", []byte{})) // as in Kafka

	must(t, produce("c", []byte("k")))
	cache := s.connect().Cache("c")
	await.True(t, "the key to expire", func() bool {
		_, err := cache.Get(ctx, "k")
		return errors.Is(err, client.ErrNotFound)
	})
}

func TestTopicWithoutTombstoneRetention(t *testing.T) {
	simulate(t, testTopicWithoutTombstoneRetention)
}

func testTopicWithoutTombstoneRetention(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1, "cleanup.policy", "compact", "delete.retention.ms", "0")
	d, err := s.control.Logs(control.PresetCache).Get(within(t), "default", "default", "t")
	if err != nil || d.TombstoneRetention != 0 {
		t.Errorf("the tombstone retention is %v, %v; want 0s", d.TombstoneRetention, err)
	}
}
