// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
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
	"margay.dev/wire/control"
)

// unusualRecords have distinct keys in ascending order, and what native publishers cannot send.
func unusualRecords() []*kgo.Record {
	at := time.UnixMilli(1_700_000_000_000)
	many := slices.Repeat([]kgo.RecordHeader{{Key: "h", Value: []byte("v")}}, 5000)
	all := []*kgo.Record{
		{Key: bytes.Repeat([]byte("a"), 5<<10), Timestamp: at},
		{Key: bytes.Repeat([]byte("b"), 100<<10), Timestamp: at},
		{Key: []byte("c"), Timestamp: at, Headers: []kgo.RecordHeader{{Key: "trace", Value: make([]byte, 170_000)}}},
		{Key: []byte("d"), Timestamp: at, Headers: many},
		{Key: []byte("e"), Timestamp: at, Headers: []kgo.RecordHeader{{Key: "null"}, {Key: "empty", Value: []byte{}}}},
		{Key: []byte("f"), Timestamp: at, Headers: []kgo.RecordHeader{{Key: "dedup-id", Value: []byte("same")}}},
		{Key: []byte("g"), Timestamp: at, Headers: []kgo.RecordHeader{{Key: "dedup-id", Value: []byte("same")}}},
		{Key: []byte("h"), Timestamp: time.UnixMilli(-1)},
		{Key: []byte("i"), Timestamp: time.UnixMilli(-86_400_000)},
	}
	for i, r := range all {
		r.Value = fmt.Append(nil, i)
	}
	return all
}

func (s *server) produceUnusual(topic string) {
	s.tb.Helper()
	p := s.franz(kgo.DefaultProduceTopic(topic), kgo.ProducerBatchCompression(kgo.NoCompression()))
	must(s.tb, p.ProduceSync(within(s.tb), unusualRecords()...).FirstErr())
}

func (s *server) expectUnusualFetched(topic string) {
	s.tb.Helper()
	got := s.fetch(topic, len(unusualRecords()))
	for i, want := range unusualRecords() {
		sameHeaders := len(want.Headers)+len(got[i].Headers) == 0 || reflect.DeepEqual(got[i].Headers, want.Headers)
		if !sameHeaders || !bytes.Equal(got[i].Key, want.Key) || !got[i].Timestamp.Equal(want.Timestamp) {
			s.tb.Errorf("record %d: key %.8q, %d headers, timestamp %v", i, got[i].Key, len(got[i].Headers), got[i].Timestamp)
		}
	}
}

// expectUnusual checks what a native reader has got for the unusual record i.
func expectUnusual(t *testing.T, reader string, i int, key []byte, headers []client.Header) {
	t.Helper()
	want := unusualRecords()[i]
	if len(headers) > 0 && headers[0].Key == "margay-kafka" {
		headers = headers[1:]
	}
	same := func(a client.Header, b kgo.RecordHeader) bool { return a.Key == b.Key && bytes.Equal(a.Value, b.Value) }
	if !bytes.Equal(key, want.Key) || !slices.EqualFunc(headers, want.Headers, same) {
		t.Errorf("%s, record %d: key %.8q, %d headers", reader, i, key, len(headers))
	}
}

func TestUnusualRecordsAreReplicatedAndReadByBothProtocols(t *testing.T) {
	t.Parallel()
	s, c := startCluster(t, local.KafkaDev)
	s.createTopic("t", 1)
	s.produceUnusual("t")
	c.Kill(c.Leader("t", 0))
	stored := s.stored("t")
	if len(stored) != len(unusualRecords()) {
		t.Fatalf("%d records are stored", len(stored))
	}
	for i, r := range stored {
		expectUnusual(t, "subscription", i, r.Key, r.Headers)
	}
	s.expectUnusualFetched("t")
}

func TestUnusualRecordsSurviveCompaction(t *testing.T) {
	simulate(t, testUnusualRecordsSurviveCompaction)
}

func testUnusualRecordsSurviveCompaction(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1, "cleanup.policy", "compact", "segment.bytes", "16384")
	producer, ctx := s.franz(kgo.DefaultProduceTopic("t"), kgo.ProducerBatchCompression(kgo.NoCompression())), within(t)
	overwrite := func() {
		must(t, producer.ProduceSync(ctx, kgo.KeyStringRecord("z", strings.Repeat("x", 64<<10))).FirstErr())
	}
	overwrite()
	s.produceUnusual("t")
	overwrite()
	native, end := s.connect(), uint64(1+len(unusualRecords()))
	eventually(t, "compaction passes the records", func() bool {
		overwrite()
		sub, err := native.Subscribe(ctx, "t", client.FromOffset(0, end))
		must(t, err)
		defer sub.Close()
		for r, err := range sub.Records(ctx) {
			return err == nil && r.Offset > end
		}
		return false
	})
	s.node.Restart()
	s.expectUnusualFetched("t")
	// Listing continues after each key in turn, as a page that ends with it would.
	cache, after := s.connect().Cache("t"), ""
	for i := range unusualRecords() {
		for e, err := range cache.List(ctx, client.After(after)) {
			must(t, err)
			expectUnusual(t, "list", i, []byte(e.Key), e.Headers)
			after = e.Key
			break
		}
	}
	if after != "i" {
		t.Errorf("the list ends at %.8q", after)
	}
}

