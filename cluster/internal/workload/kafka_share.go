// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/internal/history"
	"margay.dev/cluster/internal/history/queue"
)

// sharedGroup has a short ack wait, because franz-go abandons the locks of a partition that seems to have moved.
var sharedGroup = queueGroup{name: "shared", ackWait: 15 * time.Second}

// SharedQueue is a [Queue] with one group, in which two of Kafka's share consumers join the native ones.
type SharedQueue struct {
	*Queue
	accepted atomic.Int64 // confirmed accepts of the share consumers
}

// StartSharedQueue starts the clients, and waits for a share consumer's first accept. Faults need no
// announcement. skew is [QueueFaults.Skew], and the brokers must need no login.
func StartSharedQueue(ctx context.Context, cfg Config, skew time.Duration, brokers []string, opts ...kgo.Opt) (*SharedQueue, error) {
	native, err := startQueue(ctx, cfg, QueueFaults{Unannounced: true, Skew: skew}, []queueGroup{sharedGroup})
	if err != nil {
		return nil, err
	}
	q := &SharedQueue{Queue: native}
	for i := 0; i < 2 && err == nil; i++ {
		err = q.startMember(fmt.Sprint("share consumer ", i), slices.Concat(kafkaOptions(q.ctx, brokers), opts))
	}
	if err == nil {
		err = q.Progress(ctx, 1)
	}
	if err != nil {
		q.Close()
		return nil, fmt.Errorf("start the share consumers of %s: %w", cfg.Log, err)
	}
	return q, nil
}

// Progress also waits until a share consumer has accepted another message.
func (q *SharedQueue) Progress(ctx context.Context, n int64) error {
	before := q.accepted.Load()
	if err := q.Queue.Progress(ctx, n); err != nil {
		return err
	}
	return q.await(ctx, "a share consumer's accept", func() bool { return q.accepted.Load() > before })
}

// shareMember is one share consumer. It has one fetch at a time, so that each record's request is known.
type shareMember struct {
	*SharedQueue
	name      string
	client    *kgo.Client
	requested atomic.Int64 // the [queue.Moment] of the latest fetch

	mu      sync.Mutex
	results map[int32]error // results of the current poll's acknowledgements, by partition
}

// requestedKey is the key of a record's [queue.Moment] in its context.
type requestedKey struct{}

// OnBrokerWrite implements [kgo.HookBrokerWrite].
func (m *shareMember) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if key == kmsg.ShareFetch.Int16() {
		m.requested.Store(int64(m.history.Now()))
	}
}

// OnFetchRecordBuffered implements [kgo.HookFetchRecordBuffered].
func (m *shareMember) OnFetchRecordBuffered(r *kgo.Record) {
	r.Context = context.WithValue(r.Context, requestedKey{}, queue.Moment(m.requested.Load()))
}

func (m *shareMember) noteResults(_ *kgo.Client, results kgo.ShareAckResults) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, r := range results {
		m.results[r.Partition] = errors.Join(m.results[r.Partition], r.Err)
	}
}

func (m *shareMember) takeResults() map[int32]error {
	m.mu.Lock()
	defer m.mu.Unlock()
	taken := m.results
	m.results = map[int32]error{}
	return taken
}

func (q *SharedQueue) startMember(name string, opts []kgo.Opt) (err error) {
	m := &shareMember{SharedQueue: q, name: name, results: map[int32]error{}}
	m.client, err = kgo.NewClient(append(opts, kgo.ConsumeTopics(q.Log), kgo.ShareGroup(sharedGroup.name), kgo.ShareMaxRecords(maxInFlight),
		kgo.MaxConcurrentFetches(1), kgo.FetchMaxWait(kafkaBackoff), kgo.WithHooks(m), kgo.ShareAckCallback(m.noteResults))...)
	if err != nil {
		return err
	}
	q.history.Gone(sharedGroup.name, name, false)
	rng := q.newRand()
	q.readers.Go(func() {
		defer m.client.Close()
		for q.ctx.Err() == nil {
			m.poll(rng)
		}
	})
	return nil
}

// shareSettlement is an acknowledgement that awaits its result.
type shareSettlement struct {
	id        queue.SettleID
	op        queue.Op
	partition int32
	began     time.Time
}

// poll releases one record in ten and accepts the rest. It ignores the errors of fetches, because a lasting one
// shows as a lack of progress.
func (m *shareMember) poll(rng *rand.Rand) {
	var sent []shareSettlement
	for r := range m.client.PollFetches(m.ctx).RecordsAll() {
		s, status := shareSettlement{op: queue.Ack, partition: r.Partition, began: m.starting()}, kgo.AckAccept
		if rng.IntN(10) == 0 {
			s.op, status = queue.Nack, kgo.AckRelease
		}
		claim := m.history.HandOut(queue.Claim{
			Group: sharedGroup.name, Consumer: m.name, Shard: uint32(r.Partition), Offset: uint64(r.Offset),
			Attempt: uint32(r.DeliveryCount()), Body: string(r.Value), Key: string(r.Key), NotAfter: s.began.UnixMicro(),
			Requested: r.Context.Value(requestedKey{}).(queue.Moment),
		})
		s.id = m.history.Settle(queue.Settlement{Claim: claim, Op: s.op, NotBefore: s.began.UnixMicro()})
		sent = append(sent, s)
		r.Ack(status)
	}
	flushed := m.flush()
	results := m.takeResults()
	for _, s := range sent {
		err, reported := results[s.partition]
		if !flushed || !reported {
			err = errors.New("the acknowledgement has no result")
		}
		// Any error leaves the outcome unknown: it may concern another offset, or follow the commit.
		outcome := m.ended(s.began, err)
		m.history.Settled(s.id, queue.SettleAnswer{Outcome: outcome, NotAfter: time.Now().UnixMicro()})
		if outcome == history.Acked && s.op == queue.Ack {
			m.accepted.Add(1)
		}
	}
}

// flush reports whether every acknowledgement has its result. It repeats the request, because franz-go would
// otherwise resend a failed one only with a fetch, and the next fetch may wait for a poll.
func (m *shareMember) flush() bool {
	for m.ctx.Err() == nil {
		ctx, cancel := context.WithTimeout(m.ctx, time.Second)
		err := m.client.FlushAcks(ctx)
		cancel()
		if err == nil {
			return true
		}
	}
	return false
}
