// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/IBM/sarama"
	kafkago "github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/local"
	"margay.dev/wire/control"
)

// The isolation levels.
const (
	uncommitted int8 = iota
	committedOnly
)

func endRequest(topic string, isolation int8) *kmsg.ListOffsetsRequest {
	return &kmsg.ListOffsetsRequest{ReplicaID: -1, IsolationLevel: isolation, Topics: []kmsg.ListOffsetsRequestTopic{
		{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: -1}}},
	}}
}

// endOf returns the end offset of partition 0. Like a client, it asks again while that is not available.
func (c *socket) endOf(topic string, isolation int8) int64 {
	c.tb.Helper()
	r := endRequest(topic, isolation)
	c.send(7, r)
	return c.awaitEnd(r)
}

// awaitEnd is like endOf, for a request that has been sent.
func (c *socket) awaitEnd(r *kmsg.ListOffsetsRequest) int64 {
	c.tb.Helper()
	for {
		p := c.receive(r).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]
		if p.ErrorCode != kerr.OffsetNotAvailable.Code {
			expectCode(c.tb, "ListOffsets", p.ErrorCode, nil)
			return p.Offset
		}
		c.send(7, r)
	}
}

// largeRecords is the length of a transaction whose release takes several steps.
const largeRecords = 12

func (p *rawProducer) writeLarge(topic string) {
	p.tb.Helper()
	for range largeRecords {
		p.write(topic, strings.Repeat("x", 512<<10))
	}
}

func TestEndOffsetMovesOverATransactionInOneStep(t *testing.T) {
	simulate(t, testEndOffsetMovesOverATransactionInOneStep)
}

func testEndOffsetMovesOverATransactionInOneStep(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	p, reader := s.rawProducer("id"), s.dial()
	for name, end := range map[string]func() int64{
		"stable offset": func() int64 { return reader.endOf("t", committedOnly) },
		"end offset":    func() int64 { return reader.endOf("t", uncommitted) },
		"fetch's mark":  func() int64 { return reader.fetch("t", int64(p.at.sequence-largeRecords), 0).LastStableOffset },
	} {
		for range 3 {
			p.writeLarge("t")
			commit := p.endRequest(true)
			p.send(3, commit)
			for got := int64(0); got < int64(p.at.sequence); {
				if got = end(); got%largeRecords != 0 {
					t.Fatalf("the %s is %d, inside a transaction of %d records", name, got, largeRecords)
				}
			}
			p.receive(commit)
		}
	}
}

func TestEndOffsetIncludesACommitThatAnotherTopicShows(t *testing.T) {
	simulate(t, testEndOffsetIncludesACommitThatAnotherTopicShows)
}

func testEndOffsetIncludesACommitThatAnotherTopicShows(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("small", 1)
	s.createTopic("large", 1)
	p, reader := s.rawProducer("id"), s.dial()
	for round := range int32(3) {
		p.at.sequence = round * largeRecords
		p.writeLarge("large")
		p.at.sequence = round
		p.write("small", "v")
		commit := p.endRequest(true)
		p.send(3, commit)
		for len(reader.fetch("small", int64(round), time.Second).RecordBatches) == 0 {
			t.Log("the small part is not readable yet")
		}
		if got, want := reader.endOf("large", uncommitted), int64(round+1)*largeRecords; got != want {
			t.Fatalf("the other topic ends at %d, want %d", got, want)
		}
		p.receive(commit)
	}
}

// startProcessor creates the topics "in" and "out". The producer has committed one record to "out" with a
// group member's offset, and has another in an open transaction.
func startProcessor(t *testing.T) (*server, *rawProducer, *groupClient) {
	t.Helper()
	s := startNode(t, local.KafkaDev)
	s.createTopic("in", 1)
	s.createTopic("out", 1)
	p, member := s.rawProducer("processor"), s.group("g")
	member.join("in")
	p.write("out", "committed")
	expectCode(t, "TxnOffsetCommit", p.sendOffset(member, "in", 1), nil)
	p.commit()
	p.write("out", "open")
	return s, p, member
}

// listedHook notes that a client has received a response to ListOffsets.
type listedHook struct{ atomic.Bool }

func (h *listedHook) OnBrokerRead(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, err error) {
	if key == kmsg.ListOffsets.Int16() && err == nil {
		h.Store(true)
	}
}

func TestConsumerThatStartsAtTheEndDuringATransactionSkipsNothing(t *testing.T) {
	simulate(t, testConsumerThatStartsAtTheEndDuringATransactionSkipsNothing)
}

func testConsumerThatStartsAtTheEndDuringATransactionSkipsNothing(t *testing.T) {
	s, p, _ := startProcessor(t)
	var listed listedHook
	consumer := s.franz(kgo.ConsumeTopics("out"), kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()), kgo.WithHooks(&listed))
	eventually(t, "the consumer has asked for the end", listed.Load)
	other := s.dial()
	write := func(records int) {
		for range records {
			expectCode(t, "Produce", other.produce("out", batchOf(noProducer, "plain")).ErrorCode, nil)
		}
	}
	write(20)
	p.abort()
	eventually(t, "the consumer has a position", func() bool {
		write(10)
		return consumer.BufferedFetchRecords() > 0
	})
	if first := poll(t, consumer, 1)[0].Offset; first != 1 {
		t.Errorf("the consumer has skipped %d records", first-1)
	}
}

