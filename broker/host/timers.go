// SPDX-License-Identifier: Apache-2.0

package host

import (
	"cmp"
	"time"

	"margay.dev/broker/internal/diskspace"
	"margay.dev/broker/shard"
)

const (
	maxTick       = 10 * time.Second // between retention checks
	minTick       = 100 * time.Millisecond
	spaceInterval = diskspace.Interval
	dropAgain     = time.Second // between two tries to remove segments
)

// retention schedules a shard's retention checks, deletes its segments, and tracks whether its disk
// or memory is full. The shard's goroutine owns it.
type retention struct {
	shard      *Shard
	nextTick   time.Time
	dropFailed bool      // segments below the start could not be removed
	dropped    time.Time // when a deletion for a full disk last committed
	full       bool      // the core refuses records
	spaceAt    time.Time // when to check again whether it must
	doubted    bool      // the operator was told of records whose retention is in doubt
}

// tickEvery returns the interval of retention checks: a tenth of the time limit, within bounds.
func (r *retention) tickEvery() time.Duration {
	s := r.shard
	if s.cfg.MaxAge > 0 {
		return min(max(s.cfg.MaxAge/10, minTick), maxTick)
	}
	return cmp.Or(s.cfg.Cleanup.Interval(), maxTick)
}

func (r *retention) applies() bool {
	s := r.shard
	return s.log.Load() != nil && (s.cfg.MaxAge > 0 || s.cfg.MaxBytes > 0 || s.cfg.SegmentAge > 0 || s.cfg.KeepNewest || s.cfg.KeepUnsettled)
}

// tickIfDue has the core apply retention.
func (r *retention) tickIfDue(now int64) {
	s := r.shard
	t := s.host.cfg.Clock()
	if t.Before(r.nextTick) {
		return
	}
	r.nextTick = t.Add(r.tickEvery())
	if s.log.Load() == nil {
		return
	}
	limited := s.cfg.MaxAge > 0 || s.cfg.MaxBytes > 0 || s.cfg.TombstoneRetention > 0 || s.cfg.Cleanup.Retention > 0 || s.cfg.Cleanup.MinLag > 0
	stale := limited && !s.cfg.Memory && s.host.limitsSuspended()
	s.core.Step(now, shard.Tick{Segments: s.log.Load().forCore(), StaleLimits: stale}, &s.eff)
}

// tickSoon makes the next step apply retention.
func (r *retention) tickSoon() { r.nextTick = time.Time{} }

// pause returns how long retention and the check for space can wait.
func (r *retention) pause(now time.Time) time.Duration {
	d := time.Hour
	if r.applies() || r.dropFailed {
		d = r.nextTick.Sub(now)
	}
	if r.full {
		d = min(d, r.spaceAt.Sub(now))
	}
	return d
}

// drop deletes the segments below a sequence.
func (r *retention) drop(below uint64) {
	s := r.shard
	n, err := s.host.dropSegments(s.watch, s.log.Load().Log, s.opts.Dir, below)
	if err != nil {
		r.dropFailed, r.nextTick = true, s.host.cfg.Clock().Add(dropAgain)
		s.host.log.Error("drop segments", "log", s.Ref.Log, "shard", s.Ref.Shard, "error", err)
		return
	}
	r.dropFailed = false
	forgetDeletedDamage(s.damage, s.log.Load())
	s.host.metrics.deletedBytes.Add(float64(n))
}

// memoryFull reports whether a memory cache must refuse records until it is compacted, which itself
// needs space. Other memory logs delete their oldest records instead.
func (r *retention) memoryFull() bool {
	s := r.shard
	l := s.log.Load()
	return s.cfg.Memory && s.cfg.KeepNewest && l != nil && l.State().Bytes > memoryFull
}

// checkSpace tells the core whether records may be written. Writes resume by themselves.
func (r *retention) checkSpace() {
	s := r.shard
	full := r.memoryFull()
	if !s.cfg.Memory {
		full = s.host.space.Full()
	}
	if s.lead != nil && !s.cfg.Memory && s.lead.followersFull(full && !r.justDropped()) {
		full = true
	}
	if full && s.host.space.MayUseReserve(s.Ref, diskspace.LeaderFloor) {
		full = false
	}
	if full == r.full {
		if full {
			r.spaceAt = s.host.cfg.Clock().Add(spaceInterval)
		}
		if full && s.cfg.Memory {
			r.nextTick = time.Time{} // compaction may free memory
		}
		return
	}
	r.setFull(s.Now(), full)
}

func (r *retention) setFull(now int64, full bool) {
	s := r.shard
	r.full, r.spaceAt = full, s.host.cfg.Clock().Add(spaceInterval)
	s.core.Step(now, shard.Space{Full: full}, &s.eff)
}

// forCore describes the log's segments for the core.
func (l *logBox) forCore() []shard.Segment {
	infos := l.Segments()
	segs := make([]shard.Segment, 0, len(infos))
	for _, i := range infos {
		segs = append(segs, shard.Segment{
			BaseSequence: i.BaseSequence, BaseOffset: i.BaseOffset, FirstAppendTime: i.FirstAppendTime, LastAppendTime: i.LastAppendTime, Bytes: i.Bytes,
		})
	}
	return segs
}
