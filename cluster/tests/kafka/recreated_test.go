// SPDX-License-Identifier: Apache-2.0

//go:build unix

package kafka

import (
	"bufio"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/local"
)

func (s *server) removeTopic(name string) {
	s.tb.Helper()
	r := s.dial().call(5, &kmsg.DeleteTopicsRequest{TopicNames: []string{name}}).(*kmsg.DeleteTopicsResponse)
	expectCode(s.tb, "delete "+name, r.Topics[0].ErrorCode, nil)
}

// replaceTopic deletes the topic t, and creates it again with some records.
func (s *server) replaceTopic(records int) {
	s.tb.Helper()
	s.removeTopic("t")
	s.createTopic("t", 1)
	s.produceNumbered("new", records)
}

func TestKcatReadsAllOfATopicThatIsCreatedAgain(t *testing.T) {
	t.Parallel()
	for name, args := range map[string][]string{"alone": {"-C", "-t", "t"}, "in a group": {"-G", "g", "t"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startNode(t, local.KafkaDev)
			s.createTopic("t", 1)
			s.produceNumbered("old", 20)
			cmd := s.kcat(append(args, "-u", "-X", "auto.offset.reset=earliest")...)
			out, err := cmd.StdoutPipe()
			must(t, err)
			must(t, cmd.Start())
			defer func() {
				_ = cmd.Process.Kill() // it may have failed already
				_ = cmd.Wait()
			}()
			lines := bufio.NewScanner(out)
			expect := func(prefix string, count int) {
				t.Helper()
				for i := range count {
					if !lines.Scan() || lines.Text() != fmt.Sprint(prefix, i) {
						t.Fatalf("read %q, want %s%d", lines.Text(), prefix, i)
					}
				}
			}
			expect("old", 20)
			must(t, cmd.Process.Signal(syscall.SIGSTOP))
			s.replaceTopic(50)
			must(t, cmd.Process.Signal(syscall.SIGCONT))
			expect("new", 50)
		})
	}
}

// librdkafka ignores a lower number of partitions unless the topic's id has changed.
func TestTopicThatReturnsWithFewerPartitionsHasANewID(t *testing.T) {
	simulate(t, testTopicThatReturnsWithFewerPartitionsHasANewID)
}

func testTopicThatReturnsWithFewerPartitionsHasANewID(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 4)
	c := s.dial()
	old := c.topicMetadata(10, topicNamed("t"))
	s.removeTopic("t")
	s.createTopic("t", 2)
	for version := int16(10); version <= 12; version++ {
		got := c.topicMetadata(version, topicNamed("t"))
		if got.TopicID == old.TopicID || got.TopicID == [16]byte{} || len(got.Partitions) != 2 {
			t.Errorf("version %d: id %x with %d partitions, after %x", version, got.TopicID, len(got.Partitions), old.TopicID)
		}
	}
}

func TestPositionInADeletedLogIsRefusedOnce(t *testing.T) {
	simulate(t, testPositionInADeletedLogIsRefusedOnce)
}

func testPositionInADeletedLogIsRefusedOnce(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	s.produceNumbered("old", 20)
	reader := func() *socket {
		c := s.dial()
		expectCode(t, "fetch the old log", c.fetch("t", 0, patience).ErrorCode, nil)
		return c
	}
	waiting, paused, rewound, listing, byID := reader(), reader(), reader(), reader(), reader()
	r := fetchRequest("t", 20, time.Minute)
	waiting.send(12, r)
	s.replaceTopic(20)

	got := waiting.receive(r).(*kmsg.FetchResponse).Topics[0].Partitions[0]
	expectCode(t, "a fetch during the deletion", got.ErrorCode, kerr.OffsetOutOfRange)
	expectCode(t, "the next fetch", paused.fetch("t", 20, 0).ErrorCode, kerr.OffsetOutOfRange)
	expectCode(t, "a seek to the same offset", paused.fetch("t", 20, 0).ErrorCode, nil)
	expectCode(t, "a fetch from the start", rewound.fetch("t", 0, 0).ErrorCode, nil)
	end := listing.listEpoch(-1, -1).Offset
	expectCode(t, "a fetch at the listed end", listing.fetch("t", end, 0).ErrorCode, nil)
	if t.Failed() {
		return
	}
	id := byID.topicMetadata(12, topicNamed("t")).TopicID
	expectCode(t, "the old position with the new id", byID.fetchByID(id, 20).ErrorCode, kerr.OffsetOutOfRange)
	s.removeTopic("t")
	expectCode(t, "a deleted id", byID.fetchByID(id, 20).ErrorCode, kerr.UnknownTopicID)
}

func TestDeleteRecordsRefusesAnOffsetOfADeletedLog(t *testing.T) {
	simulate(t, testDeleteRecordsRefusesAnOffsetOfADeletedLog)
}

func testDeleteRecordsRefusesAnOffsetOfADeletedLog(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	s.produceNumbered("old", 20)
	c := s.dial()
	end := c.listEpoch(-1, -1).Offset
	s.replaceTopic(50)
	r := &kmsg.DeleteRecordsRequest{Topics: []kmsg.DeleteRecordsRequestTopic{
		{Topic: "t", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: end}}},
	}}
	trim := func() int16 { return c.call(2, r).(*kmsg.DeleteRecordsResponse).Topics[0].Partitions[0].ErrorCode }
	expectCode(t, "the old offset", trim(), kerr.OffsetOutOfRange)
	if got := len(s.stored("t")); got != 50 {
		t.Errorf("%d of 50 records are left", got)
	}
	expectCode(t, "a second request", trim(), nil)
}
