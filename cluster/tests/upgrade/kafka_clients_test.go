// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/wire/await"
)

// This file covers what releases from 0.8 on store about Kafka's producers and consumers.

const (
	epochsTopic = "epochs"
	ledgerTopic = "ledger" // written only in transactions

	openID      = "open"     // the transactional id whose transaction has not ended
	ledgerGroup = "ledgers"  // gets its offsets from the transactions
	modernGroup = "consumer" // has one member with the consumer protocol
	memberID    = "member"

	// The offsets of ledgerGroup in the committed and the open transaction, and that of modernGroup.
	committedOffset, pendingOffset, memberOffset = 2, 4, 3
)

// filler is a value that completes a segment of 4096 bytes, so that a checkpoint follows.
var filler = strings.Repeat("x", 4096)

// heldClients identifies the Kafka clients that had not finished.
type heldClients struct {
	// Idempotent holds two producers that have raised their epoch. A checkpoint has the first.
	Idempotent  []heldProducer `json:"idempotent"`
	Open        heldProducer   `json:"open"` // producer of the transaction of openID
	MemberEpoch int32          `json:"member_epoch"`
}

func fillClients(t *testing.T, s site) *heldClients {
	t.Helper()
	k := kafkaClient(t, s, kgo.ProducerBatchCompression(kgo.NoCompression()))
	createTopic(t, k, epochsTopic, 1, map[string]string{"segment.bytes": "4096"})
	h := &heldClients{Idempotent: []heldProducer{raiseEpoch(t, k)}}
	must(t, k.ProduceSync(within(t), &kgo.Record{Topic: epochsTopic, Value: []byte(filler)}).FirstErr())
	h.Idempotent = append(h.Idempotent, raiseEpoch(t, k))
	h.Open = fillLedger(t, s, k)
	h.MemberEpoch = joinModernGroup(t, k)
	return h
}

// raiseEpoch stores a record of a new producer, and one in its next epoch.
func raiseEpoch(t *testing.T, k *kgo.Client) (p heldProducer) {
	t.Helper()
	must(t, ask(t, "InitProducerId", func() (int16, error) {
		response, err := kmsg.NewPtrInitProducerIDRequest().RequestWith(within(t), k)
		if err != nil {
			return 0, err
		}
		p = heldProducer{response.ProducerID, response.ProducerEpoch}
		return response.ErrorCode, nil
	}))
	_, err := p.produce(t, k, epochsTopic, 0, "old epoch")
	must(t, err)
	p.Epoch++
	_, err = p.produce(t, k, epochsTopic, 0, "new epoch")
	must(t, err)
	return p
}

// transact begins a transaction with one record in each partition of ledgerTopic.
func transact(t *testing.T, s site, id, value string) (*kgo.Client, heldProducer) {
	t.Helper()
	// The timeout starts again with each coordinator, so it need only outlast a test.
	k := kafkaClient(t, s, kgo.TransactionalID(id), kgo.TransactionTimeout(15*time.Minute), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	must(t, k.BeginTransaction())
	for partition := range int32(2) {
		must(t, k.ProduceSync(within(t), &kgo.Record{Topic: ledgerTopic, Partition: partition, Value: []byte(value)}).FirstErr())
	}
	producer, epoch, err := k.ProducerID(within(t))
	must(t, err)
	return k, heldProducer{producer, epoch}
}

// fillLedger leaves a committed, an aborted and an open transaction. It returns the last one's producer.
func fillLedger(t *testing.T, s site, k *kgo.Client) heldProducer {
	t.Helper()
	createTopic(t, k, ledgerTopic, 2, nil)
	writer, p := transact(t, s, "committed", "committed")
	p.sendOffset(t, writer, "committed", ledgerGroup, committedOffset)
	must(t, writer.EndTransaction(within(t), kgo.TryCommit))

	writer, _ = transact(t, s, "aborted", "aborted")
	must(t, writer.EndTransaction(within(t), kgo.TryAbort))

	writer, p = transact(t, s, openID, "open")
	p.sendOffset(t, writer, openID, ledgerGroup, pendingOffset)
	writer.Close()
	return p
}

// joinModernGroup leaves a member that owns eventsTopic and has committed. It returns its epoch.
func joinModernGroup(t *testing.T, k *kgo.Client) int32 {
	t.Helper()
	request := kmsg.ConsumerGroupHeartbeatRequest{
		Group: modernGroup, MemberID: memberID, RebalanceTimeoutMillis: 60_000,
		SubscribedTopicNames: []string{eventsTopic}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
	}
	await.True(t, "the member's assignment", func() bool {
		response, err := heartbeat(t, k, request)
		must(t, err)
		request.MemberEpoch = response.MemberEpoch
		if response.Assignment != nil {
			for _, topic := range response.Assignment.Topics {
				request.Topics = append(request.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: topic.TopicID, Partitions: topic.Partitions})
			}
		}
		return len(request.Topics) > 0
	})
	_, err := heartbeat(t, k, request) // confirms the assignment
	must(t, err)
	must(t, ask(t, "OffsetCommit", func() (int16, error) {
		commit := kmsg.OffsetCommitRequest{
			Group: modernGroup, MemberID: memberID, Generation: request.MemberEpoch,
			Topics: []kmsg.OffsetCommitRequestTopic{{
				Topic: eventsTopic, TopicID: request.Topics[0].TopicID,
				Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: memberOffset, LeaderEpoch: -1}},
			}},
		}
		response, err := commit.RequestWith(within(t), k)
		if err != nil {
			return 0, err
		}
		return response.Topics[0].Partitions[0].ErrorCode, nil
	}))
	return request.MemberEpoch
}

