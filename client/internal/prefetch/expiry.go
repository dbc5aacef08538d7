// SPDX-License-Identifier: Apache-2.0

package prefetch

import (
	"time"

	"margay.dev/wire"
)

// clockLag is the part of the elapsed time, as a divisor, by which a shard's time may fall behind this
// machine's. A shard slows its time by 1% to correct it.
const clockLag = 64

// shardClock is a lower bound on a shard's time. It needs no synchronized clocks: it counts on from a
// broker's reading with the monotonic clock. It must never be ahead, or the consumer would release messages
// that the broker redelivers at once.
type shardClock struct {
	reading int64     // Unix microseconds
	at      time.Time // when it arrived; zero if there is none
}

// observe takes a reading, unless an earlier one gives a later time. So a reading that was delayed, as in the
// socket of a stopped process, does not set the clock back.
func (c *shardClock) observe(reading int64, now time.Time) {
	if reading >= c.time(now) {
		c.reading, c.at = reading, now
	}
}

// time returns the shard's time in Unix microseconds, or 0 if it is unknown.
func (c *shardClock) time(now time.Time) int64 {
	if c.at.IsZero() {
		return 0
	}
	elapsed := now.Sub(c.at).Microseconds()
	return c.reading + elapsed - elapsed/clockLag
}

// nextExpired reports whether the next record of d must no longer be started.
func (d *delivery) nextExpired(now time.Time) bool {
	for len(d.expiries) > 0 && int(d.expiries[0].Index) <= d.taken {
		d.expires = d.expiries[0].At
		d.expiries = d.expiries[1:]
	}
	return d.expires != 0 && d.expires <= d.shard.clock.time(now)
}

// ShardTime takes a broker's reading of a shard's time.
func (l *Lane) ShardTime(f *wire.ShardTime, now time.Time) {
	if s := l.shard(f.Shard); s != nil {
		s.clock.observe(f.Now, now)
	}
}

// Expires returns when the message's TTL or its call's deadline ends, or zero if that is unknown or never.
func (c *Claim) Expires(now time.Time) time.Time {
	shardNow := c.from.shard.clock.time(now)
	if c.expires == 0 || shardNow == 0 {
		return time.Time{}
	}
	return now.Add(time.Duration(c.expires-shardNow) * time.Microsecond)
}
