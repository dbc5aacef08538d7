// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"time"

	"margay.dev/wire/batch"
)

// Cleanup holds the settings that time a cache's compaction and expiry. A zero duration sets no limit.
type Cleanup struct {
	// MinLag is how long after its append compaction leaves a record alone.
	MinLag time.Duration
	// MaxLag is the time within which compaction removes a replaced record, however little that frees.
	MaxLag time.Duration
	// Retention is how long after their append the records of Kafka clients expire. It overrides
	// MinLag and the retention of their tombstones, as in Kafka.
	Retention time.Duration
	// DeletePolicy applies Retention to all records of Kafka clients. Without it, only those of
	// [batch.OriginKafkaRetained] expire.
	DeletePolicy bool
	// CompactPolicy is set if a cleanup policy with "compact" is stored, with or without DeletePolicy.
	CompactPolicy bool
	// KafkaTopic is set if the cache is known to be a Kafka topic; see [ReclaimHead.RetainsExpiries].
	KafkaTopic bool
	// ExpireUnknown extends DeletePolicy to the records of [batch.OriginUnknown]. KeepUnknown is the
	// opposite decision of the operator. With neither, they stay and are reported.
	ExpireUnknown, KeepUnknown bool
}

// ageSegments is how many segments a busy log has within a time limit, because only whole segments
// are deleted.
const ageSegments = 8

// Interval returns how often the time limits must be checked, or 0 if there are none.
func (c Cleanup) Interval() time.Duration {
	limit := shorter(c.Retention, c.MaxLag/4) // an erasure takes several checks
	if limit == 0 {
		return 0
	}
	return min(max(limit/10, 250*time.Millisecond), 10*time.Second)
}

// segmentAge returns the age at which the newest segment must end for the retention to hold, or 0.
func (c Cleanup) segmentAge() time.Duration {
	if c.DeletePolicy {
		return c.Retention / ageSegments
	}
	return 0
}

// surveyPeriod returns the time between a shard's erasures for MaxLag. It leaves at least an eighth for the
// erasure itself, and differs from shard to shard, so that they do not all rewrite their records at once.
func (c Cleanup) surveyPeriod(shard uint32) time.Duration {
	// A segment waits for MinLag after its last record.
	period := max(c.MaxLag-c.MinLag, c.MaxLag/ageSegments)
	const steps = 64
	step := int64(shard * 39 % steps) // near the golden ratio, so that any number of shards is spread evenly
	return period/8*7 - time.Duration(int64(period)/8/steps*step)
}

// shorter returns the shorter of two limits, of which zero means none.
func shorter(a, b time.Duration) time.Duration {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

// cleanCache starts the next expiry scan or compaction of a cache. Only one of them runs at a time, so
// no segment is deleted during a scan.
func (c *compactor) cleanCache(now int64, tick Tick, eff *Effects) {
	c.staleLimits = tick.StaleLimits
	c.log.notePass(now)
	c.erase(now, tick, eff)
	if !c.keys.ready() || c.queue.awaitsPlaces() || c.busy() {
		return
	}
	if c.startExpiry(now, eff) {
		return
	}
	if !c.staleLimits && c.expiry.overdue > tick.Segments[len(tick.Segments)-1].BaseSequence && c.log.segment.bytes > 0 {
		// The newest segment is never compacted.
		c.log.open(now, eff)
		c.log.checkpoint(now, eff)
	}
	c.compactOldest(now, tick, eff)
}

// compactionDue reports whether the oldest of at least two segments is to be compacted.
func (c *compactor) compactionDue(now int64, segments []Segment) bool {
	at, rules := c.log.at(now), c.cfg.Cleanup
	switch {
	case c.pastRetention(at, segments[0], segments[1]):
		return true
	case rules.MinLag > 0 && c.staleLimits: // the lag may have been raised
		return false
	case rules.MinLag > 0 && at-segments[0].LastAppendTime < rules.MinLag.Microseconds():
		return false
	}
	return c.mostlyGarbage(segments) || c.erasesOldest(segments)
}

// mostlyGarbage reports whether the log is too large for its live records.
func (c *compactor) mostlyGarbage(segments []Segment) bool {
	var total int64
	for _, s := range segments {
		total += s.Bytes
	}
	live := c.liveBytes()
	crowded := c.cfg.MaxBytes > 0 && total > c.cfg.MaxBytes && total > live+2*c.cfg.SegmentBytes // memory logs only
	return total > compactionRatio*live+c.cfg.SegmentBytes || crowded
}

// covers reports whether the retention applies to the records of an origin.
func (c Cleanup) covers(origin batch.Origin) bool {
	switch origin {
	case batch.OriginKafkaRetained:
		return true
	case batch.OriginKafka: // a TTL that was set later is only for native records
		return c.DeletePolicy
	case batch.OriginUnknown:
		return c.DeletePolicy && c.ExpireUnknown
	default:
		return false
	}
}

// originOf returns the origin of a publish's records.
func (c Cleanup) originOf(p *Publish) batch.Origin {
	switch {
	case !p.FromKafka:
		return batch.OriginNative
	case c.Retention > 0 || c.CompactPolicy:
		return batch.OriginKafkaRetained
	}
	return batch.OriginKafka
}
