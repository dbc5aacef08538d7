// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"context"

	"margay.dev/broker/host"
	"margay.dev/router"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// FindTimestamp is [host.Shard.FindTimestamp] for a shard that the broker leads.
func (b *Broker) FindTimestamp(ctx context.Context, ref control.ShardRef, q control.TimeQuery) (control.TimeMatch, bool, error) {
	s, ok := b.table.Load().Resolve(router.LogID(ref.Log), ref.Shard).Shard.(*host.Shard)
	if !ok {
		return control.TimeMatch{}, false, code.New(code.NotLeader, "search shard %d: this broker does not lead it", ref.Shard)
	}
	return s.FindTimestamp(ctx, q)
}
