// SPDX-License-Identifier: Apache-2.0

package host

import (
	"time"

	"margay.dev/broker/shard"
)

const (
	maxTick       = 10 * time.Second // between retention checks
	minTick       = 100 * time.Millisecond
	spaceInterval = 250 * time.Millisecond
	dropAgain     = time.Second // between two tries to remove segments
)

// tickEvery returns the interval of retention checks: a tenth of the maximum age, within bounds.
func (s *Shard) tickEvery() time.Duration {
	if s.cfg.MaxAge > 0 {
		return min(max(s.cfg.MaxAge/10, minTick), maxTick)
	}
	return maxTick
}

// pause returns how long the shard may sleep if nothing arrives.
func (s *Shard) pause() time.Duration {
	if !s.probeAt.IsZero() {
		return spaceInterval
	}
	now := s.host.cfg.Clock()
	d := time.Hour
	if s.retains() || s.dropFailed {
		d = s.nextTick.Sub(now)
	}
	if !s.dirty.IsZero() && s.cfg.Fsync == shard.FsyncInterval {
		d = min(d, s.dirty.Add(s.interval).Sub(now))
	}
	if at := s.core.Next(); at != 0 {
		d = min(d, time.Duration(at-s.Now())*time.Microsecond)
	}
	if s.full {
		d = min(d, s.spaceAt.Sub(now))
	}
	if s.diskRefused {
		return max(d, spaceInterval) // the work that could not be written is still due
	}
	return max(d, time.Millisecond)
}

func (s *Shard) retains() bool {
	return s.log.Load() != nil && (s.cfg.MaxAge > 0 || s.cfg.MaxBytes > 0 || s.cfg.SegmentAge > 0 || s.cfg.KeepNewest || s.cfg.KeepUnsettled)
}

// tick has the core apply retention.
func (s *Shard) tick(t time.Time, now int64) {
	s.nextTick = t.Add(s.tickEvery())
	if s.log.Load() == nil {
		return
	}
	stale := (s.cfg.MaxAge > 0 || s.cfg.MaxBytes > 0) && !s.cfg.Memory && s.host.catalogMayBeStale()
	s.core.Step(now, shard.Tick{Segments: s.segments(), StaleLimits: stale}, &s.eff)
}

// segments describes the log's segments for the core.
func (s *Shard) segments() []shard.Segment {
	infos := s.log.Load().Segments()
	segs := make([]shard.Segment, 0, len(infos))
	for _, i := range infos {
		segs = append(segs, shard.Segment{BaseSequence: i.BaseSequence, BaseOffset: i.BaseOffset, LastAppendTime: i.LastAppendTime, Bytes: i.Bytes})
	}
	return segs
}

// flushDue flushes a log with fsync interval once its oldest unflushed write is that old.
func (s *Shard) flushDue(now int64) {
	if s.failure != nil || s.dirty.IsZero() || s.cfg.Fsync != shard.FsyncInterval || s.cfg.Memory {
		return
	}
	if s.host.cfg.Clock().Sub(s.dirty) < s.interval {
		return
	}
	if s.lead != nil {
		s.dirty, s.lead.flushTo = time.Time{}, s.log.Load().State().Length
		return
	}
	s.flush(now)
	s.deliver()
}

// memoryFull reports whether a memory cache must refuse records until it is compacted, which itself
// needs space. Other memory logs delete their oldest records instead.
func (s *Shard) memoryFull() bool {
	l := s.log.Load()
	return s.cfg.Memory && s.cfg.KeepNewest && l != nil && l.State().Bytes > memoryFull
}

// checkSpace tells the core whether records may be written. Writes resume by themselves.
func (s *Shard) checkSpace() {
	full := s.memoryFull()
	if !s.cfg.Memory {
		full = s.host.space.full()
	}
	if s.lead != nil && !s.cfg.Memory && s.followersFull(full) {
		full = true
	}
	if full == s.full {
		if full {
			s.spaceAt = s.host.cfg.Clock().Add(spaceInterval)
		}
		if full && s.cfg.Memory {
			s.nextTick = time.Time{} // compaction may free memory
		}
		return
	}
	s.full, s.spaceAt = full, s.host.cfg.Clock().Add(spaceInterval)
	s.core.Step(s.Now(), shard.Space{Full: full}, &s.eff)
}
