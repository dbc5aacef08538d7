// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"context"

	"margay.dev/broker/host"
	"margay.dev/router"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// This file serves the adapters for other protocols that run in the broker's process. They read and
// write records through one of [Config.Listeners], like any client.

// Routes returns the broker's routing table. The caller must not change it.
func (b *Broker) Routes() *router.Table { return b.table }

// ShardBytes returns the stored bytes of a shard that the broker leads.
func (b *Broker) ShardBytes(ctx context.Context, ref control.ShardRef) (int64, error) {
	s, ok := b.table.Load().Resolve(router.LogID(ref.Log), ref.Shard).Shard.(*host.Shard)
	if !ok {
		return 0, code.New(code.NotLeader, "measure shard %d: this broker does not lead it", ref.Shard)
	}
	return s.LiveBytes(ctx)
}
