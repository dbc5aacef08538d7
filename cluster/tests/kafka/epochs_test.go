// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/internal/operator"
	"margay.dev/cluster/local"
	"margay.dev/wire/control"
)

// produceNumbered produces numbered values to the topic t.
func (s *server) produceNumbered(prefix string, count int) {
	s.tb.Helper()
	var records []*kgo.Record
	for i := range count {
		records = append(records, &kgo.Record{Topic: "t", Value: fmt.Append(nil, prefix, i)})
	}
	c := s.franz()
	defer c.Close()
	must(s.tb, c.ProduceSync(within(s.tb), records...).FirstErr())
}

// leaderEpoch returns the epoch of the first partition of t in Metadata.
func (c *socket) leaderEpoch() int32 {
	c.tb.Helper()
	return c.topicMetadata(9, topicNamed("t")).Partitions[0].LeaderEpoch
}

// listEpoch lists an offset of the first partition of t.
func (c *socket) listEpoch(timestamp int64, current int32) kmsg.ListOffsetsResponseTopicPartition {
	c.tb.Helper()
	r := &kmsg.ListOffsetsRequest{ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{
		{Topic: "t", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: timestamp, CurrentLeaderEpoch: current}}},
	}}
	return c.call(6, r).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]
}

// epochEnd asks where an epoch ended in the first partition of t.
func (c *socket) epochEnd(epoch, current int32) kmsg.OffsetForLeaderEpochResponseTopicPartition {
	c.tb.Helper()
	r := &kmsg.OffsetForLeaderEpochRequest{ReplicaID: -1, Topics: []kmsg.OffsetForLeaderEpochRequestTopic{
		{Topic: "t", Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{LeaderEpoch: epoch, CurrentLeaderEpoch: current}}},
	}}
	return c.call(4, r).(*kmsg.OffsetForLeaderEpochResponse).Topics[0].Partitions[0]
}

func (c *socket) fetchInEpoch(offset int64, lastFetched, current int32) kmsg.FetchResponseTopicPartition {
	c.tb.Helper()
	r := fetchRequest("t", offset, 0)
	p := &r.Topics[0].Partitions[0]
	p.LastFetchedEpoch, p.CurrentLeaderEpoch = lastFetched, current
	return c.call(12, r).(*kmsg.FetchResponse).Topics[0].Partitions[0]
}

// expectRewind resumes a paused consumer whose last records were lost, and replaced by 50 new ones from
// an offset on. It must report the loss, and then read them all.
func expectRewind(t *testing.T, consumer *kgo.Client, offset int64) {
	t.Helper()
	consumer.ResumeFetchTopics("t")
	f := consumer.PollFetches(within(t))
	if lost, ok := errors.AsType[*kgo.ErrDataLoss](f.Err()); !ok || lost.ResetTo != offset {
		t.Fatalf("got %d records and the error %v, want a truncation at %d", f.NumRecords(), f.Err(), offset)
	}
	for i, r := range append(f.Records(), poll(t, consumer, 50-f.NumRecords())...) {
		if string(r.Value) != fmt.Sprint("new", i) {
			t.Fatalf("record %d after the truncation is %s", i, r.Value)
		}
	}
}

// restoreNode replaces the node's data with a backup.
func (s *server) restoreNode(backup string) {
	s.tb.Helper()
	s.restoreStopped(backup)
	s.node.StartAgain()
}

