// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"context"

	"margay.dev/broker/internal/compaction"
	"margay.dev/broker/shard"
)

// Compact begins or continues the request with an id, and returns its progress at once; see [shard.Compact].
func (s *Shard) Compact(ctx context.Context, id uint64) (*shard.Compaction, error) {
	a, err := s.Do(ctx, func(to any) shard.Event { return &shard.Compact{ID: id, To: to} })
	return a.Compaction, err
}

func (s *Shard) forCompaction() compaction.Shard {
	return compaction.Shard{
		Config: &s.cfg, Log: &s.log, View: &s.view, Inbox: &s.inbox, Tasks: s.tasks, Logger: s.logger, Relocated: s.metrics.relocated,
	}
}

// spare returns what relocated records may take, or nil if the shard has no files to compact.
func (s *Shard) spare() *shard.Spare {
	if s.cfg.Memory || !s.cfg.KeepNewest && !s.cfg.KeepUnsettled {
		return nil
	}
	return &shard.Spare{Disk: s.retention.store.Space.Spare(), Memory: s.keys.Memory.Limit() - s.keys.Memory.Used()}
}
