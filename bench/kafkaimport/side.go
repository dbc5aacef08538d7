// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/bench/internal/program"
)

// side is the source or Margay.
type side struct {
	seeds []string
	admin *kgo.Client
}

// topic is a topic of a run.
type topic struct {
	name       string
	partitions int
}

func newTopic(partitions int) topic {
	return topic{"bench-" + strings.ToLower(rand.Text()[:10]), partitions}
}

func (s *side) client(options ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append(options, kgo.SeedBrokers(s.seeds...), kgo.MetadataMinAge(100*time.Millisecond),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
}

func (s *side) connect() (err error) {
	s.admin, err = s.client()
	return err
}

// create returns once every partition responds.
func (s *side) create(ctx context.Context, t topic) error {
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: t.name, NumPartitions: int32(t.partitions), ReplicationFactor: -1}}
	response, err := request.RequestWith(ctx, s.admin)
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(response.Topics[0].ErrorCode); err != nil {
		return err
	}
	return s.await(ctx, t, 0, func() {})
}

// remove deletes a topic, to free the space for the next row.
func (s *side) remove(ctx context.Context, t topic) error {
	request := kmsg.NewPtrDeleteTopicsRequest()
	request.TopicNames, request.Topics = []string{t.name}, []kmsg.DeleteTopicsRequestTopic{{Topic: &t.name}}
	_, err := request.RequestWith(ctx, s.admin)
	return err
}

// offsets returns the sum of a topic's ends, or -1 if a partition does not respond.
func (s *side) offsets(ctx context.Context, t topic) (sum int64) {
	asked := kmsg.ListOffsetsRequestTopic{Topic: t.name}
	for i := range int32(t.partitions) {
		asked.Partitions = append(asked.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: i, CurrentLeaderEpoch: -1, Timestamp: -1})
	}
	request := kmsg.NewPtrListOffsetsRequest()
	request.Topics = append(request.Topics, asked)
	response, err := request.RequestWith(ctx, s.admin)
	if err != nil {
		return -1
	}
	for _, topic := range response.Topics {
		for _, p := range topic.Partitions {
			if p.ErrorCode != 0 {
				return -1
			}
			sum += p.Offset
		}
	}
	return sum
}

// await calls meanwhile until a topic has the given offsets.
func (s *side) await(ctx context.Context, t topic, offsets int64, meanwhile func()) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	for s.offsets(ctx, t) < offsets {
		meanwhile()
		if err := program.Sleep(ctx, 20*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}

// load is what a producer writes.
type load struct {
	records, size  int
	perSecond      float64 // zero for no limit
	perTransaction int     // zero for no transactions
	options        []kgo.Opt
}

// produce spreads records of random bytes over the partitions, and returns how long that took.
func (s *side) produce(ctx context.Context, t topic, l load) (time.Duration, error) {
	if l.perTransaction > 0 {
		l.options = append(l.options, kgo.TransactionalID(t.name), kgo.ProducerLinger(time.Second))
	}
	c, err := s.client(l.options...)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	noise := make([]byte, 4<<20)
	rand.Read(noise)
	var failure atomic.Pointer[error]
	done := func(_ *kgo.Record, err error) {
		if err != nil {
			failure.Store(new(err))
		}
	}
	began := time.Now()
	for i := 0; i < l.records && err == nil; i++ {
		if l.perSecond > 0 && i%100 == 0 {
			err = program.Sleep(ctx, time.Duration(float64(i)/l.perSecond*float64(time.Second))-time.Since(began))
		}
		if l.perTransaction > 0 && i%l.perTransaction == 0 {
			err = cmp.Or(err, c.BeginTransaction())
		}
		at := i * l.size % (len(noise) - l.size)
		c.Produce(ctx, &kgo.Record{Topic: t.name, Partition: int32(i % t.partitions), Value: noise[at : at+l.size]}, done)
		if l.perTransaction > 0 && ((i+1)%l.perTransaction == 0 || i+1 == l.records) {
			err = cmp.Or(err, c.Flush(ctx), c.EndTransaction(ctx, kgo.TryCommit))
		}
	}
	err = cmp.Or(err, c.Flush(ctx))
	if failed := failure.Load(); failed != nil {
		err = errors.Join(err, *failed)
	}
	return time.Since(began), err
}

// replay reads a topic's records with a new client, and returns how long that took.
func (s *side) replay(ctx context.Context, t topic, records int) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	began := time.Now()
	c, err := s.client(kgo.ConsumeTopics(t.name), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if err != nil {
		return 0, err
	}
	defer c.Close()
	for records > 0 && err == nil {
		fetches := c.PollFetches(ctx)
		records, err = records-fetches.NumRecords(), fetches.Err()
	}
	return time.Since(began), err
}