func TestRelocatedRecordsKeepTheirEpoch(t *testing.T) {
	t.Parallel()
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1, "cleanup.policy", "compact", "segment.bytes", "16384")
	producer := s.franz(kgo.DefaultProduceTopic("t"), kgo.ProducerBatchCompression(kgo.NoCompression()))
	overwrite := func() {
		must(t, producer.ProduceSync(within(t), kgo.KeyStringRecord("hot", strings.Repeat("x", 4<<10))).FirstErr())
	}
	overwrite()
	must(t, producer.ProduceSync(within(t), kgo.KeyStringRecord("cold", "v")).FirstErr())
	time.Sleep(time.Second) // a cache's epoch is a time, so the restore must be in a later tick than its creation
	before, backup := s.dial().leaderEpoch(), filepath.Join(t.TempDir(), "backup")
	operator.Run(t, s.context, 0, "backup", backup)
	s.restoreNode(backup)
	c := s.dial()
	eventually(t, "compaction has passed the first segment", func() bool {
		overwrite()
		return c.listEpoch(-2, -1).Offset > 0
	})
	read := s.fetch("t", 2)
	if string(read[0].Key) != "cold" || read[0].LeaderEpoch != before || read[1].LeaderEpoch <= before {
		t.Errorf("read %s in epoch %d and %s in %d, want cold in %d and hot in a later one",
			read[0].Key, read[0].LeaderEpoch, read[1].Key, read[1].LeaderEpoch, before)
	}
}

func TestConsumerDetectsARestore(t *testing.T) {
	t.Parallel()
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	s.produceNumbered("kept", 100)
	backup := filepath.Join(t.TempDir(), "backup")
	operator.Run(t, s.context, 0, "backup", backup)
	s.produceNumbered("lost", 30)
	consumer := s.franz(kgo.ConsumeTopics("t"))
	before := poll(t, consumer, 130)[129].LeaderEpoch
	if got := s.dial().leaderEpoch(); got != before || got < 0 {
		t.Errorf("the leader has the epoch %d, and its records %d", got, before)
	}
	consumer.PauseFetchTopics("t")
	s.restoreNode(backup)
	s.produceNumbered("new", 50)
	expectRewind(t, consumer, 100)

	c := s.dial()
	after := c.leaderEpoch()
	for believed, want := range map[int32]*kerr.Error{before: kerr.FencedLeaderEpoch, after: nil, after + 1: kerr.UnknownLeaderEpoch, -1: nil} {
		expectCode(t, fmt.Sprint("fetch in epoch ", believed), c.fetchInEpoch(0, -1, believed).ErrorCode, want)
		expectCode(t, fmt.Sprint("list in epoch ", believed), c.listEpoch(-1, believed).ErrorCode, want)
		expectCode(t, fmt.Sprint("validate in epoch ", believed), c.epochEnd(before, believed).ErrorCode, want)
	}
	if first, end := c.listEpoch(-2, -1), c.listEpoch(-1, -1); first.LeaderEpoch != before || end.LeaderEpoch != after {
		t.Errorf("the log spans the epochs %d to %d, want %d to %d", first.LeaderEpoch, end.LeaderEpoch, before, after)
	}
	if got := c.fetchInEpoch(130, before, after); got.DivergingEpoch.Epoch != before || got.DivergingEpoch.EndOffset != 100 || len(got.RecordBatches) > 0 {
		t.Errorf("a fetch after a lost record got %+v", got)
	}
	if got := c.fetchInEpoch(100, before, after); got.DivergingEpoch.EndOffset != -1 || len(got.RecordBatches) == 0 {
		t.Errorf("a fetch after a kept record got %+v", got)
	}
}

func TestConsumerDetectsAForcedPromotionButNoFailover(t *testing.T) {
	t.Parallel()
	s, c := startGroupCluster(t, "")
	log := c.Create(control.PresetStream, control.LogSpec{Name: "t"})
	s.produceNumbered("first", 50)
	consumer := s.franz(kgo.ConsumeTopics("t"))
	first := poll(t, consumer, 50)[49].LeaderEpoch
	deposed := c.Leader("t", 0)
	c.Kill(deposed)
	s.produceNumbered("second", 50)
	if r := poll(t, consumer, 50)[0]; r.Offset != 50 || r.LeaderEpoch <= first {
		t.Errorf("after a failover from epoch %d, read offset %d in epoch %d", first, r.Offset, r.LeaderEpoch)
	}
	c.Start(deposed)
	c.Converge(log)

	c.Stop(deposed)
	s.produceNumbered("lost", 30)
	poll(t, consumer, 30)
	consumer.PauseFetchTopics("t")
	c.Wipe(slices.DeleteFunc(slices.Clone(c.Brokers()), func(name string) bool { return name == deposed })...)
	c.Start(c.Brokers()...)
	c.Await("t", func(s control.ShardDocument) bool { return s.State == control.ShardUnavailable })
	eventually(t, "the stale copy is promoted", func() bool {
		p, _ := c.Control().PromoteShard(t.Context(), log.Tenant, log.Namespace, log.Name, 0, control.PromoteRequest{Node: deposed, Force: true})
		return p.Applied
	})
	c.Await("t", local.Online)
	s.produceNumbered("new", 50)
	expectRewind(t, consumer, 100)
}

