// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// rawProducer is a transactional producer on one connection to a single node. It repeats a request only
// while the coordinator asks for that.
type rawProducer struct {
	*socket
	name    string
	at      producerAt
	timeout time.Duration
}

// rawProducer initializes a transactional id, with a timeout that does not end during a test.
func (s *server) rawProducer(name string) *rawProducer {
	s.tb.Helper()
	p := &rawProducer{name: name, timeout: time.Hour}
	p.reconnect(s)
	expectCode(s.tb, "InitProducerId", p.init(producerAt{-1, -1, 0}), nil)
	return p
}

// reconnect replaces the connection, and returns a copy of the producer that keeps the old one.
func (p *rawProducer) reconnect(s *server) (old *rawProducer) {
	s.tb.Helper()
	old, p.socket = new(*p), s.dial()
	p.call(3, &kmsg.ApiVersionsRequest{}) // as clients do, so the broker has accepted the connection
	return old
}

// settled repeats a request while the coordinator is loading or busy, and returns its code.
func (p *rawProducer) settled(request func() int16) (code int16) {
	p.tb.Helper()
	passing := []int16{kerr.CoordinatorNotAvailable.Code, kerr.CoordinatorLoadInProgress.Code, kerr.NotCoordinator.Code, kerr.ConcurrentTransactions.Code}
	eventually(p.tb, "the coordinator responds", func() bool {
		code = request()
		return !slices.Contains(passing, code)
	})
	return code
}

func (p *rawProducer) init(current producerAt) int16 {
	p.tb.Helper()
	return p.settled(func() int16 {
		r := p.call(4, &kmsg.InitProducerIDRequest{
			TransactionalID: &p.name, TransactionTimeoutMillis: int32(p.timeout.Milliseconds()), ProducerID: current.id, ProducerEpoch: current.epoch,
		}).(*kmsg.InitProducerIDResponse)
		if r.ErrorCode == 0 {
			p.at = producerAt{r.ProducerID, r.ProducerEpoch, 0}
		}
		return r.ErrorCode
	})
}

// add adds partition 0 of a topic.
func (p *rawProducer) add(topic string) int16 {
	p.tb.Helper()
	return p.settled(func() int16 {
		return p.call(3, &kmsg.AddPartitionsToTxnRequest{
			TransactionalID: p.name, ProducerID: p.at.id, ProducerEpoch: p.at.epoch,
			Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: topic, Partitions: []int32{0}}},
		}).(*kmsg.AddPartitionsToTxnResponse).Topics[0].Partitions[0].ErrorCode
	})
}

// batch returns the producer's next batch.
func (p *rawProducer) batch(values ...string) []byte { return transactional(batchOf(p.at, values...)) }

func transactional(b []byte) []byte {
	b[22] |= 1 << 4 // transactional
	binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], crc32.MakeTable(crc32.Castagnoli)))
	return b
}

// write adds a topic and stages the values in it. It returns the estimated offset.
func (p *rawProducer) write(topic string, values ...string) int64 {
	p.tb.Helper()
	expectCode(p.tb, "AddPartitionsToTxn", p.add(topic), nil)
	r := p.produce(topic, p.batch(values...))
	expectCode(p.tb, "Produce", r.ErrorCode, nil)
	p.at.sequence += int32(len(values))
	return r.BaseOffset
}

func (p *rawProducer) addGroup(group string) {
	p.tb.Helper()
	r := &kmsg.AddOffsetsToTxnRequest{TransactionalID: p.name, ProducerID: p.at.id, ProducerEpoch: p.at.epoch, Group: group}
	code := p.settled(func() int16 { return p.call(3, r).(*kmsg.AddOffsetsToTxnResponse).ErrorCode })
	expectCode(p.tb, "AddOffsetsToTxn", code, nil)
}

func (p *rawProducer) offsetRequest(g *groupClient, topic string, offset int64) *kmsg.TxnOffsetCommitRequest {
	return &kmsg.TxnOffsetCommitRequest{
		TransactionalID: p.name, ProducerID: p.at.id, ProducerEpoch: p.at.epoch, Group: g.name, MemberID: g.member, Generation: g.generation,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{
			Topic: topic, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: -1}},
		}},
	}
}

// sendOffset adds an offset in partition 0 to the transaction, in the name of g's member.
func (p *rawProducer) sendOffset(g *groupClient, topic string, offset int64) int16 {
	p.tb.Helper()
	p.addGroup(g.name)
	return p.settled(func() int16 {
		return p.call(3, p.offsetRequest(g, topic, offset)).(*kmsg.TxnOffsetCommitResponse).Topics[0].Partitions[0].ErrorCode
	})
}

func (p *rawProducer) endRequest(commit bool) *kmsg.EndTxnRequest {
	return &kmsg.EndTxnRequest{TransactionalID: p.name, ProducerID: p.at.id, ProducerEpoch: p.at.epoch, Commit: commit}
}

func (p *rawProducer) end(commit bool) int16 {
	p.tb.Helper()
	return p.settled(func() int16 { return p.call(3, p.endRequest(commit)).(*kmsg.EndTxnResponse).ErrorCode })
}

func (p *rawProducer) commit() {
	p.tb.Helper()
	expectCode(p.tb, "commit", p.end(true), nil)
}

func (p *rawProducer) abort() {
	p.tb.Helper()
	expectCode(p.tb, "abort", p.end(false), nil)
}

func (p *rawProducer) describe() (state kmsg.DescribeTransactionsResponseTransactionState) {
	p.tb.Helper()
	p.settled(func() int16 {
		state = p.call(0, &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{p.name}}).(*kmsg.DescribeTransactionsResponse).TransactionStates[0]
		return state.ErrorCode
	})
	return state
}

// expectRecords requires that a native reader sees exactly these values in a topic.
func (s *server) expectRecords(topic string, want ...string) {
	s.tb.Helper()
	var got []string
	for _, r := range s.stored(topic) {
		got = append(got, string(r.Value))
	}
	if !slices.Equal(got, want) {
		s.tb.Errorf("%s holds %q, want %q", topic, got, want)
	}
}

// stableOffset returns a group's offset in partition 0, as a consumer with read_committed asks for it.
func stableOffset(tb testing.TB, c *socket, group, topic string) string {
	tb.Helper()
	r := c.call(7, &kmsg.OffsetFetchRequest{
		Group: group, RequireStable: true, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: topic, Partitions: []int32{0}}},
	}).(*kmsg.OffsetFetchResponse)
	p := r.Topics[0].Partitions[0]
	if p.ErrorCode != 0 {
		return kerr.TypedErrorForCode(p.ErrorCode).Message
	}
	return fmt.Sprint(p.Offset)
}