func TestUnusualRecordsAreDeliveredByAQueue(t *testing.T) {
	simulate(t, testUnusualRecordsAreDeliveredByAQueue)
}

func testUnusualRecordsAreDeliveredByAQueue(t *testing.T) {
	s, ctx := startNode(t, local.KafkaDev), within(t)
	_, err := s.control.CreateQueue(ctx, "default", "default", control.QueueSpec{Name: "q", Shards: new(1)})
	must(t, err)
	q := s.connect().Queue("q")
	must(t, q.Group("g").Ensure(ctx, client.GroupConfig{}))
	s.produceUnusual("q")
	consumer, err := q.Consume(ctx, "g")
	must(t, err)
	defer consumer.Close()
	left := len(unusualRecords())
	for m, err := range consumer.Messages(ctx) {
		must(t, err)
		expectUnusual(t, "consumer", int(m.Offset), m.Key, m.Headers)
		must(t, m.Ack(ctx))
		if left--; left == 0 {
			break
		}
	}
}

func TestConfiguredLimitsOfKeysAndHeadersApplyToKafkaProducers(t *testing.T) {
	simulate(t, testConfiguredLimitsOfKeysAndHeadersApplyToKafkaProducers)
}

func testConfiguredLimitsOfKeysAndHeadersApplyToKafkaProducers(t *testing.T) {
	s := startNode(t, local.KafkaDev, func(c *node.Config) {
		c.Limits.Records.Key, c.Limits.Records.Headers, c.Limits.Records.HeaderBytes = 32, 2, 100
	})
	s.createTopic("t", 1)
	producer, header := s.franz(kgo.DefaultProduceTopic("t")), kgo.RecordHeader{Key: "h", Value: []byte("v")}
	for name, r := range map[string]*kgo.Record{
		"limits.key":          {Key: make([]byte, 33)},
		"limits.headers":      {Headers: []kgo.RecordHeader{header, header, header}},
		"limits.header_bytes": {Headers: []kgo.RecordHeader{{Key: "h", Value: make([]byte, 101)}}},
	} {
		if err := producer.ProduceSync(within(t), r).FirstErr(); !errors.Is(err, kerr.MessageTooLarge) {
			t.Errorf("a record beyond %s: got %v", name, err)
		}
	}
	must(t, producer.ProduceSync(within(t), &kgo.Record{Key: make([]byte, 32), Headers: []kgo.RecordHeader{header, header}}).FirstErr())
	if n := len(s.stored("t")); n != 1 {
		t.Errorf("%d records are stored, want only the one within the limits", n)
	}
}

// capturedLog collects what a node logs.
type capturedLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *capturedLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *capturedLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

func TestInvalidRecordsAreNamedInTheResponseAndTheLog(t *testing.T) {
	simulate(t, testInvalidRecordsAreNamedInTheResponseAndTheLog)
}

func testInvalidRecordsAreNamedInTheResponseAndTheLog(t *testing.T) {
	var log capturedLog
	s := startNode(t, local.KafkaDev, func(c *node.Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
	s.createTopic("t", 1, "cleanup.policy", "compact")
	got := s.dial().produce("t", batchOf(noProducer, "no", "keys"))
	expectCode(t, "records without keys", got.ErrorCode, kerr.InvalidRecord)
	if len(got.ErrorRecords) != 2 || got.ErrorRecords[1].RelativeOffset != 1 {
		t.Errorf("the response names the records %v", got.ErrorRecords)
	}
	if text := log.String(); !strings.Contains(text, "topic=t partition=0") || !strings.Contains(text, "needs a key") {
		t.Errorf("the log has: %s", text)
	}
}

func TestInitProducerIDNeedsIDAndEpochTogether(t *testing.T) {
	simulate(t, testInitProducerIDNeedsIDAndEpochTogether)
}

func testInitProducerIDNeedsIDAndEpochTogether(t *testing.T) {
	c := startNode(t, local.KafkaDev).dial()
	ask := func(id int64, epoch int16) *kmsg.InitProducerIDResponse {
		return c.call(4, &kmsg.InitProducerIDRequest{ProducerID: id, ProducerEpoch: epoch}).(*kmsg.InitProducerIDResponse)
	}
	if got := ask(42, 3); got.ErrorCode != 0 || got.ProducerID == 42 || got.ProducerEpoch != 0 {
		t.Errorf("a producer that presents its id gets %+v", got)
	}
	if got := ask(42, -1); got.ErrorCode != kerr.InvalidRequest.Code || got.ProducerID != -1 {
		t.Errorf("an id without an epoch gets %+v", got)
	}
}
