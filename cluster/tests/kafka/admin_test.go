// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/client"
	"margay.dev/cluster/internal/scenario"
	"margay.dev/cluster/local"
	"margay.dev/wire"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
)

func (c *socket) configs(topic string) map[string]string {
	c.tb.Helper()
	r := &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}}}
	all := map[string]string{}
	for _, config := range c.call(4, r).(*kmsg.DescribeConfigsResponse).Resources[0].Configs {
		all[config.Name] = *config.Value
	}
	return all
}

func (c *socket) alter(topic, name, value string) int16 {
	c.tb.Helper()
	r := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: &value}},
	}}}
	return c.call(1, r).(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode
}

func TestTopicsAreCreatedChangedAndDeleted(t *testing.T) {
	simulate(t, testTopicsAreCreatedChangedAndDeleted)
}

func testTopicsAreCreatedChangedAndDeleted(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	c := s.dial()
	create := func(r *kmsg.CreateTopicsRequest) kmsg.CreateTopicsResponseTopic {
		return c.call(7, r).(*kmsg.CreateTopicsResponse).Topics[0]
	}
	r := createRequest("t", 3, "retention.ms", "60000", "retention.bytes", "0")
	r.Topics[0].ReplicationFactor, r.ValidateOnly = 3, true
	expectCode(t, "validation", create(r).ErrorCode, nil)
	r.ValidateOnly = false
	created := create(r)
	log, err := s.control.Logs(control.PresetStream).Get(within(t), "default", "default", "t")
	if must(t, err); created.Configs == nil || created.ReplicationFactor != 1 || fmt.Sprintf("%x", created.TopicID) != log.ID ||
		log.Shards != 3 || log.MaxAge != control.Duration(time.Minute) || log.MaxBytes != control.MinMaxBytes {
		t.Errorf("created %+v as %+v", created, log)
	}
	expectCode(t, "same name", create(r).ErrorCode, kerr.TopicAlreadyExists)
	expectCode(t, "same name as a cache", create(createRequest("t", 1, "cleanup.policy", "compact")).ErrorCode, kerr.TopicAlreadyExists)
	expectCode(t, "bad name", create(createRequest("a/b", 1)).ErrorCode, kerr.InvalidTopicException)
	expectCode(t, "no partitions", create(createRequest("u", 0)).ErrorCode, kerr.InvalidPartitions)
	expectCode(t, "bad number", create(createRequest("u", 1, "retention.ms", "soon")).ErrorCode, kerr.InvalidConfig)

	expectCode(t, "change retention", c.alter("t", "retention.ms", "-1"), nil)
	if got := c.configs("t"); got["retention.ms"] != "-1" || got["retention.bytes"] != "0" || got["cleanup.policy"] != "delete" {
		t.Errorf("configs %v", got)
	}
	expectOffset(t, "produce", c.produce("t", batchOf(noProducer, "x")), 0)
	sizes := c.call(4, &kmsg.DescribeLogDirsRequest{}).(*kmsg.DescribeLogDirsResponse).Dirs[0].Topics[0].Partitions
	if len(sizes) != 3 || sizes[0].Size <= sizes[1].Size {
		t.Errorf("sizes %+v", sizes)
	}

	expectCode(t, "fetch", c.fetch("t", 0, patience).ErrorCode, nil)
	byID := &kmsg.DeleteTopicsRequest{Topics: []kmsg.DeleteTopicsRequestTopic{{TopicID: created.TopicID}}}
	expectCode(t, "delete", c.call(6, byID).(*kmsg.DeleteTopicsResponse).Topics[0].ErrorCode, nil)
	expectCode(t, "fetch at a position in the deleted log", c.fetch("t", 1, patience).ErrorCode, kerr.OffsetOutOfRange)
	expectCode(t, "fetch after deleting", c.fetch("t", 1, patience).ErrorCode, kerr.UnknownTopicOrPartition)
	expectCode(t, "create again", create(r).ErrorCode, nil)
	expectCode(t, "delete the old id", c.call(6, byID).(*kmsg.DeleteTopicsResponse).Topics[0].ErrorCode, kerr.UnknownTopicID)
	expectOffset(t, "produce to the new topic", c.produce("t", batchOf(noProducer, "x")), 0)
}

