// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/internal/operator"
	"margay.dev/cluster/local"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

func TestTransactionIsInvisibleUntilItsCommit(t *testing.T) {
	simulate(t, testTransactionIsInvisibleUntilItsCommit)
}

func testTransactionIsInvisibleUntilItsCommit(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("in", 1)
	s.createTopic("out", 1)
	p, other, g := s.rawProducer("etl"), s.dial(), s.group("g")
	if p.at.epoch != 0 {
		t.Errorf("a new id has epoch %d, but Flink probes for 0", p.at.epoch)
	}
	expectCode(t, "a batch outside a transaction", p.produce("out", p.batch("stray")).ErrorCode, kerr.InvalidTxnState)

	first, retry := p.write("out", "a", "b"), p.batch("c")
	if second := p.write("out", "c"); first != 0 || second != 2 {
		t.Errorf("a sole writer was told the offsets %d and %d", first, second)
	}
	expectOffset(t, "another producer", other.produce("out", batchOf(noProducer, "plain")), 0)
	expectOffset(t, "a retry", p.produce("out", retry), 2)
	expectCode(t, "TxnOffsetCommit", p.sendOffset(g, "in", 7), nil)
	s.expectRecords("out", "plain")
	g.expectOffsets("")
	if got := stableOffset(t, other, "g", "in"); got != kerr.UnstableOffsetCommit.Message {
		t.Errorf("a pending offset is fetched as %s", got)
	}
	expectCode(t, "delete the group", g.delete(), kerr.NonEmptyGroup)

	p.commit()
	s.expectRecords("out", "plain", "a", "b", "c")
	if got := stableOffset(t, other, "g", "in"); got != "7" {
		t.Errorf("the committed offset is fetched as %s", got)
	}

	p.write("out", "aborted")
	expectCode(t, "TxnOffsetCommit", p.sendOffset(g, "in", 8), nil)
	p.abort() // the connection stays usable, for both records and offsets
	p.write("out", "d")
	expectCode(t, "TxnOffsetCommit", p.sendOffset(g, "in", 7), nil)
	p.commit()
	s.expectRecords("out", "plain", "a", "b", "c", "d")
	g.expectOffsets("in/0:7")
	reader := s.franz(kgo.ConsumeTopics("out"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if last := poll(t, reader, 5)[4]; string(last.Value) != "d" || last.Offset != 4 {
		t.Errorf("a Kafka consumer reads %q at offset %d", last.Value, last.Offset)
	}
}

func TestNewProducerFencesItsPredecessor(t *testing.T) {
	simulate(t, testNewProducerFencesItsPredecessor)
}

func testNewProducerFencesItsPredecessor(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	old, g := s.rawProducer("id"), s.group("g")
	old.write("t", "zombie")
	expectCode(t, "TxnOffsetCommit", old.sendOffset(g, "t", 1), nil)

	p := s.rawProducer("id")
	expectCode(t, "Produce", old.produce("t", old.batch("late")).ErrorCode, kerr.InvalidProducerEpoch)
	late := old.call(3, old.offsetRequest(g, "t", 2)).(*kmsg.TxnOffsetCommitResponse)
	expectCode(t, "TxnOffsetCommit", late.Topics[0].Partitions[0].ErrorCode, kerr.InvalidProducerEpoch)
	expectCode(t, "commit", old.end(true), kerr.ProducerFenced)
	expectCode(t, "commit, version 1", old.call(1, old.endRequest(true)).(*kmsg.EndTxnResponse).ErrorCode, kerr.InvalidProducerEpoch)
	expectCode(t, "InitProducerId", old.init(old.at), kerr.ProducerFenced)

	p.write("t", "live")
	p.commit()
	s.expectRecords("t", "live")
	g.expectOffsets("")
}

func TestTimeoutAbortsATransaction(t *testing.T) { simulate(t, testTimeoutAbortsATransaction) }

func testTimeoutAbortsATransaction(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	p := s.rawProducer("id")
	for _, p.timeout = range []time.Duration{0, 25 * time.Hour} {
		expectCode(t, fmt.Sprint("a timeout of ", p.timeout), p.init(p.at), kerr.InvalidTransactionTimeout)
	}
	p.timeout = time.Second
	expectCode(t, "InitProducerId", p.init(p.at), nil)
	p.add("t") // on a slow machine, this and the next request are already too late
	p.produce("t", p.batch("slow"))
	eventually(t, "the transaction is aborted", func() bool { return p.describe().State == "CompleteAbort" })
	expectCode(t, "commit", p.end(true), kerr.ProducerFenced)

	p.timeout = time.Hour
	expectCode(t, "resume after the timeout", p.init(p.at), nil)
	p.write("t", "quick")
	p.commit()
	s.expectRecords("t", "quick")
}

// Flink commits a checkpoint's transaction from another process, perhaps twice, and finds the ids that it
// must abort by the partitions' producers.
func TestAnotherProcessFindsAndCommitsATransactionAfterARestart(t *testing.T) {
	simulate(t, testAnotherProcessFindsAndCommitsATransactionAfterARestart)
}

func testAnotherProcessFindsAndCommitsATransactionAfterARestart(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	s.rawProducer("idle")
	p := s.rawProducer("sink-0")
	p.write("t", "a", "b")
	s.node.Stop()
	s.node.StartAgain()

	var listed []kmsg.ListTransactionsResponseTransactionState
	p.reconnect(s)
	list := &kmsg.ListTransactionsRequest{StateFilters: []string{"Ongoing"}, ProducerIDFilters: []int64{p.at.id}, DurationFilterMillis: -1}
	eventually(t, "the transaction is listed", func() bool {
		listed = p.call(1, list).(*kmsg.ListTransactionsResponse).TransactionStates
		return len(listed) > 0
	})
	state := p.describe()
	if len(listed) != 1 || listed[0].TransactionalID != "sink-0" || state.State != "Ongoing" || state.Topics[0].Topic != "t" {
		t.Errorf("listed as %+v, described as %+v", listed, state)
	}
	described := p.call(0, &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: "t", Partitions: []int32{0}}}})
	active := described.(*kmsg.DescribeProducersResponse).Topics[0].Partitions[0].ActiveProducers
	if len(active) != 1 || active[0].ProducerID != p.at.id || active[0].LastSequence != 1 || active[0].CurrentTxnStartOffset != 0 {
		t.Errorf("the partition's producers are %+v", active)
	}

	p.commit()
	s.expectRecords("t", "a", "b")
	p.commit()
	expectCode(t, "abort after the commit", p.end(false), kerr.InvalidTxnState)
	s.expectRecords("t", "a", "b")
}

