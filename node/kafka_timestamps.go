// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"

	"margay.dev/kafka"
	"margay.dev/wire/control"
)

var (
	_ kafka.TimestampFinder  = kafkaBroker{}
	_ kafka.LocalStartFinder = kafkaBroker{}
)

func (b kafkaBroker) FindTimestamp(ctx context.Context, shard control.ShardRef, q control.TimeQuery) (control.TimeMatch, bool, error) {
	return b.node.broker.FindTimestamp(ctx, shard, q)
}

func (b kafkaBroker) LocalStart(shard control.ShardRef) (uint64, error) {
	return b.node.broker.LocalStart(shard)
}
