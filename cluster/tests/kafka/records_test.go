// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/client"
	"margay.dev/cluster/local"
)

func TestRecordsKeepTheirContentWithEveryCodec(t *testing.T) {
	simulate(t, testRecordsKeepTheirContentWithEveryCodec)
}

func testRecordsKeepTheirContentWithEveryCodec(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	at := time.UnixMilli(1_700_000_000_123)
	for name, codec := range map[string]kgo.CompressionCodec{
		"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(),
		"lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
	} {
		sent := []*kgo.Record{
			{Key: []byte("k"), Value: bytes.Repeat([]byte("value "), 1000), Timestamp: at},
			{Key: nil, Value: nil, Timestamp: at.Add(-time.Hour)},
			{Key: []byte{}, Value: []byte{}, Timestamp: at},
			{Timestamp: at, Headers: []kgo.RecordHeader{{Key: "b", Value: []byte("1")}, {Key: "a", Value: []byte("2")}, {Key: "b", Value: []byte("3")}}},
		}
		p := s.franz(kgo.DefaultProduceTopic(name), kgo.AllowAutoTopicCreation(), kgo.ProducerBatchCompression(codec))
		must(t, p.ProduceSync(within(t), sent...).FirstErr())
		native, fetched := s.stored(name), s.fetch(name, len(sent))
		for i, want := range sent {
			n, k := native[i], fetched[i]
			if !reflect.DeepEqual([][]byte{n.Key, n.Value, k.Key, k.Value}, [][]byte{want.Key, want.Value, want.Key, want.Value}) ||
				!n.Timestamp.Equal(want.Timestamp) || !k.Timestamp.Equal(want.Timestamp) || k.Offset != int64(i) || want.Offset != int64(n.Offset) ||
				fmt.Sprint(n.Headers) != fmt.Sprint(want.Headers) || fmt.Sprint(k.Headers) != fmt.Sprint(want.Headers) {
				t.Errorf("%s, record %d: stored %.200s, fetched %.200s", name, i, fmt.Sprint(n), fmt.Sprint(k))
			}
		}
	}
}

func TestKafkaConsumerFollowsNativePublisher(t *testing.T) {
	simulate(t, testKafkaConsumerFollowsNativePublisher)
}

func testKafkaConsumerFollowsNativePublisher(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	consumer, p := s.franz(kgo.ConsumeTopics("t"), kgo.FetchMaxWait(time.Minute)), s.connect().Publisher("t")
	for i, r := range []client.Record{
		{Value: []byte("a")},
		{Value: []byte("b"), DedupID: "once"},
		{Value: bytes.Repeat([]byte("larger than the fetch limit"), 100_000)},
	} {
		_, err := p.Publish(within(t), r)
		must(t, err)
		if got := poll(t, consumer, 1)[0]; got.Offset != int64(i) || !bytes.Equal(got.Value, r.Value) || len(got.Headers) > 0 {
			t.Errorf("record %d: %d bytes at offset %d, headers %v", i, len(got.Value), got.Offset, got.Headers)
		}
	}
}

func TestBatchBeyondTheNativeRecordLimitStaysWhole(t *testing.T) {
	simulate(t, testBatchBeyondTheNativeRecordLimitStaysWhole)
}

func testBatchBeyondTheNativeRecordLimitStaysWhole(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	c := s.dial()
	expectCode(t, "largest batch", c.produce("t", batchOf(noProducer, make([]string, 131_072)...)).ErrorCode, nil)
	expectCode(t, "one more", c.produce("t", batchOf(noProducer, make([]string, 131_073)...)).ErrorCode, kerr.MessageTooLarge)
	s.node.Restart()
	if native, fetched := len(s.stored("t")), len(s.fetch("t", 131_072)); native != 131_072 || fetched != native {
		t.Errorf("%d records stored, %d fetched", native, fetched)
	}
}

func TestProduceWithoutAcksIsStoredAfterTheClientLeaves(t *testing.T) {
	simulate(t, testProduceWithoutAcksIsStoredAfterTheClientLeaves)
}

