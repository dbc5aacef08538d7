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

// LocalStart returns the first offset that a shard reads without the object store, or 0 if it is not
// tiered. The broker must lead the shard.
func (b *Broker) LocalStart(ref control.ShardRef) (uint64, error) {
	s, ok := b.table.Load().Resolve(router.LogID(ref.Log), ref.Shard).Shard.(*host.Shard)
	if !ok {
		return 0, code.New(code.NotLeader, "find the local start of shard %d: this broker does not lead it", ref.Shard)
	}
	if v := s.View(); v.Tiered() {
		return v.LocalStart().Offset, nil
	}
	return 0, nil
}