// A client that gets no response sends its request again on a new connection. The original may then arrive
// during the next transaction (KAFKA-17754).
func TestLateRequestsDoNotReachTheNextTransaction(t *testing.T) {
	simulate(t, testLateRequestsDoNotReachTheNextTransaction)
}

func testLateRequestsDoNotReachTheNextTransaction(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	p, g := s.rawProducer("id"), s.group("g")
	p.write("t", "aborted")
	for _, late := range []func(*rawProducer){
		func(old *rawProducer) { old.send(3, old.endRequest(false)) },
		func(old *rawProducer) { old.send(9, produceRequest("t", old.batch("abandoned"))) },
		func(old *rawProducer) { old.send(3, old.offsetRequest(g, "t", 99)) },
	} {
		old := p.reconnect(s)
		p.abort()
		p.write("t", "kept")
		expectCode(t, "TxnOffsetCommit", p.sendOffset(g, "t", 1), nil)
		old.at = p.at // so that only the connection gives the request away
		late(old)
		old.expectClosed()
	}
	p.commit()
	s.expectRecords("t", "kept")
	g.expectOffsets("t/0:1")
}

// Kafka Streams restores a store from its changelog as soon as it has the assignment.
// Package coordinator shows in virtual time that the assignment does not come earlier.
func TestNewOwnerGetsItsPartitionOnceTheFormerOwnerCommits(t *testing.T) {
	simulate(t, testNewOwnerGetsItsPartitionOnceTheFormerOwnerCommits)
}

func testNewOwnerGetsItsPartitionOnceTheFormerOwnerCommits(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("in", 1)
	s.createTopic("changelog", 1)
	for name, options := range map[string][]kgo.Opt{"classic": nil, "consumer": {kgo.ServerSideBalancer()}} {
		former, p := s.group(name), s.rawProducer(name)
		former.join("in")
		p.write("changelog", name)
		expectCode(t, "TxnOffsetCommit", p.sendOffset(former, "in", 1), nil)
		ask[*kmsg.LeaveGroupResponse](former, &kmsg.LeaveGroupRequest{Group: name, Members: []kmsg.LeaveGroupRequestMember{{MemberID: former.member}}})
		stale := p.call(3, p.offsetRequest(former, "in", 2)).(*kmsg.TxnOffsetCommitResponse)
		expectCode(t, "a commit of the former member", stale.Topics[0].Partitions[0].ErrorCode, kerr.UnknownMemberID)

		assigned := make(chan struct{})
		s.franz(append(options, kgo.ConsumerGroup(name), kgo.ConsumeTopics("in"), kgo.OnPartitionsAssigned(whenAssigned("in", assigned)))...)
		// A consumer group reconciles for as long as the partition is withheld.
		eventually(t, "the new member has its partition in the coordinator", func() bool {
			return s.isStable(name) || s.hasState(name, "Reconciling")
		})
		p.commit()
		select {
		case <-assigned:
		case <-within(t).Done():
			t.Fatalf("%s: the new member never gets the partition", name)
		}
	}
}

func whenAssigned(topic string, assigned chan struct{}) func(context.Context, *kgo.Client, map[string][]int32) {
	once := sync.OnceFunc(func() { close(assigned) })
	return func(_ context.Context, _ *kgo.Client, topics map[string][]int32) {
		if len(topics[topic]) > 0 {
			once()
		}
	}
}

func (s *server) isStable(group string) bool { return s.hasState(group, "Stable") }

