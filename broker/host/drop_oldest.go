// SPDX-License-Identifier: Apache-2.0

package host

import (
	"time"

	"margay.dev/broker/shard"
)

// spaceReportTime is how long followers get to delete segments and report their free space.
const spaceReportTime = time.Second

// freeSpace deletes the oldest segments of a drop-oldest log until n more bytes fit on the disk. It
// keeps the reserve free, because moving the log's start is itself a write. It deletes nothing if
// the policy may have changed.
func (r *retention) freeSpace(now, n int64) {
	s := r.shard
	if !s.cfg.DropOldest || s.cfg.Memory || s.log.Load() == nil {
		return
	}
	if s.lead != nil {
		r.freeOnReplicas(now, n)
		return
	}
	for s.writer.failure == nil && s.host.space.Missing(n) > 0 && !s.host.catalogMayBeStale() {
		before := s.log.Load().State()
		s.core.Step(now, shard.Reclaim{Segments: s.log.Load().forCore(), Bytes: s.host.space.Missing(n) + s.host.space.Ahead()}, &s.eff)
		if len(s.eff.Append) == 0 {
			return // nothing is left to delete, so the records are refused
		}
		s.perform(now)
		s.host.space.Measure()
		if after := s.log.Load().State(); after.Segments == before.Segments && after.Bytes >= before.Bytes {
			return
		}
	}
}

// freeOnReplicas starts deleting the oldest segments of a replicated log. That affects every
// copy, so it happens only if the members with free space are no majority. Records are refused until
// the deletion has committed and freed enough.
func (r *retention) freeOnReplicas(now, n int64) {
	s := r.shard
	set, space := s.lead.replicaSet(), s.host.space
	_, full := s.host.cfg.Cluster.followerSpace(set)
	if space.Full() {
		full++
	}
	if len(set.Members)-full >= set.Majority() || s.core.View().Uncommitted > 0 || r.justDropped() || s.host.catalogMayBeStale() {
		return
	}
	s.core.Step(now, shard.Reclaim{Segments: s.log.Load().forCore(), Bytes: max(space.Missing(n), 0) + space.Ahead()}, &s.eff)
}

// justDropped reports whether the reports of free space may predate the last deletion.
func (r *retention) justDropped() bool {
	return r.shard.host.cfg.Clock().Sub(r.dropped) < spaceReportTime
}

// moved counts and logs the committed moves of the log's start.
func (r *retention) moved() {
	s := r.shard
	for _, m := range s.eff.Moves {
		s.host.metrics.moved(m)
		args := []any{"log", s.Ref.Log, "shard", s.Ref.Shard, "from", m.From.Offset, "to", m.To.Offset}
		switch m.Cause {
		case shard.ByFullDisk:
			r.dropped = s.host.cfg.Clock()
			s.host.log.Warn("the disk is full: deleting the oldest records because on_full is drop-oldest", args...)
		case shard.ByTrim:
			s.host.log.Info("the log was trimmed", args...)
		case shard.ByLiveness:
			r.nextTick = time.Time{} // the next segment may be due for compaction
		case shard.ByRetention: // too frequent to log
		}
	}
}