func TestEpochsOfATopicBeginAboveThoseOfItsPredecessor(t *testing.T) {
	simulate(t, testEpochsOfATopicBeginAboveThoseOfItsPredecessor)
}

func testEpochsOfATopicBeginAboveThoseOfItsPredecessor(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	c := s.dial()
	old := c.leaderEpoch()
	if old < 0 {
		t.Fatalf("the leader has the epoch %d", old)
	}
	s.produceNumbered("old", 20)
	eventually(t, "a successor is younger by a tick", func() bool {
		c.call(5, &kmsg.DeleteTopicsRequest{TopicNames: []string{"t"}})
		return c.leaderEpoch() > old
	})
	s.produceNumbered("new", 50)
	if got := c.epochEnd(old, -1); got.ErrorCode != 0 || got.EndOffset != 0 || got.LeaderEpoch != old {
		t.Errorf("the predecessor's epoch ends with %+v, want offset 0", got)
	}
}

// loseSegment writes 12 records to t, and repairs the log after deleting a segment from its middle.
func loseSegment(t *testing.T, s *server) {
	t.Helper()
	s.createTopic("t", 1, "segment.bytes", "4096")
	c := s.dial()
	for range 12 {
		expectCode(t, "produce", c.produce("t", batchOf(noProducer, strings.Repeat("x", 1500))).ErrorCode, nil)
	}
	s.node.Stop()
	segments, err := filepath.Glob(filepath.Join(s.node.Dir(), "shards", "*", "0", "*.seg"))
	if err != nil || len(segments) < 3 {
		t.Fatalf("found the segments %q: %v", segments, err)
	}
	must(t, os.Remove(segments[1]))
	operator.Run(t, s.context, 0, "log", "repair", filepath.Dir(segments[1]), "--accept-loss")
	s.node.StartAgain()
}

func TestConsumerGetsAnErrorForLostRecordsAndThenPassesThem(t *testing.T) {
	t.Parallel()
	s := startNode(t, local.KafkaDev)
	loseSegment(t, s)
	consumer := s.franz(kgo.ConsumeTopics("t"))
	var events []string // an offset or "error"
	lostFrom := int64(-1)
	for next, ctx := int64(0), within(t); next < 12; {
		f := consumer.PollFetches(ctx)
		must(t, ctx.Err())
		for _, r := range f.Records() {
			if r.Offset != next {
				lostFrom = next
			}
			events, next = append(events, fmt.Sprint(r.Offset)), r.Offset+1
		}
		if f.Err() != nil {
			events = append(events, "error")
		}
	}
	events = slices.Compact(events) // two fetches fail, and a client may report one of them or both
	if lostFrom < 1 || events[lostFrom] != "error" || slices.Contains(events[lostFrom+1:], "error") {
		t.Fatalf("the consumer saw %s, want errors only where offsets are missing", events)
	}

	// The Java client throws on the first error, and its application may then exit.
	exiting := s.dial()
	expectCode(t, "the first fetch", exiting.fetch("t", lostFrom, patience).ErrorCode, kerr.CorruptMessage)
	expectCode(t, "another consumer", s.dial().fetch("t", lostFrom, patience).ErrorCode, kerr.CorruptMessage)
	must(t, exiting.Close())
	eventually(t, "the restarted application passes the loss", func() bool {
		got := s.dial().fetch("t", lostFrom, patience)
		return got.ErrorCode == 0 && len(got.RecordBatches) > 0
	})
}