func (s *server) hasState(group, state string) bool {
	c := s.dial()
	defer c.Close()
	listed := c.call(4, &kmsg.ListGroupsRequest{StatesFilter: []string{state}}).(*kmsg.ListGroupsResponse).Groups
	return slices.ContainsFunc(listed, func(g kmsg.ListGroupsResponseGroup) bool { return g.Group == group })
}

func TestTransactionEndsAlthoughATopicIsDeleted(t *testing.T) {
	simulate(t, testTransactionEndsAlthoughATopicIsDeleted)
}

func testTransactionEndsAlthoughATopicIsDeleted(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("kept", 1)
	s.createTopic("gone", 1)
	p := s.rawProducer("id")
	p.write("gone", "x")
	p.at.sequence = 0 // of the next partition
	p.write("kept", "y")
	deleted := p.call(4, &kmsg.DeleteTopicsRequest{TopicNames: []string{"gone"}, TimeoutMillis: 30_000}).(*kmsg.DeleteTopicsResponse)
	expectCode(t, "DeleteTopics", deleted.Topics[0].ErrorCode, nil)
	s.createTopic("gone", 1)
	p.commit()
	s.expectRecords("kept", "y")
	s.expectRecords("gone")
}

func TestTransactionsFollowGrants(t *testing.T) { simulate(t, testTransactionsFollowGrants) }

func testTransactionsFollowGrants(t *testing.T) {
	s := startNode(t, local.KafkaTLS)
	s.createTopic("mine", 1)
	s.createTopic("secret", 1)
	as := func(name string, g token.Grant) *rawProducer {
		p := &rawProducer{socket: s.dial(), name: "id", timeout: time.Hour}
		expectCode(t, "login", p.login(defaultUser, s.newKey(name, g)), nil)
		return p
	}
	expectCode(t, "a reader", as("reader", grant("*", token.Subscribe)).init(noProducer), kerr.TransactionalIDAuthorizationFailed)

	p := as("writer", grant("mine", token.Publish))
	expectCode(t, "InitProducerId", p.init(noProducer), nil)
	expectCode(t, "another topic", p.add("secret"), kerr.TopicAuthorizationFailed)
	offsets := p.call(3, &kmsg.AddOffsetsToTxnRequest{TransactionalID: "id", ProducerID: p.at.id, Group: "g"})
	expectCode(t, "a group", offsets.(*kmsg.AddOffsetsToTxnResponse).ErrorCode, kerr.GroupAuthorizationFailed)
	p.write("mine", "v")
	p.commit()
	s.expectRecords("mine", "v")

	p.name = strings.Repeat("n", 256)
	expectCode(t, "a long id", p.init(noProducer), kerr.InvalidRequest)
}

func TestRestoreAbortsOpenTransactions(t *testing.T) {
	t.Parallel()
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	after := filepath.Join(t.TempDir(), "after")
	p, g := s.rawProducer("id"), s.group("g")
	p.write("t", "committed")
	p.commit()
	p.write("t", "open")
	expectCode(t, "TxnOffsetCommit", p.sendOffset(g, "t", 1), nil)
	operator.Run(t, s.context, 0, "backup", after)
	p.commit()

	s.node.Stop()
	must(t, os.RemoveAll(s.node.Dir()))
	operator.Run(t, s.context, 0, "restore", after, "--data", s.node.Dir())
	s.node.StartAgain()
	p.reconnect(s)
	expectCode(t, "commit after the restore", p.end(true), kerr.InvalidProducerIDMapping)
	eventually(t, "the offset is no longer pending", func() bool { return stableOffset(t, p.socket, "g", "t") == "-1" })

	next := s.rawProducer("id")
	if next.at.id == p.at.id {
		t.Error("the id keeps a producer whose later epochs and transactions the shards may know")
	}
	next.write("t", "restored")
	next.commit()
	s.expectRecords("t", "committed", "restored")
}

func TestSlotThatItsCoordinatorHasForgottenIsAborted(t *testing.T) {
	if testing.Short() {
		t.Skip("a slot is overdue after 20 s")
	}
	t.Parallel()
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	p := s.rawProducer("id")
	p.write("t", "open")
	dir := filepath.Join(t.TempDir(), "backup")
	operator.Run(t, s.context, 0, "backup", dir, "--exclude", control.KafkaGroupsLog)
	s.node.Stop()
	must(t, os.RemoveAll(s.node.Dir()))
	operator.Run(t, s.context, 0, "restore", dir, "--data", s.node.Dir())
	s.node.StartAgain()

	p.reconnect(s)
	r := &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: "t", Partitions: []int32{0}}}}
	for _, open := range []bool{true, false} {
		eventually(t, fmt.Sprint("the transaction is open: ", open), func() bool {
			active := p.call(0, r).(*kmsg.DescribeProducersResponse).Topics[0].Partitions[0].ActiveProducers
			return len(active) == 1 && (active[0].CurrentTxnStartOffset >= 0) == open
		})
	}
	s.expectRecords("t")
}