// Both libraries ask for the end offset with read_uncommitted, wherever they start.
func TestDeadMembersTransactionStopsNoReader(t *testing.T) {
	t.Parallel()
	s, p, member := startProcessor(t)
	expectCode(t, "TxnOffsetCommit", p.sendOffset(member, "in", 2), nil)
	must(t, p.Close())

	consumer, err := sarama.NewConsumer(s.seeds, s.saramaConfig())
	must(t, err)
	defer consumer.Close()
	partition, err := consumer.ConsumePartition("out", 0, sarama.OffsetOldest)
	must(t, err)
	defer partition.Close()
	select {
	case <-partition.Messages():
	case <-within(t).Done():
		t.Error("sarama reads nothing")
	}

	reader := kafkago.NewReader(kafkago.ReaderConfig{Brokers: s.seeds, Topic: "out", MaxWait: time.Second})
	defer reader.Close()
	_, err = reader.ReadMessage(within(t))
	must(t, err)
}

func TestEndOffsetLeavesAFirstTransactionAlone(t *testing.T) {
	simulate(t, testEndOffsetLeavesAFirstTransactionAlone)
}

func testEndOffsetLeavesAFirstTransactionAlone(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	p := s.rawProducer("first")
	p.write("t", "v")
	if got := s.dial().endOf("t", uncommitted); got != 0 {
		t.Errorf("the topic ends at %d", got)
	}
	expectCode(t, "TxnOffsetCommit", p.sendOffset(s.group("g"), "t", 1), nil)
	p.commit()
	s.expectRecords("t", "v")
}

// endBeforeFetch asks for the end offset of "out", and fetches "in" without waiting for the response. It
// returns the end offset's error code once the fetch is served.
func (c *socket) endBeforeFetch() int16 {
	c.tb.Helper()
	end, fetch := endRequest("out", uncommitted), fetchRequest("in", 0, 0)
	c.send(7, end)
	c.send(11, fetch)
	code := c.receive(end).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0].ErrorCode
	expectCode(c.tb, "Fetch", c.receive(fetch).(*kmsg.FetchResponse).Topics[0].Partitions[0].ErrorCode, nil)
	return code
}

func TestEndOffsetDoesNotHoldUpAFetch(t *testing.T) {
	simulate(t, testEndOffsetDoesNotHoldUpAFetch)
}

func testEndOffsetDoesNotHoldUpAFetch(t *testing.T) {
	s, _, _ := startProcessor(t)
	c := s.dial()
	// A stall of the machine can spoil an attempt.
	eventually(t, "the end offset does not wait", func() bool { return c.endBeforeFetch() == 0 })

	expectCode(t, "set the config", c.edit("out", kmsg.IncrementalAlterConfigOpSet, awaitOpen), nil)
	eventually(t, "a waiting end offset yields before its limit", func() bool {
		began := time.Now()
		expectCode(t, "ListOffsets", c.endBeforeFetch(), kerr.OffsetNotAvailable)
		return time.Since(began) < 8*time.Second
	})
}

const awaitOpen = control.KafkaAwaitOpen + "=true"

func TestConfigMakesEndOffsetsWaitForOpenTransactions(t *testing.T) {
	simulate(t, testConfigMakesEndOffsetsWaitForOpenTransactions)
}

func testConfigMakesEndOffsetsWaitForOpenTransactions(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("in", 1)
	s.createTopic("out", 1, pairs(awaitOpen)...)
	p, reader := s.rawProducer("id"), s.dial()
	reader.expectOverrides("out", awaitOpen)
	for committed, finish := range []func(){p.abort, p.commit} {
		p.write("out", "v")
		if got := reader.endOf("out", committedOnly); got != 0 {
			t.Errorf("the stable offset is %d", got)
		}
		r := endRequest("out", uncommitted)
		reader.send(7, r)
		expectCode(t, "a later ListOffsets", s.dial().endBeforeFetch(), kerr.OffsetNotAvailable)
		finish()
		if got := reader.awaitEnd(r); got != int64(committed) {
			t.Errorf("the end offset is %d, want %d", got, committed)
		}
	}
	p.write("out", "v")
	expectCode(t, "delete the config", reader.edit("out", kmsg.IncrementalAlterConfigOpDelete, awaitOpen), nil)
	if got := reader.endOf("out", uncommitted); got != 1 {
		t.Errorf("the end offset is %d without the config", got)
	}
}

func TestSuccessorThatFencesItsPredecessorMissesNoState(t *testing.T) {
	simulate(t, testSuccessorThatFencesItsPredecessorMissesNoState)
}

func testSuccessorThatFencesItsPredecessorMissesNoState(t *testing.T) {
	s, p, member := startProcessor(t)
	expectCode(t, "TxnOffsetCommit", p.sendOffset(member, "in", 2), nil)
	successor := s.rawProducer(p.name)
	end := successor.endOf("out", uncommitted)
	expectCode(t, "the predecessor's commit", p.end(true), kerr.ProducerFenced)
	if offset := stableOffset(t, successor.socket, member.name, "in"); end != 1 || offset != "1" {
		t.Errorf("the successor restores %d records, and resumes at %s", end, offset)
	}
}
