// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/local"
)

func TestLogAppendTimeReplacesTimestampsFromThenOn(t *testing.T) {
	simulate(t, testLogAppendTimeReplacesTimestampsFromThenOn)
}

func testLogAppendTimeReplacesTimestampsFromThenOn(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	c, p, past := s.dial(), s.franz(kgo.DefaultProduceTopic("t")), time.UnixMilli(1_600_000_000_000)
	must(t, p.ProduceSync(within(t), &kgo.Record{Timestamp: past}).FirstErr())
	if got := c.produce("t", batchOf(noProducer, "x")).LogAppendTime; got != -1 {
		t.Errorf("with CreateTime, the response has the time %d", got)
	}
	expectCode(t, "alter", c.alter("t", "message.timestamp.type", "LogAppendTime"), nil)
	began := time.Now().Truncate(time.Millisecond)
	reported := c.produce("t", batchOf(noProducer, "a", "b")).LogAppendTime
	must(t, p.ProduceSync(within(t), &kgo.Record{Timestamp: past}).FirstErr())
	ended := time.Now()

	fetched := s.fetch("t", 5)
	if r := fetched[0]; !r.Timestamp.Equal(past) || r.Attrs.TimestampType() != 0 {
		t.Errorf("the record from before the change has the time %v of type %d", r.Timestamp, r.Attrs.TimestampType())
	}
	for _, r := range fetched[2:] {
		if r.Timestamp.Before(began) || r.Timestamp.After(ended) || r.Attrs.TimestampType() != 1 {
			t.Errorf("record %d has the time %v of type %d", r.Offset, r.Timestamp, r.Attrs.TimestampType())
		}
	}
	if got := fetched[3].Timestamp.UnixMilli(); got != reported {
		t.Errorf("the response reported the time %d, and the record has %d", reported, got)
	}
	if got := s.stored("t")[4].Timestamp; !got.Equal(fetched[4].Timestamp) {
		t.Errorf("a native client reads the time %v, and a Kafka client %v", got, fetched[4].Timestamp)
	}
}

func TestTimestampsBeyondTheTopicsLimitsAreRefused(t *testing.T) {
	simulate(t, testTimestampsBeyondTheTopicsLimitsAreRefused)
}

func testTimestampsBeyondTheTopicsLimitsAreRefused(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1, "message.timestamp.difference.max.ms", "3600000", "message.timestamp.before.max.ms", "86400000")
	for shift, want := range map[time.Duration]error{
		-25 * time.Hour: kerr.InvalidTimestamp, -23 * time.Hour: nil, 30 * time.Minute: nil, 2 * time.Hour: kerr.InvalidTimestamp,
	} {
		r := &kgo.Record{Topic: "t", Timestamp: time.Now().Add(shift)}
		if err := s.franz().ProduceSync(within(t), r).FirstErr(); !errors.Is(err, want) {
			t.Errorf("a timestamp %v from now: got %v, want %v", shift, err, want)
		}
	}
	expectOffset(t, "no timestamp", s.dial().produce("t", batchOf(noProducer, "x")), 2)
}

func TestMaxMessageBytesLimitsBatches(t *testing.T) {
	simulate(t, testMaxMessageBytesLimitsBatches)
}

func testMaxMessageBytesLimitsBatches(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1, "max.message.bytes", "100")
	c, large := s.dial(), batchOf(noProducer, strings.Repeat("x", 50))
	expectCode(t, "a large batch", c.produce("t", large).ErrorCode, kerr.MessageTooLarge)
	expectOffset(t, "a small batch", c.produce("t", batchOf(noProducer, "x")), 0)
	expectCode(t, "raise the limit", c.alter("t", "max.message.bytes", "200"), nil)
	expectOffset(t, "the large batch again", c.produce("t", large), 1)
}

func TestDeleteRecordsFollowsTheCleanupPolicy(t *testing.T) {
	simulate(t, testDeleteRecordsFollowsTheCleanupPolicy)
}

func testDeleteRecordsFollowsTheCleanupPolicy(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1, "cleanup.policy", "")
	c := s.dial()
	expectOffset(t, "produce", c.produce("t", batchOf(noProducer, "x")), 0)
	r := &kmsg.DeleteRecordsRequest{Topics: []kmsg.DeleteRecordsRequestTopic{
		{Topic: "t", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 1}}},
	}}
	trim := func() int16 { return c.call(2, r).(*kmsg.DeleteRecordsResponse).Topics[0].Partitions[0].ErrorCode }
	expectCode(t, "without delete", trim(), kerr.PolicyViolation)
	expectCode(t, "append", c.edit("t", kmsg.IncrementalAlterConfigOpAppend, "cleanup.policy=delete"), nil)
	expectCode(t, "with delete", trim(), nil)
}
