// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"

	"margay.dev/kafka"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

var (
	_ kafka.TransactionBroker = kafkaBroker{}
	_ kafka.StagingBroker     = kafkaBroker{}
)

func (b kafkaBroker) NextConnection() uint64 { return b.node.broker.NextConnection() }

func (b kafkaBroker) RelayToken(node string) string { return b.node.broker.RelayToken(node) }

func (b kafkaBroker) HandleListenerCalls(handle func(context.Context, []byte) ([]byte, error)) {
	b.node.broker.HandleListenerCalls(handle)
}

func (b kafkaBroker) KafkaProducers(ctx context.Context, shard control.ShardRef) ([]control.KafkaProducer, error) {
	return b.node.broker.KafkaProducers(ctx, shard)
}

func (b kafkaBroker) UnfinishedTransactions(ctx context.Context) []control.KafkaProducer {
	return b.node.broker.UnfinishedTransactions(ctx)
}

func (b kafkaBroker) EnableTransactions(ctx context.Context) error {
	if m, ok := b.node.member(); ok {
		return m.agent.EnableKafkaTransactions(ctx)
	}
	return b.node.role.(*standalone).control.EnableKafkaTransactions(ctx)
}

func (b kafkaBroker) StagingTransactions(ctx context.Context, shard control.ShardRef) ([]control.KafkaProducer, error) {
	return b.node.broker.StagingTransactions(ctx, shard)
}

func (b kafkaBroker) OverrunTransactions(ctx context.Context) []control.KafkaProducer {
	return b.node.broker.OverrunTransactions(ctx)
}

func (b kafkaBroker) AwaitEnd(ctx context.Context, shard control.ShardRef) (uint64, error) {
	return b.node.broker.AwaitEnd(ctx, shard)
}

func (b kafkaBroker) LeastEnd(shard control.ShardRef) uint64 { return b.node.broker.LeastEnd(shard) }

// CheckFormat implements [kafka.FormatChecker].
func (b kafkaBroker) CheckFormat(needed control.Format) error {
	if limit := control.SupportedFormats(b.node.cfg.MaxFormat).Max; limit < needed {
		return code.New(code.Unsupported, "%s has max_format set to %d", b.node.id.Node, limit)
	}
	if m, ok := b.node.member(); ok {
		return m.agent.CheckFormat(needed)
	}
	return nil
}
