// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/internal/history"
	"margay.dev/cluster/internal/topichistory"
	"margay.dev/wire/wait"
)

// The kinds of topic in a [Kafka] workload.
const (
	// PlainTopic has an idempotent producer, one that is not idempotent, and a group of each protocol.
	PlainTopic = "kafka"
	// CompactedTopic has an idempotent producer and a group of each protocol.
	CompactedTopic = "kafka-compacted"
	// RecreatedTopic has both producers, and consumers with and without topic ids. It is the only
	// kind for [Kafka.Recreate].
	RecreatedTopic = "kafka-recreated"
)

const (
	kafkaPartitions = 2
	kafkaBackoff    = 200 * time.Millisecond
)

// Kafka is a set of franz-go producers and consumers of one topic. Its methods are for one
// goroutine.
type Kafka struct {
	*clients
	kind      string
	brokers   []string
	history   topichistory.History
	producers []*kafkaProducer
	consumers []*kafkaConsumer
	paused    atomic.Bool  // consumers do not poll
	added     atomic.Int32 // partitions that [Kafka.Grow] has added
	growing   atomic.Bool
}

// StartKafka creates the topic cfg.Log with three replicas and small segments, and starts its
// clients. The brokers must need no login. It does not use cfg.Connect.
func StartKafka(ctx context.Context, cfg Config, kind string, brokers []string) (*Kafka, error) {
	k := &Kafka{clients: newClients(cfg), kind: kind, brokers: brokers}
	k.history.Topic, k.history.Compacted = cfg.Log, kind == CompactedTopic
	err := k.createTopic(ctx)
	if err == nil {
		err = k.startProducer("idempotent", true)
	}
	if err == nil && kind != CompactedTopic {
		err = k.startProducer("plain", false)
	}
	if err != nil {
		k.Close()
		return nil, fmt.Errorf("start the Kafka clients of %s: %w", cfg.Log, err)
	}
	k.startConsumers()
	return k, nil
}

func (k *Kafka) connect(opts ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append(k.options(), opts...)...)
}

func (k *Kafka) options() []kgo.Opt {
	return append(kafkaOptions(k.ctx, k.brokers), kgo.MetadataMaxAge(k.metadataAge()))
}

// kafkaOptions configure a client that notices a fault within seconds, and never stops retrying.
func kafkaOptions(ctx context.Context, brokers []string) []kgo.Opt {
	return []kgo.Opt{
		kgo.WithContext(ctx), kgo.SeedBrokers(brokers...), kgo.MetadataMinAge(kafkaBackoff),
		kgo.RetryBackoffFn(func(int) time.Duration { return kafkaBackoff }), kgo.RetryTimeout(10 * time.Second),
		kgo.RequestTimeoutOverhead(2 * time.Second), kgo.DialTimeout(2 * time.Second), kgo.FetchMaxWait(time.Second),
		kgo.AlwaysRetryEOF(), // or a broker that dies during the first request counts as a missing login
	}
}

// retry calls do with a new client until it succeeds or ctx ends.
func (k *Kafka) retry(ctx context.Context, do func(*kgo.Client) error) error {
	for {
		c, err := k.connect()
		if err != nil {
			return err
		}
		err = do(c)
		c.Close()
		if err == nil {
			return nil
		}
		if !wait.Sleep(ctx, kafkaBackoff) {
			return err
		}
	}
}

// unless returns the error of a Kafka code. An earlier attempt may have caused the harmless one.
func unless(harmless *kerr.Error, code int16) error {
	if code == harmless.Code {
		return nil
	}
	return kerr.ErrorForCode(code)
}