func testProduceWithoutAcksIsStoredAfterTheClientLeaves(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	c := s.dial()
	unacknowledged := func(topic, value string) kmsg.Request {
		r := produceRequest(topic, batchOf(noProducer, value))
		r.Acks = 0
		return r
	}
	for i := range 200 {
		c.send(9, unacknowledged("t", strconv.Itoa(i)))
	}
	must(t, c.Close())
	for i, r := range s.fetch("t", 200) {
		if string(r.Value) != strconv.Itoa(i) {
			t.Fatalf("record %d is %q", i, r.Value)
		}
	}
	c = s.dial()
	c.send(9, unacknowledged("missing", "x"))
	c.expectClosed()
}

// lastOffset returns the last offset that the batches of a fetch cover, or -1.
func lastOffset(tb testing.TB, p kmsg.FetchResponseTopicPartition) int64 {
	tb.Helper()
	last := int64(-1)
	for rest := p.RecordBatches; len(rest) > 0; {
		var b kmsg.RecordBatch
		must(tb, b.ReadFrom(rest))
		last, rest = b.FirstOffset+int64(b.LastOffsetDelta), rest[12+b.Length:]
	}
	return last
}

func TestFetchPassesExpiredRecordsAtTheEnd(t *testing.T) {
	simulate(t, testFetchPassesExpiredRecordsAtTheEnd)
}

func testFetchPassesExpiredRecordsAtTheEnd(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	p := s.connect().Publisher("t")
	expiring := client.Record{Value: []byte("x"), TTL: time.Microsecond}
	for _, batch := range [][]client.Record{{expiring, {Value: []byte("kept")}, expiring}, {expiring}} {
		_, err := p.PublishBatch(within(t), batch...)
		must(t, err)
	}
	if r := s.fetch("t", 1)[0]; r.Offset != 1 {
		t.Errorf("fetched offset %d", r.Offset)
	}
	c := s.dial()
	for next := int64(0); next < 4; {
		got := c.fetch("t", next, 20*time.Second)
		if lastOffset(t, got) < next || got.HighWatermark != 4 {
			t.Fatalf("the consumer stalls at offset %d of %d", next, got.HighWatermark)
		}
		next = lastOffset(t, got) + 1
	}
}

func (c *socket) listOffset(topic string, millis int64) int64 {
	c.tb.Helper()
	r := &kmsg.ListOffsetsRequest{Topics: []kmsg.ListOffsetsRequestTopic{
		{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: millis}}},
	}}
	p := c.call(6, r).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]
	expectCode(c.tb, "ListOffsets", p.ErrorCode, nil)
	return p.Offset
}

func TestSeekingAndDeletingRecords(t *testing.T) { simulate(t, testSeekingAndDeletingRecords) }

func testSeekingAndDeletingRecords(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	c := s.dial()
	if got := c.listOffset("t", 0); got != -1 {
		t.Errorf("time 0 in an empty topic: offset %d", got)
	}
	for range 5 {
		c.produce("t", batchOf(noProducer, "a", "b"))
	}
	stored := s.stored("t")
	for _, millis := range []int64{0, stored[6].Timestamp.UnixMilli(), stored[9].Timestamp.UnixMilli() + 1, 1 << 62} {
		want := slices.IndexFunc(stored, func(r client.Record) bool { return r.Timestamp.UnixMilli() >= millis })
		if got := c.listOffset("t", millis); got != int64(want) {
			t.Errorf("time %d: offset %d, want %d", millis, got, want)
		}
	}
	for _, offset := range []int64{7, 2, 2} {
		var b kmsg.RecordBatch
		if must(t, b.ReadFrom(c.fetch("t", offset, patience).RecordBatches)); b.FirstOffset != offset {
			t.Errorf("fetch at %d starts at %d", offset, b.FirstOffset)
		}
	}
	trim := &kmsg.DeleteRecordsRequest{Topics: []kmsg.DeleteRecordsRequestTopic{
		{Topic: "t", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 11}, {Offset: 5}}},
	}}
	trimmed := c.call(2, trim).(*kmsg.DeleteRecordsResponse).Topics[0].Partitions
	expectCode(t, "delete beyond the end", trimmed[0].ErrorCode, kerr.OffsetOutOfRange)
	if got := []int64{trimmed[1].LowWatermark, c.listOffset("t", -2), c.listOffset("t", 0), c.listOffset("t", -1)}; !slices.Equal(got, []int64{5, 5, 5, 10}) {
		t.Errorf("offsets after deleting records: %v", got)
	}
	for _, offset := range []int64{-1, 0, 11} {
		got := c.fetch("t", offset, patience)
		if expectCode(t, fmt.Sprint("fetch at ", offset), got.ErrorCode, kerr.OffsetOutOfRange); got.RecordBatches == nil {
			t.Error("the records are null")
		}
	}
	if got := c.fetch("t", 10, time.Millisecond); got.ErrorCode != 0 || len(got.RecordBatches) > 0 || got.LogStartOffset != 5 {
		t.Errorf("fetch at the end: %+v", got)
	}
}

