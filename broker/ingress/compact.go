// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"

	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/token"
)

// compact begins or continues the compaction of a shard. It requires the manage grant.
func (l *lane) compact(ctx context.Context, f *wire.Compact) (wire.Frame, error) {
	s, err := l.managedShard(f.Log, f.Shard)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, trimWithin) // in case the disk hangs
	defer cancel()
	p, err := s.Compact(ctx, f.ID)
	if err != nil {
		return nil, err
	}
	response := &wire.Compaction{Reason: p.Reason}
	if !p.Ended {
		return response, nil
	}
	response.State = wire.CompactionDone
	if p.Reason != "" {
		response.State = wire.CompactionHeld
	}
	response.Extent = wire.CopyExtent{Shard: f.Shard, Start: p.Start, Length: p.Length, Generation: p.Generation}
	response.Kept = wire.Kept{
		Records: p.Records, DeadLetters: p.DeadLetters, Replies: p.Replies, Tombstones: p.Tombstones,
		DedupIDs: p.DedupIDs, Schedules: p.Schedules, LastRecords: p.Lasts,
	}
	return response, nil
}

// erase finishes a log's compaction on this broker. It requires the manage grant.
func (l *lane) erase(ctx context.Context, f *wire.Erase) (wire.Frame, error) {
	cfg := &l.conn.srv.cfg
	log, found := cfg.Table.Load().ByID(router.LogID(f.Log))
	if err := l.allow(log, found, token.Manage); err != nil {
		return nil, err
	}
	if cfg.Host == nil {
		return nil, code.New(code.Unsupported, "this broker does not support erasing")
	}
	ctx, cancel := context.WithTimeout(ctx, trimWithin)
	defer cancel()
	return frameOrNil(cfg.Host.Erase(ctx, f))
}
