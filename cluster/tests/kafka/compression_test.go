// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/local"
)

// produceFilled writes one batch of a compressible record to partition 0 with each of the named codecs.
func (s *server) produceFilled(topic string, size int, codecs ...string) {
	s.tb.Helper()
	for _, name := range codecs {
		c := s.franz(kgo.ProducerBatchCompression(franzCodecs()[slices.Index(allCodecs(), name)]))
		must(s.tb, c.ProduceSync(within(s.tb), &kgo.Record{Topic: topic, Value: make([]byte, size)}).FirstErr())
		c.Close()
	}
}

// dialWith connects as the library with the given name.
func (s *server) dialWith(software string) *socket {
	s.tb.Helper()
	c := s.dial()
	c.call(3, &kmsg.ApiVersionsRequest{ClientSoftwareName: software, ClientSoftwareVersion: "1"})
	return c
}

// fetchCodecs returns the codecs of the batches of partition 0 from one offset to before another.
func (c *socket) fetchCodecs(version int16, topic string, from, to int64) string {
	c.tb.Helper()
	var names []string
	for from < to {
		p := c.call(version, fetchRequest(topic, from, patience)).(*kmsg.FetchResponse).Topics[0].Partitions[0]
		if p.ErrorCode != 0 {
			c.tb.Fatalf("fetch at %d: error %d", from, p.ErrorCode)
		}
		for rest := p.RecordBatches; len(rest) > 0 && from < to; {
			var b kmsg.RecordBatch
			must(c.tb, b.ReadFrom(rest))
			names = append(names, allCodecs()[b.Attributes&7])
			from = b.FirstOffset + int64(b.LastOffsetDelta) + 1
			rest = rest[12+b.Length:]
		}
	}
	return strings.Join(names, " ")
}

func TestConsumersGetOnlyCodecsThatTheyHave(t *testing.T) {
	simulate(t, testConsumersGetOnlyCodecsThatTheyHave)
}

func testConsumersGetOnlyCodecsThatTheyHave(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	for i, c := range []struct {
		configs, software string
		version           int16
		want              string // for a batch that was produced with lz4, and for an uncompressed one
	}{
		{"", "kgo", 12, "lz4 none"},
		{"", "kafka-python", 10, "gzip none"},
		{"message.timestamp.type=LogAppendTime", "kgo", 12, "zstd none"},
		{"margay.consumer.codecs=zstd", "kgo", 12, "zstd none"},
		{"margay.consumer.codecs=zstd", "kgo", 9, "gzip none"},
		{"", "librdkafka", 11, "lz4 none"},
		{"", "unheard-of", 12, "none none"},
		{"compression.type=uncompressed", "kgo", 12, "none none"},
		{"compression.type=snappy", "kgo", 12, "snappy snappy"},
		{"compression.type=lz4", "apache-kafka-java", 12, "lz4 lz4"},
		{"compression.type=lz4", "kafka-python", 10, "gzip gzip"},
		{"compression.type=zstd", "librdkafka", 11, "lz4 lz4"},
		{"compression.type=gzip", "", 12, "none none"},
		{"compression.type=zstd margay.consumer.codecs=zstd", "librdkafka", 11, "zstd zstd"},
		{"margay.consumer.codecs=snappy,lz4", "", 4, "lz4 none"},
	} {
		topic := fmt.Sprint("t", i)
		expectCode(t, "create", s.dial().createWith(topic, c.configs).ErrorCode, nil)
		s.produceFilled(topic, 1000, "lz4", "none")
		if got := s.dialWith(c.software).fetchCodecs(c.version, topic, 0, 2); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
		for _, r := range s.fetch(topic, 2) {
			if string(r.Value) != string(make([]byte, 1000)) {
				t.Errorf("%+v: record %d has changed", c, r.Offset)
			}
		}
	}
}

func TestCompressionTypeCompressesWhatIsStored(t *testing.T) {
	simulate(t, testCompressionTypeCompressesWhatIsStored)
}

func testCompressionTypeCompressesWhatIsStored(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1, "compression.type", "lz4")
	s.produceFilled("t", 1000, "none")
	c := s.dialWith("kgo")
	expectCode(t, "alter", c.alter("t", "compression.type", "producer"), nil)
	if got := c.fetchCodecs(12, "t", 0, 1); got != "zstd" {
		t.Errorf("the batch is sent with %s, as if it were stored uncompressed", got)
	}
}

