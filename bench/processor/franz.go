// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/local"
)

// franz is the [system] of franz-go's transactions. Its state is in memory only, so a crash would lose it. A
// changelog would add a record for each changed key to every transaction.
type franz struct {
	options
	seeds         []string
	local         *local.Cluster // nil if another program has started the cluster
	input, output string
	done          atomic.Int64 // records in committed transactions
}

func newFranz(o options, seeds []string, c *local.Cluster) *franz {
	topic := "bench-" + strings.ToLower(rand.Text()[:10])
	return &franz{options: o, seeds: seeds, local: c, input: topic + "-in", output: topic + "-out"}
}

func (s *franz) opts(more ...kgo.Opt) []kgo.Opt {
	// By default, a client that meets a partition without a leader waits 5 s to ask again. Margay's client neither
	// lingers nor compresses.
	return append(more, kgo.SeedBrokers(s.seeds...), kgo.MetadataMinAge(100*time.Millisecond),
		kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()))
}

func (s *franz) create(ctx context.Context) error {
	c, err := kgo.NewClient(s.opts()...)
	if err != nil {
		return err
	}
	defer c.Close()
	r := kmsg.NewPtrCreateTopicsRequest()
	for _, topic := range []string{s.input, s.output} {
		r.Topics = append(r.Topics, kmsg.CreateTopicsRequestTopic{Topic: topic, NumPartitions: int32(s.shards), ReplicationFactor: replicas})
	}
	response, err := r.RequestWith(ctx, c)
	if err != nil {
		return err
	}
	for _, t := range response.Topics {
		err = errors.Join(err, kerr.ErrorForCode(t.ErrorCode))
	}
	if err != nil || s.local == nil {
		return err
	}
	return s.local.Settle(ctx, s.input, s.output)
}

func (s *franz) feed(ctx context.Context, records iter.Seq2[string, []byte]) error {
	c, err := kgo.NewClient(s.opts(kgo.DefaultProduceTopic(s.input))...)
	if err != nil {
		return err
	}
	defer c.Close()
	var produced kgo.FirstErrPromise
	for key, value := range records {
		c.Produce(ctx, &kgo.Record{Key: []byte(key), Value: value}, produced.Promise())
	}
	return produced.Err()
}

func (s *franz) process(ctx context.Context, handling func()) error {
	session, err := kgo.NewGroupTransactSession(s.opts(kgo.TransactionalID(s.input), kgo.ConsumerGroup(s.input), kgo.ConsumeTopics(s.input),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.DefaultProduceTopic(s.output))...)
	if err != nil {
		return err
	}
	defer session.Close()
	// Like the join of the group, this comes before the first event.
	if _, _, err := session.Client().ProducerID(ctx); err != nil {
		return err
	}
	states := map[string]*account{}
	for {
		fetches := session.PollRecords(ctx, s.poll)
		if err := fetches.Err(); err != nil {
			return err
		}
		handling()
		if err := transact(ctx, session, states, fetches); err != nil {
			return err
		}
		s.done.Add(int64(fetches.NumRecords()))
	}
}

// transact processes the records of one poll.
func transact(ctx context.Context, session *kgo.GroupTransactSession, states map[string]*account, fetches kgo.Fetches) error {
	if err := session.Begin(); err != nil {
		return err
	}
	var produced kgo.FirstErrPromise
	for r := range fetches.RecordsAll() {
		var e event
		if err := json.Unmarshal(r.Value, &e); err != nil {
			return err
		}
		state := states[string(r.Key)]
		if state == nil {
			state = new(account)
			states[string(r.Key)] = state
		}
		value, _ := json.Marshal(state.apply(e)) // four integers
		session.Produce(ctx, &kgo.Record{Key: r.Key, Value: value}, produced.Promise())
	}
	if err := produced.Err(); err != nil {
		return err
	}
	committed, err := session.End(ctx, kgo.TryCommit)
	if err == nil && !committed {
		return errors.New("a transaction was aborted, and the state in memory cannot follow")
	}
	return err
}

func (s *franz) committed(context.Context) (int64, error) { return s.done.Load(), nil }

func (s *franz) read(ctx context.Context, n int, each func(key string, value []byte) error) error {
	c, err := kgo.NewClient(s.opts(kgo.ConsumeTopics(s.output), kgo.FetchIsolationLevel(kgo.ReadCommitted()))...)
	if err != nil {
		return err
	}
	defer c.Close()
	for n > 0 {
		fetches := c.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("read the last %d outputs: %w", n, err)
		}
		for r := range fetches.RecordsAll() {
			if err := each(string(r.Key), r.Value); err != nil {
				return err
			}
			n--
		}
	}
	return nil
}

// finish deletes the topics.
func (s *franz) finish(ctx context.Context) error {
	c, err := kgo.NewClient(s.opts()...)
	if err != nil {
		return err
	}
	defer c.Close()
	r := kmsg.NewPtrDeleteTopicsRequest()
	r.TopicNames = []string{s.input, s.output} // before version 6
	r.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: &s.input}, {Topic: &s.output}}
	response, err := r.RequestWith(ctx, c)
	if err != nil {
		return err
	}
	for _, t := range response.Topics {
		err = errors.Join(err, kerr.ErrorForCode(t.ErrorCode))
	}
	return err
}
