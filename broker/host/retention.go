// SPDX-License-Identifier: Apache-2.0

package host

import (
	"cmp"
	"log/slog"
	"sync/atomic"
	"time"

	"margay.dev/broker/internal/diskhealth"
	"margay.dev/broker/internal/diskspace"
	"margay.dev/broker/internal/expiry"
	"margay.dev/broker/internal/repair"
	"margay.dev/broker/internal/shardlog"
	"margay.dev/broker/shard"
	"margay.dev/wire/control"
)

const (
	maxTick       = 10 * time.Second // longest interval between retention checks
	minTick       = 100 * time.Millisecond
	spaceInterval = diskspace.Interval
	dropAgain     = time.Second // delay after a failed attempt to remove segments
)

// retention schedules a shard's retention checks, deletes its segments, and tracks whether its disk
// or memory is full. The core decides what to delete. The shard's loop owns it.
type retention struct {
	ref    Ref
	cfg    *shard.Config
	dir    string // the log's directory
	log    *shardlog.Log
	store  *logStore
	guard  *limitGuard
	watch  *diskhealth.Watch
	logger *slog.Logger

	nextTick   time.Time
	dropFailed bool      // segments below the start could not be removed
	dropped    time.Time // when a deletion for a full disk last committed
	full       bool      // the core refuses records
	diskFull   bool      // some member's disk is full
	spaceAt    time.Time // when to check the free space again
	doubted    bool      // the operator was told of records whose retention is in doubt

	pressure shard.Pressure // at the latest round

	producers expiry.Producers // Kafka producers that the last expiry scan found, for the next one
	unknown   atomic.Int64     // see [Shard.RecordsOfUnknownOrigin], which any goroutine may call
}

// tickEvery returns the interval of retention checks: a tenth of the time limit, within bounds.
func (r *retention) tickEvery() time.Duration {
	age := r.cfg.MaxAge
	if local := r.cfg.LocalMaxAge; local > 0 && (age <= 0 || local < age) {
		age = local
	}
	if age > 0 {
		return min(max(age/10, minTick), maxTick)
	}
	return cmp.Or(r.cfg.Cleanup.Interval(), maxTick)
}

// applies reports whether a check can have any effect. If not, an idle shard needs no timer.
func (r *retention) applies() bool {
	c := r.cfg
	return r.log.Load() != nil && (c.MaxAge > 0 || c.MaxBytes > 0 || c.SegmentAge > 0 || c.KeepNewest || c.KeepUnsettled || c.Tiered)
}

// tick returns the event that has the core apply retention, if a check is due.
func (r *retention) tick() (event shard.Tick, due bool) {
	now := r.store.clock()
	if now.Before(r.nextTick) {
		return event, false
	}
	r.nextTick = now.Add(r.tickEvery())
	l, c := r.log.Load(), r.cfg
	if l == nil {
		return event, false
	}
	limited := c.MaxAge > 0 || c.MaxBytes > 0 || c.TombstoneRetention > 0 || c.Cleanup.Retention > 0 || c.Cleanup.MinLag > 0 ||
		c.LocalMaxAge > 0 || c.LocalMaxBytes > 0
	stale := limited && !c.Memory && r.guard.limitsSuspended() // memory is too scarce to keep more meanwhile
	if r.pressure != shard.NoPressure {
		r.store.space.Measure() // the estimate does not count deletions
		r.pressure = r.estimatePressure()
	}
	return shard.Tick{Segments: l.ForCore(), StaleLimits: stale, DiskFull: r.diskFull, Pressure: r.pressure}, true
}

// tickSoon makes the next step apply retention.
func (r *retention) tickSoon() { r.nextTick = time.Time{} }

// pause returns how long retention and the check for space can wait.
func (r *retention) pause(now time.Time) time.Duration {
	d := time.Hour
	if r.applies() || r.dropFailed {
		d = r.nextTick.Sub(now)
	}
	if r.full { // nothing wakes the shard when space returns
		d = min(d, r.spaceAt.Sub(now))
	}
	return d
}

