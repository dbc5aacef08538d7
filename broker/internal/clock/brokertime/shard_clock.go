// SPDX-License-Identifier: Apache-2.0

package brokertime

import (
	"sync"
	"time"
)

// ShardClock is a shard's time. It follows the broker's time but never goes back, because append
// times must not decrease and an expired record must stay expired. If the broker's time is behind,
// the shard's time keeps running on the monotonic clock, 1% slow, until the broker's catches up.
// Delays, TTLs and ack waits therefore keep their length after a clock is corrected.
//
// A shard that opens while the broker's time is [Clock.Unconfirmed] holds its time until
// [ShardClock.Release]. A held time counts on from the last append, so it is never later than the true
// time, and nothing expires early.
//
// A ShardClock is safe for concurrent use.
type ShardClock struct {
	broker *Clock

	mu     sync.Mutex
	base   int64     // the last broker time that was followed, at first the last append time (us)
	baseAt time.Time // when that was, on the monotonic clock
	ahead  bool      // the last reading was ahead of the broker's time
	held   bool
}

// NewShardClock returns a clock for one opening of a shard.
func (c *Clock) NewShardClock() *ShardClock { return &ShardClock{broker: c} }

// Start sets the time of the log's last append in Unix microseconds, or zero if the log is empty.
// If held is true, the time counts on from there. An empty log counts on from the broker's time.
func (c *ShardClock) Start(lastAppend int64, held bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.base = lastAppend
	c.baseAt = c.broker.cfg.Interval()
	c.held = held
	if held && lastAppend == 0 {
		c.base, _ = c.broker.timesAt(c.baseAt)
	}
}

// Release ends a hold, and returns the shard's time just before and after that.
func (c *ShardClock) Release() (held, now int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	mono := c.broker.cfg.Interval()
	held = c.running(mono)
	c.held = false
	c.ahead = true // so that it does not go back
	return held, c.follow(mono)
}

// Unconfirmed is [Clock.Unconfirmed].
func (c *ShardClock) Unconfirmed() bool { return c.broker.Unconfirmed() }

// Now returns the shard's time in Unix microseconds. It is never below the last append time, and
// never decreases.
func (c *ShardClock) Now() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	mono := c.broker.cfg.Interval()
	if c.held {
		return c.running(mono)
	}
	return c.follow(mono)
}

// follow returns the shard's time, and takes the broker's as the base unless that is behind.
func (c *ShardClock) follow(mono time.Time) int64 {
	brokers, _ := c.broker.timesAt(mono)
	now := c.at(brokers, mono)
	c.ahead = now > brokers
	if !c.ahead {
		c.base = brokers
		c.baseAt = mono
	}
	return now
}

// Skew returns how far the shard's time is ahead of [Clock.Wall].
func (c *ShardClock) Skew() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	mono := c.broker.cfg.Interval()
	brokers, wall := c.broker.timesAt(mono)
	now := c.at(brokers, mono)
	if c.held {
		now = c.running(mono)
	}
	return time.Duration(now-wall) * time.Microsecond
}

// at returns the shard's time, given the broker's time and the monotonic clock.
func (c *ShardClock) at(brokers int64, mono time.Time) int64 {
	if !c.ahead && brokers >= c.base {
		return brokers
	}
	return max(brokers, c.running(mono))
}

// running returns the time that has been counted on from the base.
func (c *ShardClock) running(mono time.Time) int64 {
	elapsed := mono.Sub(c.baseAt).Microseconds()
	return c.base + elapsed - elapsed/100
}
