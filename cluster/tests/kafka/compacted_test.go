// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/client"
	"margay.dev/cluster/local"
	"margay.dev/wire/await"
)

// fillCompacted creates a compacted topic whose cold keys and one tombstone have been relocated. It
// returns each key's last value, which is "null" for the tombstone.
func fillCompacted(s *server) (want map[string]string, end int64) {
	s.createTopic("t", 1, "cleanup.policy", "compact", "segment.bytes", "16384")
	producer, ctx := s.franz(kgo.DefaultProduceTopic("t"), kgo.ProducerBatchCompression(kgo.NoCompression())), within(s.tb)
	want = map[string]string{}
	put := func(records ...*kgo.Record) {
		must(s.tb, producer.ProduceSync(ctx, records...).FirstErr())
		for _, r := range records {
			want[string(r.Key)], end = valueOrNull(r), r.Offset+1
		}
	}
	var cold []*kgo.Record
	for i := range 100 {
		cold = append(cold, kgo.KeyStringRecord("hot", "0"), kgo.KeyStringRecord(fmt.Sprint("cold/", i), fmt.Sprint(i)))
	}
	put(cold...)
	put(&kgo.Record{Key: []byte("cold/7")})
	native, first := s.connect(), uint64(end)
	await.True(s.tb, "compaction to pass the cold keys", func() bool {
		for range 10 {
			put(kgo.KeyStringRecord("hot", strings.Repeat("x", 4<<10)))
		}
		sub, err := native.Subscribe(ctx, "t", client.FromOffset(0, first))
		must(s.tb, err)
		defer sub.Close()
		for r, err := range sub.Records(ctx) {
			return err == nil && r.Offset > first
		}
		return false
	})
	return want, end
}

func valueOrNull(r *kgo.Record) string {
	if r.Value == nil {
		return "null"
	}
	return string(r.Value)
}

// expectTable reads the topic from its start.
func expectTable(s *server, when string, want map[string]string, end int64) {
	s.tb.Helper()
	consumer := s.franz(kgo.ConsumeTopics("t"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.FetchMaxPartitionBytes(2<<10))
	defer consumer.Close()
	got := map[string]string{}
	for next := int64(0); next < end; {
		for _, r := range poll(s.tb, consumer, 1) {
			if r.Offset < next {
				s.tb.Fatalf("%s: offset %d follows %d", when, r.Offset, next-1)
			}
			got[string(r.Key)], next = valueOrNull(r), r.Offset+1
		}
	}
	if !maps.Equal(got, want) {
		s.tb.Errorf("%s: read %d keys, want %d; the deleted key is %q", when, len(got), len(want), got["cold/7"])
	}
}

func TestCompactedTopicYieldsEveryLiveKey(t *testing.T) {
	simulate(t, testCompactedTopicYieldsEveryLiveKey)
}

func testCompactedTopicYieldsEveryLiveKey(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	want, end := fillCompacted(s)
	expectTable(s, "at first", want, end)
	socket := s.dial()
	if got := socket.fetch("t", 0, patience); got.ErrorCode != 0 || got.LogStartOffset != 1 || len(got.RecordBatches) == 0 {
		t.Errorf("a fetch below the oldest live record got error %d and log start offset %d", got.ErrorCode, got.LogStartOffset)
	}
}

func TestShareGroupGetsEveryLiveKey(t *testing.T) { simulate(t, testShareGroupGetsEveryLiveKey) }

func testShareGroupGetsEveryLiveKey(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	want, end := fillCompacted(s)
	s.shareGroup("g").expectConfigure(shareGroupEarliest, nil)
	member := s.franz(kgo.ShareGroup("g"), kgo.ConsumeTopics("t"))
	got := map[string]string{}
	for next := int64(0); next < end; {
		for _, r := range poll(t, member, 1) {
			got[string(r.Key)], next = valueOrNull(r), r.Offset+1
		}
	}
	if !maps.Equal(got, want) {
		t.Errorf("got %d keys, want %d; the deleted key is %q", len(got), len(want), got["cold/7"])
	}
}

func TestCompactedTopicSurvivesFailoverAndRestart(t *testing.T) {
	t.Parallel()
	s, c := startCluster(t, local.KafkaDev)
	want, end := fillCompacted(s)
	leader := c.Leader("t", 0)
	c.Kill(leader)
	expectTable(s, "after a failover", want, end)
	c.Start(leader)
	for _, name := range c.Brokers() {
		c.Stop(name)
	}
	for _, name := range c.Brokers() {
		c.Start(name)
	}
	expectTable(s, "after a restart", want, end)
}

func TestTombstoneRetentionIsAConfig(t *testing.T) { simulate(t, testTombstoneRetentionIsAConfig) }

func testTombstoneRetentionIsAConfig(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("default", 1, "cleanup.policy", "compact")
	s.createTopic("short", 1, "cleanup.policy", "compact", "delete.retention.ms", "5000")
	socket := s.dial()
	expect := func(topic, want string) {
		t.Helper()
		r := kmsg.NewPtrDescribeConfigsRequest()
		r.Resources = []kmsg.DescribeConfigsRequestResource{
			{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, ConfigNames: []string{"delete.retention.ms"}},
		}
		if got := socket.call(4, r).(*kmsg.DescribeConfigsResponse).Resources[0].Configs; len(got) != 1 || *got[0].Value != want {
			t.Errorf("topic %s has the configs %+v, want the value %s", topic, got, want)
		}
	}
	alter := func(op kmsg.IncrementalAlterConfigOp, value string) int16 {
		r := kmsg.NewPtrIncrementalAlterConfigsRequest()
		r.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "short",
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "delete.retention.ms", Op: op, Value: &value}},
		}}
		return socket.call(1, r).(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode
	}
	expect("default", "86400000")
	expect("short", "5000")
	expectCode(t, "a negative time", alter(kmsg.IncrementalAlterConfigOpSet, "-1"), kerr.InvalidConfig)
	alter(kmsg.IncrementalAlterConfigOpSet, "0")
	expect("short", "0")
	alter(kmsg.IncrementalAlterConfigOpDelete, "")
	expect("short", "86400000")
}
