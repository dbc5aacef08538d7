// SPDX-License-Identifier: Apache-2.0

package listeners

import (
	"context"

	"margay.dev/wire/control"
)

func (b kafkaBroker) NextConnection() uint64 { return b.node.Broker.NextConnection() }

func (b kafkaBroker) RelayToken(node string) string { return b.node.Broker.RelayToken(node) }

func (b kafkaBroker) HandleListenerCalls(handle func(context.Context, []byte) ([]byte, error)) {
	b.node.Broker.HandleListenerCalls(handle)
}

func (b kafkaBroker) KafkaProducers(ctx context.Context, shard control.ShardRef) ([]control.KafkaProducer, error) {
	return b.node.Broker.KafkaProducers(ctx, shard)
}

func (b kafkaBroker) UnfinishedTransactions(ctx context.Context) []control.KafkaProducer {
	return b.node.Broker.UnfinishedTransactions(ctx)
}

func (b kafkaBroker) EnableTransactions(ctx context.Context) error {
	return b.plane.Kafka.EnableKafkaTransactions(ctx)
}

func (b kafkaBroker) StagingTransactions(ctx context.Context, shard control.ShardRef) ([]control.KafkaProducer, error) {
	return b.node.Broker.StagingTransactions(ctx, shard)
}

func (b kafkaBroker) OverrunTransactions(ctx context.Context) []control.KafkaProducer {
	return b.node.Broker.OverrunTransactions(ctx)
}

func (b kafkaBroker) AwaitEnd(ctx context.Context, shard control.ShardRef) (uint64, error) {
	return b.node.Broker.AwaitEnd(ctx, shard)
}

func (b kafkaBroker) LeastEnd(shard control.ShardRef) uint64 { return b.node.Broker.LeastEnd(shard) }
