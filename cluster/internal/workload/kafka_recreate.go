// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/internal/topichistory"
)

// Recreate checks the history so far, then deletes the topic and creates it again while the clients
// run. It returns once every producer has written to every new partition.
//
// If overtake is set, the consumers do not poll until each new partition is longer than the old one
// was. Their offsets are then in range, although they belong to the old topic.
func (k *Kafka) Recreate(ctx context.Context, overtake bool) error {
	if err := k.Verify(ctx); err != nil {
		return err
	}
	if overtake {
		k.paused.Store(true)
		defer k.paused.Store(false)
		// A client fetches until it has records to return. A fetch during the deletion would fail, and
		// the next one would find the new topic still short.
		if err := k.clients.Progress(ctx, 20); err != nil {
			return err
		}
	}
	old, err := k.read(ctx)
	if err != nil {
		return fmt.Errorf("read %s: %w", k.Log, err)
	}
	k.history.Recreate()
	if err := k.deleteTopic(ctx); err != nil {
		return fmt.Errorf("delete %s: %w", k.Log, err)
	}
	if err := k.createTopic(ctx); err != nil {
		return fmt.Errorf("create %s again: %w", k.Log, err)
	}
	for {
		stored, err := k.read(ctx)
		if err != nil {
			return fmt.Errorf("wait for the producers to fill the new %s: %w", k.Log, err)
		}
		short := overtake && !longer(stored, old)
		if !short && k.hasAllProducers(stored) {
			return nil
		}
		if short {
			k.producers[0].burst.Store(int64(len(old)/4 + 1))
		}
		if err := k.clients.Progress(ctx, 1); err != nil {
			return err
		}
	}
}

// Verify returns the violations so far. The clients keep running.
func (k *Kafka) Verify(ctx context.Context) error {
	found, err := k.audit(ctx)
	return errors.Join(append(Errors(found), err)...)
}

func (k *Kafka) deleteTopic(ctx context.Context) error {
	request := kmsg.NewPtrDeleteTopicsRequest()
	request.TopicNames = []string{k.Log}
	request.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: &k.Log}}
	return k.retry(ctx, func(c *kgo.Client) error {
		response, err := request.RequestWith(ctx, c)
		if err != nil {
			return err
		}
		return unless(kerr.UnknownTopicOrPartition, response.Topics[0].ErrorCode)
	})
}

// longer reports whether each partition has clearly more records in a than in b. The margin covers
// the records that were written between reading b and deleting its topic.
func longer(a, b []topichistory.Record) bool {
	const margin = 10
	var lead [kafkaPartitions]int
	for _, r := range a {
		lead[r.Partition]++
	}
	for _, r := range b {
		lead[r.Partition]--
	}
	return slices.Min(lead[:]) > margin
}

// hasAllProducers reports whether each partition holds a record of each producer. From then on, the
// history requires that their acknowledged records are in the new topic.
func (k *Kafka) hasAllProducers(stored []topichistory.Record) bool {
	type source struct {
		producer  string
		partition int32
	}
	seen := map[source]bool{}
	for _, r := range stored {
		producer, _, _ := strings.Cut(r.Value, "/")
		seen[source{producer, r.Partition}] = true
	}
	return len(seen) == len(k.producers)*int(k.Partitions())
}