// clientsContinue checks that each client can continue where it stopped. A restore ends the open
// transaction and the membership instead.
func clientsContinue(t *testing.T, s site, want *heldClients) {
	t.Helper()
	k := kafkaClient(t, s)
	producersContinue(t, s, k, want.Idempotent)
	transactionContinues(t, s, want.Open)
	wantOffset(t, k, modernGroup, memberOffset)
	if !s.restored {
		memberContinues(t, k, want.MemberEpoch)
	}
}

func producersContinue(t *testing.T, s site, k *kgo.Client, producers []heldProducer) {
	t.Helper()
	const records = 5 // two of each producer, with the filler between them
	for i, p := range producers {
		old := heldProducer{p.ID, p.Epoch - 1}
		if _, err := old.produce(t, k, epochsTopic, 1, "straggler"); !errors.Is(err, kerr.InvalidProducerEpoch) {
			t.Errorf("producer %d is not fenced in its old epoch: %v", i, err)
		}
		if offset, err := p.produce(t, k, epochsTopic, 0, "new epoch"); err != nil || offset != int64(3*i+1) {
			t.Errorf("the retry of producer %d has offset %d, want %d: %v", i, offset, 3*i+1, err)
		}
		if offset, err := p.produce(t, k, epochsTopic, 1, "next"); err != nil || !s.continuesAt(offset, int64(records+i)) {
			t.Errorf("the next record of producer %d has offset %d, after %d records: %v", i, offset, records+i, err)
		}
	}
}

func transactionContinues(t *testing.T, s site, open heldProducer) {
	t.Helper()
	k, conn := kafkaClient(t, s), s.connect(t)
	wantLedger := func(offset int64, values ...string) {
		t.Helper()
		got := read(t, conn, ledgerTopic)
		for partition := range 2 {
			if records := got[fmt.Sprint(ledgerTopic, "/", partition)]; !slices.Equal(strings.Fields(strings.Join(records, " ")), values) {
				t.Errorf("partition %d of %s holds %q, want %q", partition, ledgerTopic, records, values)
			}
		}
		wantOffset(t, k, ledgerGroup, offset)
	}
	values, offset := []string{"committed"}, int64(committedOffset)
	wantLedger(offset, values...)
	if !s.restored {
		must(t, open.commit(t, k, openID))
		values, offset = append(values, "open"), pendingOffset
		wantLedger(offset, values...)
	}
	successor, _ := transact(t, s, openID, "next")
	must(t, successor.EndTransaction(within(t), kgo.TryCommit))
	wantLedger(offset, append(values, "next")...)
}

func wantOffset(t *testing.T, k *kgo.Client, group string, offset int64) {
	t.Helper()
	if got := committedOffsets(t, k, group); !maps.Equal(got, map[int32]int64{0: offset}) {
		t.Errorf("group %s has committed %v, want %d in partition 0", group, got, offset)
	}
}

// memberContinues checks that the member keeps its epoch and partitions without joining again.
func memberContinues(t *testing.T, k *kgo.Client, epoch int32) {
	t.Helper()
	response, err := heartbeat(t, k, kmsg.ConsumerGroupHeartbeatRequest{
		Group: modernGroup, MemberID: memberID, MemberEpoch: epoch, RebalanceTimeoutMillis: -1,
	})
	if err != nil || response.MemberEpoch != epoch {
		t.Fatalf("the heartbeat in epoch %d gets %+v: %v", epoch, response, err)
	}
	var group kmsg.ConsumerGroupDescribeResponseGroup
	must(t, ask(t, "ConsumerGroupDescribe", func() (int16, error) {
		described, err := (&kmsg.ConsumerGroupDescribeRequest{Groups: []string{modernGroup}}).RequestWith(within(t), k)
		if err != nil {
			return 0, err
		}
		group = described.Groups[0]
		return group.ErrorCode, nil
	}))
	var owned []string
	for _, m := range group.Members {
		for _, topic := range m.Assignment.TopicPartitions {
			owned = append(owned, fmt.Sprintf("%s %s %s %d", m.MemberID, m.SubscribedTopics, topic.Topic, topic.Partitions))
		}
	}
	if want := fmt.Sprintf("%s [%s] %[2]s [0 1]", memberID, eventsTopic); !slices.Equal(owned, []string{want}) {
		t.Errorf("the members, subscriptions and partitions are %q, want %q", owned, want)
	}
}
