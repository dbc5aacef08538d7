// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/client"
	"margay.dev/cluster/local"
	"margay.dev/wire/await"
)

// search lists the offsets of partition 0 of topic "t".
func (c *socket) search(version int16, times ...int64) []kmsg.ListOffsetsResponseTopicPartition {
	c.tb.Helper()
	asked := kmsg.ListOffsetsRequestTopic{Topic: "t"}
	for _, millis := range times {
		asked.Partitions = append(asked.Partitions, kmsg.ListOffsetsRequestTopicPartition{Timestamp: millis, CurrentLeaderEpoch: -1})
	}
	r := &kmsg.ListOffsetsRequest{ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{asked}}
	return c.call(version, r).(*kmsg.ListOffsetsResponse).Topics[0].Partitions
}

func (c *socket) expectFound(version int16, millis, offset, timestamp int64) {
	c.tb.Helper()
	if got := c.search(version, millis)[0]; got.ErrorCode != 0 || got.Offset != offset || got.Timestamp != timestamp {
		c.tb.Errorf("time %d: got %+v, want offset %d with timestamp %d", millis, got, offset, timestamp)
	}
}

func TestSearchByTimeUsesTheRecordsTimestamps(t *testing.T) {
	simulate(t, testSearchByTimeUsesTheRecordsTimestamps)
}

func testSearchByTimeUsesTheRecordsTimestamps(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	const day = 24 * 3600 * 1000
	now := time.Now().UnixMilli()
	var records []*kgo.Record
	for _, millis := range []int64{5000, now - 3*day, now - 5*day, now - day, now + 400*day, now + 400*day, now} {
		records = append(records, &kgo.Record{Topic: "t", Timestamp: time.UnixMilli(millis)})
	}
	must(t, s.franz().ProduceSync(within(t), records...).FirstErr())
	c := s.dial()
	c.expectFound(6, 0, 0, 5000)
	c.expectFound(1, 5001, 1, now-3*day)
	c.expectFound(6, now-3*day, 1, now-3*day)
	c.expectFound(6, now-2*day, 3, now-day)
	c.expectFound(6, now+day, 4, now+400*day)
	c.expectFound(6, now+401*day, -1, -1)
	c.expectFound(7, -3, 4, now+400*day)

	trim := &kmsg.DeleteRecordsRequest{Topics: []kmsg.DeleteRecordsRequestTopic{
		{Topic: "t", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 6}}},
	}}
	c.call(2, trim)
	c.expectFound(8, 0, 6, now)
	c.expectFound(8, -3, 6, now)
	c.expectFound(8, -4, 6, -1)
	c.expectFound(8, -1, 7, -1)

	// A record that has expired is not delivered, so it is not found.
	expired := client.Record{Value: []byte("v"), Timestamp: time.UnixMilli(now + day), TTL: time.Microsecond}
	p := s.connect().Publisher("t")
	_, err := p.PublishBatch(within(t), expired)
	must(t, err)
	c.expectFound(8, now+1, -1, -1)
}

func TestListOffsetsRefusesWhatKafkaRefuses(t *testing.T) {
	simulate(t, testListOffsetsRefusesWhatKafkaRefuses)
}

func testListOffsetsRefusesWhatKafkaRefuses(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	c := s.dial()
	for _, got := range c.search(6, -1, -2) {
		expectCode(t, "a partition that is listed twice", got.ErrorCode, kerr.InvalidRequest)
	}
	for version, millis := range map[int16]int64{6: -3, 7: -4, 8: -5} {
		expectCode(t, fmt.Sprint("time ", millis), c.search(version, millis)[0].ErrorCode, kerr.UnsupportedVersion)
	}
	c.expectFound(7, -3, -1, -1)
}

func TestSearchByTimeFindsRelocatedRecords(t *testing.T) {
	simulate(t, testSearchByTimeFindsRelocatedRecords)
}

func testSearchByTimeFindsRelocatedRecords(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1, "cleanup.policy", "compact", "segment.bytes", "16384")
	producer, c := s.franz(kgo.ProducerBatchCompression(kgo.NoCompression())), s.dial()
	put := func(key string, size int, millis int64) {
		r := &kgo.Record{Topic: "t", Key: []byte(key), Value: make([]byte, size), Timestamp: time.UnixMilli(millis)}
		must(t, producer.ProduceSync(within(t), r).FirstErr())
	}
	put("hot", 1, 9000)
	put("a", 1, 1000)
	put("b", 1, 3000)
	put("c", 1, 2000)
	c.expectFound(7, -3, 0, 9000)
	await.True(t, "compaction to remove the first record", func() bool {
		put("hot", 16<<10, 2500)
		return c.listOffset("t", -2) == 1
	})
	c.expectFound(7, 0, 1, 1000)
	c.expectFound(7, 1500, 2, 3000)
	c.expectFound(7, -3, 2, 3000)
	c.expectFound(7, 3001, -1, -1)
}