// moved counts and logs committed moves of the log's start.
func (r *retention) moved(moves []shard.Move) {
	for _, m := range moves {
		r.store.metrics.moved(m)
		switch m.Cause {
		case shard.ByFullDisk:
			r.dropped = r.store.clock()
			r.logger.Warn("the disk is full: deleting the oldest records because on_full is drop-oldest", "from", m.From.Offset, "to", m.To.Offset)
		case shard.ByTrim:
			r.logger.Info("the log was trimmed", "from", m.From.Offset, "to", m.To.Offset)
		case shard.ByLiveness:
			r.tickSoon() // the next segment may be due for compaction
		case shard.ByRetention: // too frequent to log
		}
	}
}

// drop deletes the segments below a sequence.
func (r *retention) drop(below uint64) {
	l := r.log.Load().Log
	n, err := r.store.dropSegments(r.watch, l, r.dir, below)
	if err != nil { // the core asks again at the next check
		r.dropFailed, r.nextTick = true, r.store.clock().Add(dropAgain)
		r.logger.Error("drop segments", "error", err)
		return
	}
	r.dropFailed = false
	repair.ForgetDeleted(r.log.Damage, l)
	r.store.metrics.deletedBytes.Add(float64(n))
}

// expiryScanned takes note of the end of an expiry scan, and reports the records of unknown origin that
// it has kept.
func (r *retention) expiryScanned(scan *shard.ExpiryScan, err error, producers expiry.Producers) {
	r.tickSoon() // compaction has waited for the scan
	r.producers = producers
	if err != nil || scan.Rules() != r.cfg.Cleanup { // the core has discarded its progress too
		return
	}
	r.unknown.Store(scan.Unknown())
	if scan.InDoubt() && !r.doubted {
		r.doubted = true
		r.logger.Warn("keeping old records without a TTL, because format versions below 4 did not store whether Kafka clients wrote them; " +
			"to expire them all, set the topic config " + control.KafkaExpireUnknown + " to true")
	}
}

// RecordsOfUnknownOrigin returns how many records the topic's retention has kept because their origin is
// unknown. The count begins again with each leader and each change of the cleanup settings.
func (s *Shard) RecordsOfUnknownOrigin() int64 { return s.retention.unknown.Load() }

// outOfSpace reports whether this broker has no space for the shard's records.
func (r *retention) outOfSpace() bool {
	if !r.cfg.Memory {
		return r.store.space.Full()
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
	if full && !r.diskFull && r.cfg.Tiered || pressure > r.pressure {
		r.tickSoon()
	}
	r.diskFull, r.pressure = full, pressure
}

// tierHeadroom is the space above the reserve from which only the local limits apply.
const tierHeadroom = 1 << 30

// estimatePressure compares a tiered shard's files with the space that is left for records. Keeping as
// much free as the shard uses gives its uploads and checks time, on a disk of any size.
func (r *retention) estimatePressure() shard.Pressure {
	l, spare := r.log.Load(), r.store.space.Spare()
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
	full := short && !r.store.space.MayUseReserve(r.ref, diskspace.LeaderFloor)
	if full != r.full {
		return r.setFull(full), true
	}
	if full {
		r.spaceAt = r.store.clock().Add(spaceInterval)
	}
	if full && r.cfg.Memory {
		r.tickSoon() // compaction may free memory
	}
	return event, false
}

// diskFilled records that a write found the disk full, and returns the event for the core.
func (r *retention) diskFilled() shard.Space {
	r.store.space.MarkFull()
	return r.setFull(true)
}

func (r *retention) setFull(full bool) shard.Space {
	if full && !r.full && r.cfg.Tiered {
		r.tickSoon() // closes the open segment, so that it can leave the disk
	}
	r.full, r.spaceAt = full, r.store.clock().Add(spaceInterval)
	return shard.Space{Full: full}
}