func TestSmallFetchLimitsStarveNoPartition(t *testing.T) {
	simulate(t, testSmallFetchLimitsStarveNoPartition)
}

func testSmallFetchLimitsStarveNoPartition(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 8)
	p := s.franz(kgo.DefaultProduceTopic("t"), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.ProducerBatchMaxBytes(4<<10))
	var sent []*kgo.Record
	for range 800 {
		sent = append(sent, kgo.StringRecord(strings.Repeat("x", 1000)))
	}
	must(t, p.ProduceSync(within(t), sent...).FirstErr())
	next := map[int32]int64{}
	for _, r := range poll(t, s.franz(kgo.ConsumeTopics("t"), kgo.FetchMaxBytes(5000), kgo.FetchMaxPartitionBytes(1)), len(sent)) {
		if r.Offset != next[r.Partition] {
			t.Fatalf("partition %d: offset %d, want %d", r.Partition, r.Offset, next[r.Partition])
		}
		next[r.Partition]++
	}
}

// The listener converts records before they are fetched. That must not show in any response.
func TestFetchesAtRandomOffsetsAndLimitsSkipNothing(t *testing.T) {
	simulate(t, testFetchesAtRandomOffsetsAndLimitsSkipNothing)
}

func testFetchesAtRandomOffsetsAndLimitsSkipNothing(t *testing.T) {
	const batches, size = 60, 10_000
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 2)
	c := s.dial()
	for i := range int32(2 * batches) {
		r := produceRequest("t", batchOf(noProducer, strings.Repeat("x", size)))
		r.Topics[0].Partitions[0].Partition = i % 2
		expectOffset(t, "produce", c.call(9, r).(*kmsg.ProduceResponse).Topics[0].Partitions[0], int64(i/2))
	}
	random := rand.New(rand.NewPCG(1, 2))
	r := fetchRequest("t", 0, patience)
	asked := append(r.Topics[0].Partitions, r.Topics[0].Partitions[0])
	r.Topics[0].Partitions, asked[1].Partition = asked, 1
	for range 400 {
		p := &asked[random.IntN(2)]
		switch random.IntN(6) {
		case 0:
			p.FetchOffset = random.Int64N(batches)
		case 1:
			p.PartitionMaxBytes = random.Int32N(8 * size)
		case 2:
			r.MaxBytes = random.Int32N(8 * size)
		}
		total := 0
		for i, got := range c.call(12, r).(*kmsg.FetchResponse).Topics[0].Partitions {
			expectCode(t, "fetch", got.ErrorCode, nil)
			p, rest := &asked[i], got.RecordBatches
			if total += len(rest); len(rest) > max(int(p.PartitionMaxBytes), size+100) || total > max(int(r.MaxBytes), size+100) {
				t.Fatalf("%d of %d bytes exceed the limits of %d and %d", len(rest), total, p.PartitionMaxBytes, r.MaxBytes)
			}
			for ; len(rest) > 0; p.FetchOffset++ {
				var b kmsg.RecordBatch
				if must(t, b.ReadFrom(rest)); b.FirstOffset != p.FetchOffset || b.NumRecords != 1 {
					t.Fatalf("partition %d: %d records at offset %d, want one at %d", i, b.NumRecords, b.FirstOffset, p.FetchOffset)
				}
				rest = rest[12+b.Length:]
			}
			p.FetchOffset %= batches
		}
	}
}
