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
// While the broker's time is [Clock.Unconfirmed], the shard's time is held: it counts on from the last
// append, which is never later than the true time, so nothing expires early.
//
// A ShardClock is safe for concurrent use.
type ShardClock struct {
	broker *Clock

	mu     sync.Mutex
	base   int64     // the last broker time that was followed, at first the last append time (us)
	baseAt time.Time // when that was, on the monotonic clock
	ahead  bool      // the last reading was ahead of the broker's time
}

// NewShardClock returns a clock for one opening of a shard.
func (c *Clock) NewShardClock() *ShardClock { return &ShardClock{broker: c} }

// Start sets the time of the log's last append in Unix microseconds, or zero if the log is empty.
func (c *ShardClock) Start(lastAppend int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.base = lastAppend
	c.baseAt = c.broker.cfg.Interval()
}

// Unconfirmed is [Clock.Unconfirmed]. Work that starts a timer must be refused meanwhile, because the
// shard's time jumps forward afterwards.
func (c *ShardClock) Unconfirmed() bool { return c.broker.Unconfirmed() }

// Now returns the shard's time in Unix microseconds. It is never below the last append time, and
// never decreases.
func (c *ShardClock) Now() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	mono := c.broker.cfg.Interval()
	if c.isHeld() {
		c.ahead = true // it must not go back when the hold ends
		return c.running(mono)
	}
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
	held := c.isHeld() // first, because an offset that is read before the hold ends is unconfirmed
	brokers, wall := c.broker.timesAt(mono)
	now := c.at(brokers, mono)
	if held {
		now = c.running(mono)
	}
	return time.Duration(now-wall) * time.Microsecond
}

// isHeld reports whether the shard's time ignores the broker's. An empty log has no time to count on
// from, and nothing that could expire.
func (c *ShardClock) isHeld() bool { return c.base != 0 && c.broker.Unconfirmed() }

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
