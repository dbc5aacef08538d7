// SPDX-License-Identifier: Apache-2.0

package host

import (
	"time"

	"margay.dev/broker/shard"
)

// spaceReportTime is how long followers get to delete segments and report their free space.
const spaceReportTime = time.Second

// dropsOldest reports whether the log makes space on a full disk by deleting its oldest segments.
func (r *retention) dropsOldest() bool {
	return r.cfg.DropOldest && !r.cfg.Memory && r.log.Load() != nil
}

// hasRecords reports whether a round has records to store: publishes, or the tick of a schedule.
func (s *Shard) hasRecords(r *round) bool { return len(r.publishes) > 0 || s.core.TickOwed(r.now) }

// reclaim returns the event that frees the missing bytes, and some more for the next batches.
func (r *retention) reclaim(missing int64) shard.Reclaim {
	return shard.Reclaim{Segments: r.log.Load().ForCore(), Bytes: missing + r.store.space.Ahead()}
}

// justDropped reports whether the reports of free space may predate the last deletion.
func (r *retention) justDropped() bool { return r.store.clock().Sub(r.dropped) < spaceReportTime }

// dropOldest deletes the oldest segments of a shard with one copy until n more bytes fit on the
// disk. It keeps the reserve free, because moving the log's start is itself a write. It deletes
// nothing if the policy may have changed.
func (s *Shard) dropOldest(now, n int64) {
	space := s.retention.store.space
	for s.writer.failure == nil && space.Missing(n) > 0 && !s.retention.guard.catalogMayBeStale() {
		before := s.log.Load().State()
		s.core.Step(now, s.retention.reclaim(space.Missing(n)), &s.eff)
		if len(s.eff.Append) == 0 {
			return // nothing is left to delete, so the records are refused
		}
		s.commit(now)
		s.deliver()
		space.Measure()
		if after := s.log.Load().State(); after.Segments == before.Segments && after.Bytes >= before.Bytes {
			return // nothing was deleted, so the loop would not end
		}
	}
}

// dropOldest starts deleting the oldest segments of a replicated log, so that n more bytes fit.
// Records are refused until the deletion has committed and freed enough.
func (r *Replica) dropOldest(s *Shard, now, n int64) {
	set, space := s.lease.replicas(), r.store.space
	_, full := r.cluster.followerSpace(set)
	if space.Full() {
		full++
	}
	switch {
	case len(set.Members)-full >= set.Majority(): // records can commit, and a deletion affects every copy
	case s.core.View().Uncommitted > 0, s.retention.justDropped(): // an earlier deletion may be enough
	case s.retention.guard.catalogMayBeStale(): // on_full may have been changed
	default:
		s.core.Step(now, s.retention.reclaim(max(space.Missing(n), 0)), &s.eff)
	}
}
