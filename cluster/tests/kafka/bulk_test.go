// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/local"
	"margay.dev/wire/control"
)

func TestResentBatchesKeepTheirBytes(t *testing.T) { simulate(t, testResentBatchesKeepTheirBytes) }

// The quota makes the listener resend batches from their requests, while it reads later ones of the same
// size. Each request outgrows its first buffer, and its records are fetched without a copy.
func testResentBatchesKeepTheirBytes(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	_, err := s.control.Tenancy().SetQuota(within(t), defaultUser+"/t", 0, control.Quota{RecordsIn: 200})
	must(t, err)
	const batches, size = 8, 100
	value := func(i int) string { return strings.Repeat(string(rune('a'+i/size)), 1500+i%size) }
	c, began := s.dial(), time.Now()
	for i := range batches {
		var values []string
		for j := range size {
			values = append(values, value(i*size+j))
		}
		c.send(9, produceRequest("t", batchOf(producerAt{id: 42, sequence: int32(i * size)}, values...)))
	}
	for i := range int64(batches) {
		expectOffset(t, "produce", c.receive(produceRequest("", nil)).(*kmsg.ProduceResponse).Topics[0].Partitions[0], i*size)
	}
	if took := time.Since(began); took < time.Second {
		t.Errorf("the quota delayed no batch: all took %v", took)
	}
	for i, r := range s.fetch("t", batches*size) {
		if string(r.Value) != value(i) {
			t.Fatalf("record %d has %d bytes of %.1q, want %.1q", i, len(r.Value), r.Value, value(i))
		}
	}
}

func TestConsumerThatWaitsForTheEncoderGetsAQuickerCodec(t *testing.T) {
	simulate(t, testConsumerThatWaitsForTheEncoderGetsAQuickerCodec)
}

// Each response has one batch, and the next is prepared after it. The first three requests are pipelined,
// so the second and the third arrive early. The others come after a pause, as over a thin link.
func testConsumerThatWaitsForTheEncoderGetsAQuickerCodec(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	needVirtualTime(t, s)
	for topic, c := range map[string]struct{ configs, software, want string }{
		"franz":    {"", "kgo", "zstd zstd snappy snappy zstd"},
		"java":     {"", "apache-kafka-java", "gzip gzip lz4 lz4 gzip"},
		"python":   {"", "kafka-python", "gzip gzip gzip gzip gzip"},
		"fixed":    {"compression.type=zstd", "kgo", "zstd zstd zstd zstd zstd"},
		"declared": {"margay.consumer.codecs=zstd", "librdkafka", "zstd zstd zstd zstd zstd"},
	} {
		const withoutOriginals = "message.timestamp.type=LogAppendTime " // every batch is then converted
		expectCode(t, "create", s.dial().createWith(topic, withoutOriginals+c.configs).ErrorCode, nil)
		consumer := s.dialWith(c.software)
		send := func(offset int64) *kmsg.FetchRequest {
			r := fetchRequest(topic, offset, patience)
			r.Topics[0].Partitions[0].PartitionMaxBytes = 500_000
			r.MinBytes = 500_000 // the response waits until the next batch has arrived
			consumer.send(12, r)
			return r
		}
		pipelined := []*kmsg.FetchRequest{send(0), send(1), send(2)}
		s.produceFilled(topic, 300_000, "zstd", "zstd", "zstd", "zstd", "zstd", "zstd")
		var got []string
		receive := func(r *kmsg.FetchRequest) {
			var b kmsg.RecordBatch
			must(t, b.ReadFrom(consumer.receive(r).(*kmsg.FetchResponse).Topics[0].Partitions[0].RecordBatches))
			got = append(got, allCodecs()[b.Attributes&7])
		}
		for _, r := range pipelined {
			receive(r)
		}
		for offset := int64(3); offset < 5; offset++ {
			time.Sleep(300 * time.Millisecond)
			receive(send(offset))
		}
		if got := strings.Join(got, " "); got != c.want {
			t.Errorf("%s: got %s, want %s", topic, got, c.want)
		}
	}
}
