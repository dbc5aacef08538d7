// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"os"

	"github.com/twmb/franz-go/pkg/kgo"
)

// workOverKafka commits each order once it is billed. After an error, a new process resumes at the commit.
func workOverKafka(ctx context.Context, l ledger) error {
	c, err := kgo.NewClient(
		kgo.SeedBrokers(os.Getenv("KAFKA_BROKERS")), kgo.ConsumeTopics("orders"), kgo.ConsumerGroup("billing"),
		kgo.DisableAutoCommit(), kgo.ProducerLinger(0),
	)
	if err != nil {
		return err
	}
	defer c.Close()
	for ctx.Err() == nil {
		for _, order := range c.PollRecords(ctx, 1).Records() {
			err := l.bill(ctx, string(order.Value), func(ctx context.Context) error {
				result := make(chan error, 1)
				c.Produce(ctx, &kgo.Record{Topic: "audit", Value: order.Value}, func(_ *kgo.Record, err error) { result <- err })
				select {
				case err := <-result:
					return err
				case <-ctx.Done(): // the client does not abandon a record that is in flight
					return ctx.Err()
				}
			})
			if err == nil {
				err = c.CommitRecords(ctx, order)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}
