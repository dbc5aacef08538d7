// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"margay.dev/cluster/local"
)

// These tests cover what a slow or abandoned transaction does to other clients.

func TestOpenTransactionDoesNotStopRetention(t *testing.T) {
	simulate(t, testOpenTransactionDoesNotStopRetention)
}

func testOpenTransactionDoesNotStopRetention(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	// The time limit only makes the checks frequent.
	s.createTopic("t", 1, "retention.bytes", fmt.Sprint(4<<20), "retention.ms", "2000")
	s.createTopic("quiet", 1, "retention.bytes", fmt.Sprint(4<<20), "retention.ms", "2000")
	abandoned, slow, other := s.rawProducer("abandoned"), s.rawProducer("slow"), s.dial()
	abandoned.write("t", "open")
	slow.write("quiet", "open")
	large := batchOf(noProducer, strings.Repeat("x", 512<<10))
	for topic, mib := range map[string]int{"quiet": 16, "t": 80} {
		for range 2 * mib {
			expectCode(t, "Produce", other.produce(topic, large).ErrorCode, nil)
		}
	}
	eventually(t, "retention goes on", func() bool { return other.fetch("t", 160, 0).LogStartOffset > 128 })
	expectCode(t, "commit", abandoned.end(true), kerr.ProducerFenced)
	expectCode(t, "resume", abandoned.init(abandoned.at), nil)
	slow.commit()
}

func TestCommitsSucceedWhileAPartitionIsDownAndKeepTheirOrder(t *testing.T) {
	t.Parallel()
	s, c := startGroupCluster(t, local.Embedded)
	s.createTopic("in", 1)
	create := createRequest("t", 1, "cleanup.policy", "compact")
	create.Topics[0].ReplicationFactor = 1
	g := s.group("g", kgo.MetadataMaxAge(500*time.Millisecond))
	expectCode(t, "CreateTopics", ask[*kmsg.CreateTopicsResponse](g, create).Topics[0].ErrorCode, nil)

	var want []string
	producers := map[string]*kgo.Client{}
	for i := range 6 {
		name := fmt.Sprint("checkpoint-", i)
		p := s.franz(kgo.TransactionalID(name), kgo.TransactionTimeout(time.Hour), kgo.MetadataMaxAge(500*time.Millisecond),
			kgo.ProducerBatchCompression(kgo.NoCompression()))
		must(t, p.BeginTransaction())
		for n := range 4 {
			key := fmt.Sprint(name, "/", n) // compaction may run before the topic is read
			r := &kgo.Record{Topic: "t", Key: []byte(key), Value: make([]byte, 512<<10)}
			must(t, p.ProduceSync(within(t), r).FirstErr())
			want = append(want, key)
		}
		producers[name] = p
	}
	sendOffset(t, producers["checkpoint-0"], "checkpoint-0", g, 7)
	s.awaitGroupShards(local.Online)
	only := c.Leader("t", 0)
	c.Kill(only)
	var committing errgroup.Group
	for name, p := range producers {
		committing.Go(func() error { return commitPatiently(within(t), p, name) })
	}
	must(t, committing.Wait())

	// A consumer that does not ask for stable offsets must not get those from before the commit.
	fetch := &kmsg.OffsetFetchRequest{Group: "g", Topics: []kmsg.OffsetFetchRequestTopic{{Topic: "in", Partitions: []int32{0}}}}
	eventually(t, "the group's coordinator abandons its wait for the commit", func() bool {
		found := ask[*kmsg.FindCoordinatorResponse](g, &kmsg.FindCoordinatorRequest{CoordinatorKey: "g"})
		if found.ErrorCode != 0 {
			return false
		}
		began := time.Now()
		got, err := (&kmsg.OffsetFetchRequest{Groups: []kmsg.OffsetFetchRequestGroup{
			{Group: "g", MemberEpoch: -1, Topics: []kmsg.OffsetFetchRequestGroupTopic{{Topic: "in", Partitions: []int32{0}}}},
		}}).RequestWith(within(t), g.kgo.Broker(int(found.NodeID)))
		if err != nil {
			return false
		}
		if got.Groups[0].ErrorCode == 0 {
			t.Fatalf("the group reports %+v while the commit is incomplete", got.Groups[0].Topics)
		}
		// A coordinator that is still loading responds with the same code, but earlier.
		return got.Groups[0].ErrorCode == kerr.CoordinatorLoadInProgress.Code && time.Since(began) >= 8*time.Second
	})
	// A value that is written after the commits must not be overwritten by them.
	var writing errgroup.Group
	writing.Go(func() error {
		eager := s.franz(kgo.MetadataMinAge(10*time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return 5 * time.Millisecond }))
		return eager.ProduceSync(within(t), &kgo.Record{Topic: "t", Key: []byte("plain"), Value: []byte("v")}).FirstErr()
	})
	c.Start(only)
	if end := endOffset(t, g, "t"); end < int64(len(want)) {
		t.Errorf("the topic ends at %d after the commits", end)
	}
	var fetched *kmsg.OffsetFetchResponse
	eventually(t, "the group reports its offset", func() bool {
		var err error
		fetched, err = fetch.RequestWith(within(t), g.kgo)
		return err == nil && fetched.ErrorCode == 0
	})
	if offset := fetched.Topics[0].Partitions[0].Offset; offset != 7 {
		t.Errorf("the group's offset is %d after the commit", offset)
	}
	must(t, writing.Wait())
	want = append(want, "plain")
	var got []string
	for _, r := range s.stored("t") {
		got = append(got, string(r.Key))
	}
	if !slices.Equal(got, want) {
		t.Errorf("the transactions are stored as %q", got)
	}
}

// sendOffset adds an offset in partition 0 of the topic "in" to a client's transaction.
func sendOffset(t *testing.T, p *kgo.Client, name string, g *groupClient, offset int64) {
	t.Helper()
	id, epoch, err := p.ProducerID(within(t))
	must(t, err)
	add := &kmsg.AddOffsetsToTxnRequest{TransactionalID: name, ProducerID: id, ProducerEpoch: epoch, Group: g.name}
	commit := (&rawProducer{name: name, at: producerAt{id, epoch, 0}}).offsetRequest(g, "in", offset)
	sender := &groupClient{tb: t, kgo: p}
	eventually(t, "the offset is sent", func() bool {
		return ask[*kmsg.AddOffsetsToTxnResponse](sender, add).ErrorCode == 0 &&
			ask[*kmsg.TxnOffsetCommitResponse](sender, commit).Topics[0].Partitions[0].ErrorCode == 0
	})
}
