// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"context"

	"margay.dev/broker/host"
	"margay.dev/broker/shard"
	"margay.dev/router"
	"margay.dev/wire/batch"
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

// Generations returns where the generations of a shard began, oldest first and ending with the current
// one. It fails unless the broker leads the shard and holds its lease.
func (b *Broker) Generations(ctx context.Context, ref control.ShardRef) ([]batch.GenerationStart, error) {
	s, ok := b.table.Load().Resolve(router.LogID(ref.Log), ref.Shard).Shard.(*host.Shard)
	if !ok {
		return nil, code.New(code.NotLeader, "list the generations of shard %d: this broker does not lead it", ref.Shard)
	}
	var table []batch.GenerationStart
	if err := s.Ask(ctx, func(c *shard.Core) { table = c.Generations() }); err != nil {
		return nil, err
	}
	return table, nil
}

// CopyCount returns the number of shards that the broker has open, as their leader or as a follower.
func (b *Broker) CopyCount() int { return b.host.CopyCount() }

// CopyBytes returns the size of the segments of each shard that the broker has open, as its leader or
// as a follower.
func (b *Broker) CopyBytes() map[control.ShardRef]int64 {
	sizes := map[control.ShardRef]int64{}
	for _, c := range b.host.Copies() {
		sizes[c.Ref] = c.DiskBytes()
	}
	return sizes
}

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
