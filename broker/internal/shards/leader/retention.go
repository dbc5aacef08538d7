// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"cmp"
	"log/slog"
	"sync/atomic"
	"time"

	"margay.dev/broker/internal/disk/diskhealth"
	"margay.dev/broker/internal/disk/diskspace"
	"margay.dev/broker/internal/disk/logstore"
	"margay.dev/broker/internal/disk/repair"
	"margay.dev/broker/internal/reading/shardlog"
	"margay.dev/broker/internal/shards/shardjobs"
	"margay.dev/broker/shard"
	"margay.dev/wire/control"
)

const (
	maxCheckPause = 10 * time.Second       // longest interval between retention checks
	minCheckPause = 100 * time.Millisecond // shortest interval between retention checks
	spaceInterval = diskspace.Interval
	dropAgain     = time.Second // delay after a failed attempt to remove segments
)

// retention schedules a shard's retention checks, deletes its segments, and tracks whether its disk
// or memory is full. The core decides what to delete. The shard's loop owns it.
type retention struct {
	ref     control.ShardRef
	cfg     *shard.Config
	dir     string // the log's directory
	log     *shardlog.Log
	store   *logstore.Store
	catalog Catalog
	watch   *diskhealth.Watch
	logger  *slog.Logger
	metrics *Metrics

	nextCheck  time.Time // when the next retention check is due
	dropFailed bool      // segments below the start could not be removed
	dropped    time.Time // when a deletion for a full disk last committed
	full       bool      // the core refuses records
	diskFull   bool      // some member's disk is full
	spaceAt    time.Time // when to measure the free space again
	doubted    bool      // the operator was told of records whose retention is in doubt

	pressure shard.Pressure // shortage of disk space at the latest round

	producers shardjobs.ExpiryProducers // Kafka producers that the last expiry scan found, for the next one
	unknown   atomic.Int64              // number of records of unknown origin; any goroutine may read it
}

// checkEvery returns the interval of retention checks: a tenth of the time limit, within bounds.
func (r *retention) checkEvery() time.Duration {
	age := r.cfg.MaxAge
	if local := r.cfg.LocalMaxAge; local > 0 && (age <= 0 || local < age) {
		age = local
	}
	if age > 0 {
		return min(max(age/10, minCheckPause), maxCheckPause)
	}
	return cmp.Or(r.cfg.Cleanup.Interval(), maxCheckPause)
}

// applies reports whether a check can have any effect. If not, an idle shard needs no timer.
func (r *retention) applies() bool {
	c := r.cfg
	return r.log.Load() != nil && (c.MaxAge > 0 || c.MaxBytes > 0 || c.SegmentAge > 0 || c.KeepNewest || c.KeepUnsettled || c.Tiered)
}

// check returns the event that has the core apply retention, if a check is due.
func (r *retention) check() (event shard.Tick, due bool) {
	now := r.store.Clock()
	if now.Before(r.nextCheck) {
		return event, false
	}
	r.nextCheck = now.Add(r.checkEvery())
	l, c := r.log.Load(), r.cfg
	if l == nil {
		return event, false
	}
	limited := c.MaxAge > 0 || c.MaxBytes > 0 || c.TombstoneRetention > 0 || c.Cleanup.Retention > 0 || c.Cleanup.MinLag > 0 ||
		c.Cleanup.MaxLag > 0 || c.LocalMaxAge > 0 || c.LocalMaxBytes > 0
	stale := limited && !c.Memory && r.catalog.LimitsSuspended() // memory is too scarce to keep more meanwhile
	if r.pressure != shard.NoPressure {
		r.store.Space.Measure() // the estimate does not count deletions
		r.pressure = r.estimatePressure()
	}
	return shard.Tick{Segments: l.ForCore(), StaleLimits: stale, DiskFull: r.diskFull, Pressure: r.pressure}, true
}

// checkSoon makes the next step apply retention.
func (r *retention) checkSoon() { r.nextCheck = time.Time{} }

// pause returns how long retention and the check for space can wait.
func (r *retention) pause(now time.Time) time.Duration {
	d := time.Hour
	if r.applies() || r.dropFailed {
		d = r.nextCheck.Sub(now)
	}
	if r.full { // nothing wakes the shard when space returns
		d = min(d, r.spaceAt.Sub(now))
	}
	return d
}

// moved counts and logs committed moves of the log's start.
func (r *retention) moved(moves []shard.Move) {
	for _, m := range moves {
		r.metrics.moved(m)
		switch m.Cause {
		case shard.ByFullDisk:
			r.dropped = r.store.Clock()
			r.logger.Warn("the disk is full: deleting the oldest records because on_full is drop-oldest", "from", m.From.Offset, "to", m.To.Offset)
		case shard.ByTrim:
			r.logger.Info("the log was trimmed", "from", m.From.Offset, "to", m.To.Offset)
		case shard.ByLiveness:
			r.checkSoon() // the next segment may be due for compaction
		case shard.ByRetention: // too frequent to log
		}
	}
}

// drop deletes the segments below a sequence.
func (r *retention) drop(below uint64) {
	l := r.log.Load().Log
	n, err := r.store.DropSegments(r.watch, l, r.dir, below)
	if err != nil { // the core asks again at the next check
		r.dropFailed, r.nextCheck = true, r.store.Clock().Add(dropAgain)
		r.logger.Error("drop segments", "error", err)
		return
	}
	r.dropFailed = false
	repair.ForgetDeleted(r.log.Damage, l)
	r.store.CountDeleted(n)
}

// expiryScanned takes note of the end of an expiry scan, and reports the records of unknown origin that
// it has kept.
func (r *retention) expiryScanned(scan *shard.ExpiryScan, err error, producers shardjobs.ExpiryProducers) {
	r.checkSoon() // compaction has waited for the scan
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
