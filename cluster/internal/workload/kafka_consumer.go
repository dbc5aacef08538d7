// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"margay.dev/cluster/internal/topichistory"
)

// memberLife is how long a client consumes before a new one replaces it. New clients thus connect,
// join and read the group's commits during faults and outages.
const memberLife = 8 * time.Second

// kafkaConsumer reads the topic with one client after another.
type kafkaConsumer struct {
	name    string
	grouped bool
	// assigned selects group.protocol=consumer, in which the brokers assign the partitions.
	assigned bool
	versions *kversion.Versions // nil for the newest
	polls    atomic.Int64       // polls that returned records, which a group has also committed
	received sync.Map           // topichistory.Record to nothing
}

func (c *kafkaConsumer) hasReceived(r topichistory.Record) bool {
	_, ok := c.received.Load(r)
	return ok
}

func (k *Kafka) startConsumers() {
	k.consumers = []*kafkaConsumer{{name: "group", grouped: true}, {name: "consumer-protocol", grouped: true, assigned: true}}
	if k.kind == RecreatedTopic {
		k.consumers = append(k.consumers,
			&kafkaConsumer{name: "no-group"},
			&kafkaConsumer{name: "group-without-topic-ids", grouped: true, versions: kversion.V2_7_0()})
	}
	for _, c := range k.consumers {
		k.readers.Go(func() {
			for k.ctx.Err() == nil {
				if err := k.consume(c); err != nil {
					k.violate("consumer %s of %s: %w", c.name, k.Log, err)
					return
				}
			}
		})
	}
}

func (k *Kafka) consumerOptions(c *kafkaConsumer) []kgo.Opt {
	opts := []kgo.Opt{kgo.ConsumeTopics(k.Log), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart())}
	if c.versions != nil {
		opts = append(opts, kgo.MaxVersions(c.versions))
	}
	if c.grouped {
		opts = append(opts,
			kgo.ConsumerGroup(k.Log+"-"+c.name), kgo.DisableAutoCommit(), kgo.Balancers(kgo.RangeBalancer()),
			kgo.SessionTimeout(6*time.Second), kgo.RebalanceTimeout(6*time.Second), kgo.HeartbeatInterval(time.Second))
	}
	if c.assigned { // the brokers then choose the session timeout and the heartbeat interval
		opts = append(opts, kgo.ServerSideBalancer(), kgo.Balancers(kgo.StickyBalancer()))
		// Without commits, franz-go leaves a dead coordinator only once that is missing from the metadata.
		opts = append(opts, kgo.MetadataMaxAge(2*time.Second))
	}
	return opts
}

// consume runs one client until it is to be replaced. The error is a violation.
//
// On a topic that is created again, a client stays until it reports an error. Its successor starts
// at the group's commit, or else at the first record, so no consumer may pass a record.
func (k *Kafka) consume(c *kafkaConsumer) error {
	client, err := k.connect(k.consumerOptions(c)...)
	if err != nil {
		return err
	}
	defer client.Close()
	var retire time.Time // zero until the client has received a record
	for k.ctx.Err() == nil {
		time.Sleep(k.Pause)
		if k.paused.Load() {
			continue
		}
		fetches := client.PollFetches(k.ctx)
		// The records count even if an error comes with them.
		if records := fetches.Records(); len(records) > 0 {
			k.process(c, client, records)
			if retire.IsZero() {
				retire = time.Now().Add(memberLife)
			}
		}
		if k.kind == RecreatedTopic {
			if fetches.Err() != nil {
				return nil // the successor continues
			}
			continue
		}
		for _, failure := range fetches.Errors() {
			if loss, ok := errors.AsType[*kgo.ErrDataLoss](failure.Err); ok {
				return loss
			}
		}
		if !retire.IsZero() && time.Now().After(retire) {
			return nil
		}
	}
	return nil
}

// process records a poll's records, and commits them if the consumer has a group.
func (k *Kafka) process(c *kafkaConsumer, client *kgo.Client, records []*kgo.Record) {
	for _, r := range records {
		k.history.Delivered(c.name, historyRecord(r))
		c.received.Store(historyRecord(r), nil)
	}
	if !c.grouped {
		c.polls.Add(1)
		return
	}
	ctx, cancel := context.WithTimeout(k.ctx, memberLife)
	defer cancel()
	began := k.starting()
	err := client.CommitRecords(ctx, records...)
	k.ended(began, err)
	if err != nil {
		return // the next commit covers these records, or they are redelivered
	}
	c.polls.Add(1)
	if k.kind == RecreatedTopic {
		return // a commit may count for the old topic, and then its records are redelivered
	}
	for _, r := range records {
		k.history.Committed(c.name, historyRecord(r))
	}
}
