// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"context"

	"margay.dev/broker/internal/shards/compaction"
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
		Reservation: &s.reservation,
	}
}

// countKeys counts the core's indexes in the node's key memory, and has the core react to a shortage.
func (s *Shard) countKeys(now int64) {
	for {
		limit, changed := s.keys.Count(s.core.KeyBytes())
		if !changed {
			return
		}
		s.core.Step(now, limit, &s.eff) // it may drop an index
	}
}

// reviewReservation ends the reservation of a survey or a step that has ended.
func (s *Shard) reviewReservation() {
	s.reservation.ObserveDisks(s.retention.diskFull)
	if !s.core.Compacting() {
		s.reservation.Release()
	}
}

// spare returns what relocated records may take, or nil if the shard is never compacted.
func (s *Shard) spare() *shard.Spare {
	if !s.cfg.KeepNewest && !s.cfg.KeepUnsettled {
		return nil
	}
	if s.core.Erasing() {
		s.retention.store.Space.Measure() // the estimate counts neither deletions nor other programs
	}
	return s.reservation.Spare()
}

// noteAdmission follows a [shard.Tick]. It schedules the next one if the core waits for its turn, and notes
// whether the erasure for the longest lag fits.
func (s *Shard) noteAdmission() {
	if r := &s.retention; s.reservation.Denied() {
		r.nextCheck = r.store.Clock().Add(min(spaceInterval, r.checkEvery()))
	}
	s.lagObstacle.Store(s.core.LagObstacle())
}

// waitingErasures counts the shards whose erasure for the longest lag does not fit.
func waitingErasures(shards []*Shard) (n int) {
	for _, s := range shards {
		if s.lagObstacle.Load() != nil {
			n++
		}
	}
	return n
}