func (k *Kafka) createTopic(ctx context.Context) error {
	policy := "delete"
	if k.kind == CompactedTopic {
		policy = "compact"
	}
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = []kmsg.CreateTopicsRequestTopic{{
		Topic: k.Log, NumPartitions: kafkaPartitions, ReplicationFactor: 3,
		Configs: []kmsg.CreateTopicsRequestTopicConfig{
			{Name: "cleanup.policy", Value: &policy},
			{Name: "segment.bytes", Value: new("8192")},
		},
	}}
	return k.retry(ctx, func(c *kgo.Client) error {
		response, err := request.RequestWith(ctx, c)
		if err != nil {
			return err
		}
		return unless(kerr.TopicAlreadyExists, response.Topics[0].ErrorCode)
	})
}

// Progress also waits until every consumer has received more records, and every group has committed.
func (k *Kafka) Progress(ctx context.Context, n int64) error {
	before := make([]int64, len(k.consumers))
	for i, c := range k.consumers {
		before[i] = c.polls.Load()
	}
	err := k.clients.Progress(ctx, n)
	for i, c := range k.consumers {
		if err == nil {
			err = k.await(ctx, "consumer "+c.name+" to advance", func() bool { return c.polls.Load() > before[i] })
		}
	}
	return err
}

// Check implements [Workload].
func (k *Kafka) Check(ctx context.Context) []error {
	var found []history.Violation
	audit := func(ctx context.Context) (err error) {
		found, err = k.audit(ctx)
		return err
	}
	return finish(ctx, k.clients, audit, func() []history.Violation { return found })
}

// audit waits until the consumers have reached the topic's present end, and checks the history up
// to then. The clients may be running.
func (k *Kafka) audit(ctx context.Context) ([]history.Violation, error) {
	stored, err := k.read(ctx)
	if err != nil {
		return nil, err
	}
	last := map[int32]topichistory.Record{}
	for _, r := range stored {
		last[r.Partition] = r
	}
	for _, c := range k.consumers {
		for _, r := range last {
			what := fmt.Sprintf("consumer %s to receive offset %d of partition %d", c.name, r.Offset, r.Partition)
			if err := k.await(ctx, what, func() bool { return c.hasReceived(r) }); err != nil {
				return nil, err
			}
		}
	}
	events := k.history.Len()
	if stored, err = k.read(ctx); err != nil {
		return nil, err
	}
	return k.history.Check(events, stored), nil
}

// read returns the topic's records, at least up to its present end.
func (k *Kafka) read(ctx context.Context) (stored []topichistory.Record, err error) {
	err = k.retry(ctx, func(c *kgo.Client) error {
		stored = nil
		ends, err := k.ends(ctx, c)
		if err != nil {
			return err
		}
		c.AddConsumeTopics(k.Log)
		for slices.Max(ends) > 0 {
			fetches := c.PollFetches(ctx)
			if err := fetches.Err(); err != nil {
				return err
			}
			for r := range fetches.RecordsAll() {
				stored = append(stored, historyRecord(r))
				if int(r.Partition) < len(ends) && r.Offset+1 >= ends[r.Partition] {
					ends[r.Partition] = 0
				}
			}
		}
		return nil
	})
	return stored, err
}

// ends returns the next offset of each partition.
func (k *Kafka) ends(ctx context.Context, c *kgo.Client) ([]int64, error) {
	const latest = -1
	request := kmsg.NewPtrListOffsetsRequest()
	request.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: k.Log}}
	partitions := k.Partitions()
	for partition := range partitions {
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition, p.Timestamp = partition, latest
		request.Topics[0].Partitions = append(request.Topics[0].Partitions, p)
	}
	response, err := request.RequestWith(ctx, c)
	if err != nil {
		return nil, err
	}
	ends := make([]int64, partitions)
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			ends[p.Partition] = p.Offset
			err = errors.Join(err, kerr.ErrorForCode(p.ErrorCode))
		}
	}
	return ends, err
}

func historyRecord(r *kgo.Record) topichistory.Record {
	return topichistory.Record{
		Partition: r.Partition, Offset: r.Offset,
		Key: string(r.Key), Value: strings.TrimRight(string(r.Value), padding),
	}
}
