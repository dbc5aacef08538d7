// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/local"
	"margay.dev/cluster/process"
)

// sessionRequest lists partitions of topic t with their offsets. It does not wait.
func sessionRequest(id, epoch int32, offsets map[int32]int64) *kmsg.FetchRequest {
	r := fetchRequest("t", 0, 0)
	r.SessionID, r.SessionEpoch = id, epoch
	p := r.Topics[0].Partitions[0]
	r.Topics[0].Partitions = nil
	for p.Partition, p.FetchOffset = range offsets {
		r.Topics[0].Partitions = append(r.Topics[0].Partitions, p)
	}
	return r
}

// expectResults sends a request, and compares the results in the form PARTITION:ERROR:LAST_OFFSET.
func (c *socket) expectResults(what string, r *kmsg.FetchRequest, want string) *kmsg.FetchResponse {
	c.tb.Helper()
	out := c.call(12, r).(*kmsg.FetchResponse)
	var got []string
	for _, t := range out.Topics {
		for _, p := range t.Partitions {
			got = append(got, fmt.Sprint(p.Partition, ":", p.ErrorCode, ":", lastOffset(c.tb, p)))
		}
	}
	slices.Sort(got)
	if out.ErrorCode != 0 || strings.Join(got, " ") != want {
		c.tb.Fatalf("%s: error %d and results %q, want %q", what, out.ErrorCode, got, want)
	}
	return out
}

func TestSessionReportsOnlyNews(t *testing.T) { simulate(t, testSessionReportsOnlyNews) }

func testSessionReportsOnlyNews(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 3)
	c := s.dial()
	id := c.expectResults("opening", sessionRequest(0, 0, map[int32]int64{0: 0, 1: 0}), "0:0:-1 1:0:-1").SessionID
	epoch := int32(0)
	next := func(offsets map[int32]int64) *kmsg.FetchRequest {
		epoch++
		return sessionRequest(id, epoch, offsets)
	}
	c.expectResults("idle", next(nil), "")
	expectCode(t, "produce", c.produce("t", batchOf(noProducer, "a")).ErrorCode, nil)
	for _, what := range []string{"a record in an unlisted partition", "the same, since the consumer has not moved"} {
		r := next(nil)
		r.MaxWaitMillis = int32(patience.Milliseconds())
		c.expectResults(what, r, "0:0:0")
	}
	c.expectResults("moving on", next(map[int32]int64{0: 1}), "")
	c.expectResults("adding", next(map[int32]int64{2: 0, 9: 0}), "2:0:-1 9:3:-1")
	c.expectResults("an error that lasts", next(nil), "9:3:-1")
	expectCode(t, "produce", c.produce("t", batchOf(noProducer, "b")).ErrorCode, nil)
	r := next(nil)
	r.ForgottenTopics = []kmsg.FetchRequestForgottenTopic{{Topic: "t", Partitions: []int32{0, 9}}}
	c.expectResults("forgetting", r, "")

	refusal := func(c *socket, version int16, id, epoch int32) int16 {
		return c.call(version, sessionRequest(id, epoch, nil)).(*kmsg.FetchResponse).ErrorCode
	}
	expectCode(t, "a repeated epoch", refusal(c, 12, id, epoch), kerr.InvalidFetchSessionEpoch)
	expectCode(t, "topic ids", refusal(c, 13, id, epoch+1), kerr.FetchSessionTopicIDError)
	expectCode(t, "another connection", refusal(s.dial(), 12, id, epoch+1), kerr.FetchSessionIDNotFound)
	c.expectResults("after the refusals", next(nil), "")
	if out := c.expectResults("closing", sessionRequest(id, -1, map[int32]int64{1: 0}), "1:0:-1"); out.SessionID != 0 {
		t.Errorf("the response to a closing request has the session %d", out.SessionID)
	}
	expectCode(t, "a closed session", refusal(c, 12, id, epoch+1), kerr.FetchSessionIDNotFound)
}

func TestConnectionHasOneSessionUntilItCloses(t *testing.T) {
	simulate(t, testConnectionHasOneSessionUntilItCloses)
}

func testConnectionHasOneSessionUntilItCloses(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	c := s.dial()
	for range 3 {
		c.expectResults("opening", sessionRequest(0, 0, map[int32]int64{0: 0}), "0:0:-1")
	}
	s.awaitMetrics("margay_kafka_fetch_sessions 1")
	must(t, c.Close())
	s.awaitMetrics("margay_kafka_fetch_sessions 0")
}

// fetchSizes notes the bytes of the latest fetch, with its response.
type fetchSizes struct {
	mu     sync.Mutex
	latest int
}

func (f *fetchSizes) OnBrokerE2E(_ kgo.BrokerMetadata, key int16, e kgo.BrokerE2E) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if key == kmsg.Fetch.Int16() && e.Err() == nil {
		f.latest = e.BytesWritten + e.BytesRead
	}
}

func (f *fetchSizes) small() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.latest > 0 && f.latest < 100
}

func TestIdleConsumerOfManyPartitionsListsNone(t *testing.T) {
	simulate(t, testIdleConsumerOfManyPartitionsListsNone)
}

func testIdleConsumerOfManyPartitionsListsNone(t *testing.T) {
	perTopic := int32(1000)
	if testing.Short() || process.RaceDetector() {
		perTopic = 10
	}
	s := startNode(t, local.KafkaDev)
	s.createTopic("a", perTopic)
	s.createTopic("b", perTopic)
	sizes := new(fetchSizes)
	c := s.franz(kgo.ConsumeTopics("a", "b"), kgo.FetchMaxWait(50*time.Millisecond), kgo.WithHooks(sizes))
	p := s.franz(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for _, topic := range []string{"a", "b"} {
		eventually(t, "a fetch and its response have under 100 bytes", sizes.small)
		must(t, p.ProduceSync(within(t), &kgo.Record{Topic: topic, Partition: perTopic - 1}).FirstErr())
		if got := poll(t, c, 1); len(got) != 1 || got[0].Topic != topic {
			t.Fatalf("read %d records, the first from %s", len(got), got[0].Topic)
		}
	}
}
