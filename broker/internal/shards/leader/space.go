// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"time"

	"margay.dev/broker/internal/disk/diskspace"
	"margay.dev/broker/shard"
)

// This file tracks whether a shard's disk or memory is full, and frees space if the log's policy allows.

// spaceReportTime is how long followers get to delete segments and report their free space.
const spaceReportTime = time.Second

// SpaceWanted returns the size of a round's publishes. It reports whether the round has records to store,
// and the log makes space for them on a full disk by deleting its oldest segments.
func (s *Loop) SpaceWanted(r *Round) (bytes int64, dropsOldest bool) {
	if !s.cfg.DropOldest || s.cfg.Memory || s.log.Load() == nil {
		return 0, false
	}
	return sizeOf(r.publishes), len(r.publishes) > 0 || s.core.TickOwed(r.Now)
}

// DropOldest has the core move the log's start far enough to free the missing bytes, and some more for
// the next batches. The segments are deleted once that has committed.
func (s *Loop) DropOldest(now, missing int64) {
	if s.catalog.CatalogMayBeStale() { // on_full may have been changed
		return
	}
	space := s.retention.store.Space
	s.core.Step(now, shard.Reclaim{Segments: s.log.Load().ForCore(), Bytes: missing + space.Ahead()}, &s.eff)
}

// JustDropped reports whether the reports of free space may predate the last deletion.
func (s *Loop) JustDropped() bool { return s.log.Clock().Sub(s.retention.dropped) < spaceReportTime }

// ReportSpace tells the core whether records must be refused for lack of space, if that has changed.
// anyFull reports whether the disk of any member is full.
func (s *Loop) ReportSpace(refuse, anyFull bool) {
	s.retention.observeDisks(anyFull)
	if event, changed := s.retention.observeSpace(refuse); changed {
		s.core.Step(s.Now(), event, &s.eff)
	}
}

// ReportFollowers records the fewest free bytes that a follower has above its reserve. absent names a follower
// that does not respond, or is "".
func (s *Loop) ReportFollowers(leastSpare int64, absent string) {
	s.reservation.FollowerSpare, s.reservation.AbsentFollower = leastSpare, absent
}

// OutOfSpace reports whether this broker has no space for the shard's records.
func (s *Loop) OutOfSpace() bool {
	r := &s.retention
	if !r.cfg.Memory {
		return r.store.Space.Full()
	}
	// A cache must refuse records early, because its compaction needs space too. Other memory logs
	// delete their oldest records instead.
	l := r.log.Load()
	return r.cfg.KeepNewest && l != nil && l.State().Bytes > memoryFull
}

// observeDisks records whether any member's disk is full, and whether this one is filling up. A tiered log
// then deletes its uploaded files.
func (r *retention) observeDisks(full bool) {
	pressure := r.estimatePressure()
	if (full && !r.diskFull && r.cfg.Tiered) || pressure > r.pressure {
		r.checkSoon()
	}
	r.diskFull, r.pressure = full, pressure
}

// tierHeadroom is the space above the reserve from which only the local limits apply.
const tierHeadroom = 1 << 30

// estimatePressure compares a tiered shard's files with the space that is left for records. Keeping as
// much free as the shard uses gives its uploads and checks time, on a disk of any size.
func (r *retention) estimatePressure() shard.Pressure {
	l, spare := r.log.Load(), r.store.Space.Spare()
	if !r.cfg.Tiered || l == nil || spare >= tierHeadroom {
		return shard.NoPressure
	}
	switch state := l.State(); {
	case state.SegmentBytes > max(spare, shard.MinSealedForSpace):
		return shard.PressureOnOpenSegment
	case state.Bytes > spare:
		return shard.PressureOnUploaded
	}
	return shard.NoPressure
}

// observeSpace records whether space is short. If that changes whether records are refused, it
// returns the event for the core. Writes thus resume by themselves.
func (r *retention) observeSpace(short bool) (event shard.Space, changed bool) {
	full := short && !r.store.Space.MayUseReserve(r.ref, diskspace.LeaderFloor)
	if full != r.full {
		return r.setFull(full), true
	}
	if full {
		r.spaceAt = r.store.Clock().Add(spaceInterval)
	}
	if full && r.cfg.Memory {
		r.checkSoon() // compaction may free memory
	}
	return event, false
}

// diskFilled records that a write found the disk full, and returns the event for the core.
func (r *retention) diskFilled() shard.Space {
	r.store.Space.MarkFull()
	return r.setFull(true)
}

func (r *retention) setFull(full bool) shard.Space {
	if full && !r.full && r.cfg.Tiered {
		r.checkSoon() // closes the open segment, so that it can leave the disk
	}
	r.full, r.spaceAt = full, r.store.Clock().Add(spaceInterval)
	return shard.Space{Full: full}
}
