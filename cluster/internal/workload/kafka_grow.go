// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// metadataAge returns how often clients refresh their metadata without a cause. That is how they learn
// of added partitions.
func (k *Kafka) metadataAge() time.Duration {
	if k.kind == PlainTopic {
		return 2 * time.Second
	}
	return 5 * time.Minute // franz-go's default
}

// Partitions returns the topic's number of partitions, without any that are still being added.
func (k *Kafka) Partitions() int32 { return kafkaPartitions + k.added.Load() }

// Grow starts to add n partitions to a [PlainTopic], and repeats the request until it succeeds. Faults
// can thus hit every step of the change. Call [Kafka.AwaitGrowth] before the next Grow.
func (k *Kafka) Grow(n int32) {
	request := kmsg.NewPtrCreatePartitionsRequest()
	request.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: k.Log, Count: k.Partitions() + n}}
	k.growing.Store(true)
	k.readers.Go(func() {
		err := k.retry(k.ctx, func(c *kgo.Client) error {
			response, err := request.RequestWith(k.ctx, c)
			if err != nil {
				return err
			}
			return unless(kerr.InvalidPartitions, response.Topics[0].ErrorCode)
		})
		if err == nil {
			k.added.Add(n)
			k.growing.Store(false)
		}
	})
}

// AwaitGrowth waits until the partitions are added and every producer has written to each of them. It
// then returns the violations so far.
func (k *Kafka) AwaitGrowth(ctx context.Context) error {
	if err := k.await(ctx, "the new partitions", func() bool { return !k.growing.Load() }); err != nil {
		return err
	}
	for {
		stored, err := k.read(ctx)
		if err != nil {
			return fmt.Errorf("wait for the producers to use the new partitions of %s: %w", k.Log, err)
		}
		if k.hasAllProducers(stored) {
			return k.Verify(ctx)
		}
		for _, p := range k.producers {
			p.burst.Store(100) // only one record in 20 has a new key
		}
		if err := k.clients.Progress(ctx, 100); err != nil {
			return err
		}
	}
}