func TestCompressionLevelAppliesToFetches(t *testing.T) {
	simulate(t, testCompressionLevelAppliesToFetches)
}

func testCompressionLevelAppliesToFetches(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	var value []byte
	random := rand.New(rand.NewPCG(1, 1))
	for range 5000 {
		value = fmt.Appendf(value, `{"user":%d,"page":"/items/%d"}`, random.IntN(50), random.IntN(300))
	}
	for name, levels := range map[string]struct{ fallback, high string }{"gzip": {"-1", "9"}, "lz4": {"9", "17"}, "zstd": {"3", "22"}} {
		s.createTopic(name, 1, "compression.type", name)
		must(t, s.franz().ProduceSync(within(t), &kgo.Record{Topic: name, Value: value}).FirstErr())
		sizeAt := func(level string) int {
			expectCode(t, "alter", s.dial().alter(name, "compression."+name+".level", level), nil)
			if !bytes.Equal(s.fetch(name, 1)[0].Value, value) {
				t.Errorf("%s at level %s: the record has changed", name, level)
			}
			response := s.dialWith("kgo").call(12, fetchRequest(name, 0, patience)).(*kmsg.FetchResponse)
			return len(response.Topics[0].Partitions[0].RecordBatches)
		}
		if fastest, high := sizeAt(levels.fallback), sizeAt(levels.high); high >= fastest {
			t.Errorf("%s: %d bytes at level %s, and %d at the default", name, high, levels.high, fastest)
		}
	}
}

func TestFetchLimitsCountUncompressedBytes(t *testing.T) {
	simulate(t, testFetchLimitsCountUncompressedBytes)
}

func testFetchLimitsCountUncompressedBytes(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	s.produceFilled("t", 400_000, "zstd", "zstd", "zstd")
	r := fetchRequest("t", 0, patience)
	r.MinBytes = 1 << 20 // so the response waits until it is full
	p := s.dialWith("kgo").call(12, r).(*kmsg.FetchResponse).Topics[0].Partitions[0]
	if last := lastOffset(t, p); last != 1 || len(p.RecordBatches) > 10_000 {
		t.Errorf("the response has %d bytes up to offset %d, want two compressed batches", len(p.RecordBatches), last)
	}
}

func TestChangeOfCodecAppliesToTheNextFetch(t *testing.T) {
	simulate(t, testChangeOfCodecAppliesToTheNextFetch)
}

func testChangeOfCodecAppliesToTheNextFetch(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1, "margay.consumer.codecs", "lz4")
	s.produceFilled("t", 600_000, "zstd", "zstd")
	c := s.dial()
	r := fetchRequest("t", 0, patience)
	r.MinBytes = 1 << 20 // the response waits until the second batch has arrived, which is then prepared
	c.call(12, r)
	expectCode(t, "alter", c.alter("t", "margay.consumer.codecs", ""), nil)
	if got := c.fetchCodecs(12, "t", 1, 2); got != "none" {
		t.Errorf("the batch is sent with %s", got)
	}
}

func TestConsumerInsideABatchShortensItForNoOther(t *testing.T) {
	simulate(t, testConsumerInsideABatchShortensItForNoOther)
}

func testConsumerInsideABatchShortensItForNoOther(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1, "compression.type", "lz4")
	expectCode(t, "produce", s.dial().produce("t", batchOf(noProducer, filler, filler, filler)).ErrorCode, nil)
	for _, offset := range []int64{1, 0} {
		var b kmsg.RecordBatch
		must(t, b.ReadFrom(s.dialWith("kgo").fetch("t", offset, patience).RecordBatches))
		if b.FirstOffset != offset {
			t.Errorf("a fetch at %d begins at %d", offset, b.FirstOffset)
		}
	}
}

const convertedMetric = "margay_kafka_converted_batches_total"

func TestConsumersShareAConversion(t *testing.T) { simulate(t, testConsumersShareAConversion) }

func testConsumersShareAConversion(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	s.produceFilled("t", 1000, "zstd")
	for range 5 {
		s.dialWith("librdkafka").fetchCodecs(11, "t", 0, 1)
	}
	s.awaitMetrics(convertedMetric+`{cache="miss",codec="lz4"} 1`, convertedMetric+`{cache="hit",codec="lz4"} 4`)
}
