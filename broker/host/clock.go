// SPDX-License-Identifier: Apache-2.0

package host

import (
	"sync"
	"time"
)

// shardClock is a shard's time. It follows the broker's time but never goes back, because append
// times must not decrease and an expired record must stay expired. If the broker's time is behind,
// the shard's time keeps running on the monotonic clock, 1% slow, until the broker's catches up.
// Delays, TTLs and ack waits therefore keep their length after a clock is corrected.
type shardClock struct {
	time   timeSource
	mu     sync.Mutex
	base   int64     // the last broker time that was followed, at first the last append time (us)
	baseAt time.Time // when that was, on the monotonic clock
	ahead  bool      // the last reading was ahead of the broker's time
}

// at returns the shard's time for the given readings of both clocks. c.mu must be held.
func (c *shardClock) at(wall int64, mono time.Time) int64 {
	if !c.ahead && wall >= c.base {
		return wall
	}
	return max(wall, c.running(mono))
}

// running returns the time that has been counted on from the base.
func (c *shardClock) running(mono time.Time) int64 {
	elapsed := mono.Sub(c.baseAt).Microseconds()
	return c.base + elapsed - elapsed/100
}

// isHeld reports whether the shard's time ignores the broker's. An empty log has no time to count on
// from, and nothing that could expire. s.clock.mu must be held.
func (s *Shard) isHeld() bool { return s.clock.base != 0 && s.clock.time.timeUnconfirmed() }

// Now returns the shard's time in Unix microseconds, by which records are stamped and expire. It is
// never below the last append time, and never decreases while the shard is open.
func (s *Shard) Now() int64 {
	c := &s.clock
	c.mu.Lock()
	defer c.mu.Unlock()
	mono := s.log.clock()
	if s.isHeld() {
		c.ahead = true // it must not go back when the hold ends
		return c.running(mono)
	}
	wall, _ := s.clock.time.timesAt(mono)
	now := c.at(wall, mono)
	if c.ahead = now > wall; !c.ahead {
		c.base, c.baseAt = wall, mono
	}
	return now
}

// Skew returns how far the shard's time is ahead of [Host.Wall]. It is zero unless that time was set
// back or is behind an earlier leader's. It is negative if a single node's clock was set forward, or
// while no other clock confirms a broker's.
func (s *Shard) Skew() time.Duration {
	s.clock.mu.Lock()
	defer s.clock.mu.Unlock()
	mono := s.log.clock()
	held := s.isHeld()
	now, wall := s.clock.time.timesAt(mono)
	if held {
		return time.Duration(s.clock.running(mono)-wall) * time.Microsecond
	}
	return time.Duration(s.clock.at(now, mono)-wall) * time.Microsecond
}

// timeSource is the broker's time.
type timeSource interface {
	timeUnconfirmed() bool
	timesAt(clock time.Time) (t, wall int64)
}
