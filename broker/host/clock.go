// SPDX-License-Identifier: Apache-2.0

package host

import (
	"sync/atomic"
	"time"
)

// shardClock is a shard's time. It follows the wall clock but never goes back, because append times
// must not decrease and an expired record must stay expired. If the wall clock is behind, the
// shard's time keeps running on the monotonic clock, 1% slow, until the wall clock catches up.
// Delays, TTLs and ack waits therefore keep their length after a clock is corrected.
type shardClock struct {
	origin time.Time    // on the monotonic clock
	offset atomic.Int64 // the shard's time at origin (us); it only increases
}

// read returns the shard's time at the monotonic time mono, first advancing it to at least floor.
func (c *shardClock) read(floor int64, mono time.Time) int64 {
	elapsed := mono.Sub(c.origin).Microseconds()
	elapsed -= elapsed / 100
	for {
		offset := c.offset.Load()
		if offset+elapsed >= floor {
			return offset + elapsed
		}
		if c.offset.CompareAndSwap(offset, floor-elapsed) {
			return floor
		}
	}
}

// Now returns the shard's time in Unix microseconds, by which records are stamped and expire. It is
// never below the last append time, and never decreases while the shard is open.
func (s *Shard) Now() int64 { return s.clock.read(s.host.now(), s.host.cfg.Clock()) }

// Skew returns how far the shard's time is ahead of the wall clock. It is zero unless that clock was
// set back or is behind an earlier leader's.
func (s *Shard) Skew() time.Duration {
	now := s.clock.read(0, s.host.cfg.Clock())
	return time.Duration(max(now-s.host.now(), 0)) * time.Microsecond
}
