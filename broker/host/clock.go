// SPDX-License-Identifier: Apache-2.0

package host

import (
	"sync"
	"time"
)

// shardClock is a shard's time. It follows the wall clock but never goes back, because append times
// must not decrease and an expired record must stay expired. If the wall clock falls behind, the
// shard's time keeps running on the monotonic clock, 1% slow, until the wall clock catches up.
// Delays, TTLs and ack waits therefore keep their length after a clock is corrected.
type shardClock struct {
	mu     sync.Mutex
	base   int64     // the last wall time that was followed, at first the last append time (us)
	baseAt time.Time // when that was, on the monotonic clock
	ahead  bool      // the last reading was ahead of the wall clock
}

// at returns the shard's time for the given readings of both clocks. c.mu must be held.
func (c *shardClock) at(wall int64, mono time.Time) int64 {
	if !c.ahead && wall >= c.base {
		return wall
	}
	elapsed := mono.Sub(c.baseAt).Microseconds()
	return max(wall, c.base+elapsed-elapsed/100)
}

// Now returns the shard's time in Unix microseconds, by which records are stamped and expire. It is
// never below the last append time, and never decreases while the shard is open.
func (s *Shard) Now() int64 {
	c := &s.clock
	c.mu.Lock()
	defer c.mu.Unlock()
	wall, mono := s.host.now(), s.host.cfg.Clock()
	now := c.at(wall, mono)
	if c.ahead = now > wall; !c.ahead {
		c.base, c.baseAt = wall, mono
	}
	return now
}

// Skew returns how far the shard's time is ahead of the wall clock. It is zero unless that clock was
// set back or is behind an earlier leader's.
func (s *Shard) Skew() time.Duration {
	s.clock.mu.Lock()
	defer s.clock.mu.Unlock()
	wall := s.host.now()
	return time.Duration(s.clock.at(wall, s.host.cfg.Clock())-wall) * time.Microsecond
}