func TestTopicNamesThatMargayForbidsAreKept(t *testing.T) {
	simulate(t, testTopicNamesThatMargayForbidsAreKept)
}

func testTopicNamesThatMargayForbidsAreKept(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	names := []string{"Orders", "_schemas", "orders"}
	for _, name := range names {
		s.createTopic(name, 1)
		expectOffset(t, name, s.dial().produce(name, batchOf(noProducer, name)), 0)
	}
	_, err := s.control.Logs(control.PresetStream).Create(within(t), "default", "default", control.LogSpec{Name: "volatile", Storage: new("memory")})
	must(t, err)
	s.node.Restart()
	topics := s.dial().call(9, &kmsg.MetadataRequest{}).(*kmsg.MetadataResponse).Topics
	if len(topics) != len(names) {
		t.Fatalf("%d topics", len(topics))
	}
	for i, name := range names {
		if got := s.fetch(name, 1)[0]; *topics[i].Topic != name || string(got.Value) != name {
			t.Errorf("%s is listed as %s and holds %q", name, *topics[i].Topic, got.Value)
		}
	}
}

func TestCompactedTopicIsACacheForBothProtocols(t *testing.T) {
	simulate(t, testCompactedTopicIsACacheForBothProtocols)
}

func testCompactedTopicIsACacheForBothProtocols(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("c", 7, "cleanup.policy", "compact")
	p, cache, ctx := s.franz(kgo.DefaultProduceTopic("c")), s.connect().Cache("c"), within(t)
	for i := range 20 {
		key := fmt.Sprint("key-", i)
		must(t, p.ProduceSync(ctx, kgo.KeyStringRecord(key, "from kafka")).FirstErr())
		if e, err := cache.Get(ctx, key); err != nil || string(e.Value) != "from kafka" {
			t.Fatalf("get %s: %q, %v", key, e.Value, err)
		}
		_, err := cache.Put(ctx, key, []byte("native"))
		must(t, errors.Join(err, p.ProduceSync(ctx, &kgo.Record{Key: []byte(key)}).FirstErr()))
	}
	if n, err := cache.Count(ctx); n != 0 || err != nil {
		t.Errorf("%d keys remain after their deletion: %v", n, err)
	}
	c := s.dial()
	expectCode(t, "null key", c.produce("c", batchOf(noProducer, "x")).ErrorCode, kerr.InvalidRecord)
	if got := c.configs("c")["cleanup.policy"]; got != "compact" {
		t.Errorf("cleanup.policy %q", got)
	}
}

// rawLookup looks a log up without the Go client, and returns the lane that it used.
func (s *server) rawLookup(name string) (lane *session.Lane, info wire.LogInfo, err error) {
	s.tb.Helper()
	ctx := within(s.tb)
	conn, err := scenario.Dial(ctx, s.node, s.tls(), session.Config{})
	must(s.tb, err)
	s.tb.Cleanup(func() { _ = conn.Close(0, "") })
	lane, err = session.Greet(ctx, conn, "test", 0)
	must(s.tb, err)
	token, err := s.control.Token(ctx)
	must(s.tb, err)
	must(s.tb, lane.Call(&wire.Auth{Token: token.Token}, &wire.AuthOk{}))
	err = lane.Call(&wire.Lookup{Name: defaultUser + "/" + name}, &info)
	return lane, info, err
}

func TestNativeCacheRefusesKeyInWrongPartition(t *testing.T) {
	simulate(t, testNativeCacheRefusesKeyInWrongPartition)
}

func testNativeCacheRefusesKeyInWrongPartition(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	ctx := within(t)
	_, err := s.control.Logs(control.PresetCache).Create(ctx, "default", "default", control.LogSpec{Name: "c", Shards: new(2)})
	must(t, err)
	shard, err := s.connect().Publisher("c").ShardOf(ctx, client.Record{Key: []byte("k")})
	must(t, err)
	p := s.franz(kgo.DefaultProduceTopic("c"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	must(t, p.ProduceSync(ctx, &kgo.Record{Key: []byte("k"), Partition: int32(shard)}).FirstErr())
	if err := p.ProduceSync(ctx, &kgo.Record{Key: []byte("k"), Partition: int32(1 - shard)}).FirstErr(); !errors.Is(err, kerr.InvalidRecord) {
		t.Errorf("other partition: %v", err)
	}
}
