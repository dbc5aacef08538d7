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

	"margay.dev/cluster/internal/txnhistory"
)

// Transactions is an exactly-once application on franz-go. A producer fills an input topic. Two groups
// each copy every input to two output topics, and commit their offsets in the same transaction.
type Transactions struct {
	*clients
	input     *Kafka
	outputs   []*Kafka
	pipelines []*pipeline
	history   txnhistory.History
}

// pipeline is a group whose members process every input once.
type pipeline struct {
	group    string
	members  int
	assigned bool // selects group.protocol=consumer
	commits  atomic.Int64
}

// inputOf names the work of one pipeline on one record.
func (p *pipeline) inputOf(r *kgo.Record) string {
	return fmt.Sprintf("%s:%d@%d", p.group, r.Partition, r.Offset)
}

// StartTransactions creates three topics whose names begin with cfg.Log, and starts their clients. The
// brokers must need no login. It does not use cfg.Connect.
func StartTransactions(ctx context.Context, cfg Config, brokers []string) (*Transactions, error) {
	t := &Transactions{clients: newClients(cfg)}
	topic := func(suffix string) *Kafka { // only to create and read the topic; it starts no clients
		return &Kafka{clients: &clients{Log: cfg.Log + suffix, ctx: t.ctx}, brokers: brokers}
	}
	t.input, t.outputs = topic("-in"), []*Kafka{topic("-out-a"), topic("-out-b")}
	t.pipelines = []*pipeline{{group: cfg.Log + "-classic", members: 2}, {group: cfg.Log + "-consumer", members: 1, assigned: true}}
	if err := t.start(ctx); err != nil {
		t.Close()
		return nil, fmt.Errorf("start the Kafka clients of %s: %w", cfg.Log, err)
	}
	return t, nil
}

// Topics returns the names of the input topic and then of the output topics.
func (t *Transactions) Topics() []string {
	names := []string{t.input.Log}
	for _, out := range t.outputs {
		names = append(names, out.Log)
	}
	return names
}

func (t *Transactions) start(ctx context.Context) error {
	for _, topic := range append([]*Kafka{t.input}, t.outputs...) {
		if err := topic.createTopic(ctx); err != nil {
			return err
		}
	}
	for _, p := range t.pipelines {
		for i := range p.members {
			m := &processor{Transactions: t, pipeline: p, id: fmt.Sprint(p.group, "-", i), rng: t.newRand()}
			t.readers.Go(m.run) // they outlive the input's producer, so that they can reach the end
		}
	}
	return errors.Join(t.startInput(), t.startConsumer())
}

// startInput starts the producer of the inputs. They are not operations, because they would pass for
// progress while every transaction is stuck.
func (t *Transactions) startInput() error {
	client, err := t.input.connect(kgo.DefaultProduceTopic(t.input.Log), kgo.ProducerLinger(0), kgo.UnknownTopicRetries(-1),
		kgo.ProduceRequestTimeout(5*time.Second), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	if err != nil {
		return err
	}
	acknowledged := func(r *kgo.Record, err error) {
		if err != nil {
			return
		}
		for _, p := range t.pipelines {
			t.history.Require(p.inputOf(r))
		}
	}
	t.writers.Go(func() {
		defer client.Close()
		for proceed(t.clients, time.After(t.Pause)) {
			client.Produce(t.ctx, kgo.StringRecord("input"), acknowledged)
		}
		_ = client.Flush(t.ctx) // an input that is left need not be processed
	})
	return nil
}

// startConsumer follows the outputs, to catch a record that is visible only for a while.
func (t *Transactions) startConsumer() error {
	client, err := t.input.connect(kgo.ConsumeTopics(t.Topics()[1:]...), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		return err
	}
	t.readers.Go(func() {
		defer client.Close()
		for t.ctx.Err() == nil {
			time.Sleep(t.Pause)
			fetches := client.PollFetches(t.ctx)
			for r := range fetches.RecordsAll() {
				t.history.Deliver(strings.TrimRight(string(r.Value), padding))
			}
			for _, failure := range fetches.Errors() {
				if loss, ok := errors.AsType[*kgo.ErrDataLoss](failure.Err); ok {
					t.violate("consumer of %s: %w", failure.Topic, loss)
				}
			}
		}
	})
	return nil
}

// Progress also waits until every group has committed another transaction.
func (t *Transactions) Progress(ctx context.Context, n int64) error {
	before := make([]int64, len(t.pipelines))
	for i, p := range t.pipelines {
		before[i] = p.commits.Load()
	}
	for i, p := range t.pipelines {
		if err := t.await(ctx, "a transaction of group "+p.group, func() bool { return p.commits.Load() > before[i] }); err != nil {
			return err
		}
	}
	return t.clients.Progress(ctx, n)
}

// Check implements [Workload].
func (t *Transactions) Check(ctx context.Context) []error {
	var stored []string
	var complete bool // otherwise every output would count as lost
	audit := func(ctx context.Context) (err error) {
		if stored, err = t.finalOutputs(ctx); err != nil {
			return err
		}
		complete = true
		for _, value := range stored {
			if err := t.await(ctx, "the consumer to receive "+value, func() bool { return t.history.WasDelivered(value) }); err != nil {
				return err
			}
		}
		return nil
	}
	return finish(ctx, t.clients, audit, func() []txnhistory.Violation {
		if !complete {
			return nil
		}
		return t.history.Check(stored)
	})
}

// finalOutputs reads the outputs as soon as the groups' offsets are at the end of the input. Offsets
// never become visible before their records, so no output may be missing then.
func (t *Transactions) finalOutputs(ctx context.Context) (stored []string, err error) {
	for _, p := range t.pipelines {
		if err := t.input.retry(ctx, func(c *kgo.Client) error { return t.atEnd(ctx, c, p.group) }); err != nil {
			return nil, err
		}
	}
	for _, out := range t.outputs {
		records, err := out.read(ctx)
		if err != nil {
			return nil, err
		}
		for _, r := range records {
			stored = append(stored, r.Value)
		}
	}
	return stored, nil
}

// atEnd returns an error unless a group has committed the whole input.
func (t *Transactions) atEnd(ctx context.Context, c *kgo.Client, group string) error {
	ends, err := t.input.ends(ctx, c)
	if err != nil {
		return err
	}
	request := kmsg.NewPtrOffsetFetchRequest()
	request.Group = group
	response, err := request.RequestWith(ctx, c)
	if err != nil {
		return err
	}
	committed := make([]int64, len(ends))
	for _, topic := range response.Topics {
		for _, p := range topic.Partitions {
			committed[p.Partition] = max(p.Offset, 0)
		}
	}
	if !slices.Equal(committed, ends) {
		err = fmt.Errorf("group %s has committed offsets %d of %d", group, committed, ends)
	}
	return errors.Join(kerr.ErrorForCode(response.ErrorCode), err)
}
