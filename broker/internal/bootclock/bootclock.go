// SPDX-License-Identifier: Apache-2.0

// Package bootclock reads the lease clock, which keeps counting while the machine is suspended,
// without a system call for each reading.
//
// That clock is the runtime's monotonic clock plus the time spent suspended. A suspension moves the
// wall clock against the monotonic one, and [time.Now] reads both cheaply. The system's clock is
// therefore read only if those two have moved against each other, or after a short time.
package bootclock

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// tolerance is the longest suspension that may go uncounted. It is far below a lease's margin.
	tolerance = time.Millisecond
	// maxAge bounds how long a suspension stays hidden if the wall clock is set back by as much.
	maxAge = 10 * time.Millisecond
	// maxTries bounds the attempts to read the clocks together, in case the system call is always slow.
	maxTries = 100
)

// Clock is a lease clock. It is safe for concurrent use, and never goes back.
type Clock struct {
	system  func() time.Duration
	runtime func() (wall, monotonic time.Duration)

	mu   sync.Mutex // serializes changes of last
	last atomic.Pointer[comparison]
}

// comparison is how the clocks differed from the monotonic one at one moment.
type comparison struct {
	at           time.Duration // on the monotonic clock
	wall, system time.Duration
}

// New returns a clock that follows system.
func New(system func() time.Duration) *Clock {
	origin := time.Now()
	return newClock(system, func() (wall, monotonic time.Duration) {
		now := time.Now()
		return time.Duration(now.UnixNano()), now.Sub(origin)
	})
}

func newClock(system func() time.Duration, runtime func() (wall, monotonic time.Duration)) *Clock {
	c := &Clock{system: system, runtime: runtime}
	c.compare()
	return c
}

// Now returns the time of the system's clock, or at most a millisecond less.
func (c *Clock) Now() time.Duration {
	wall, monotonic := c.runtime()
	last := c.last.Load()
	if (wall-monotonic-last.wall).Abs() < tolerance && monotonic-last.at < maxAge {
		return monotonic + last.system
	}
	last = c.compare()
	return last.at + last.system
}

// compare reads the system's clock.
func (c *Clock) compare() *comparison {
	c.mu.Lock()
	defer c.mu.Unlock()
	var next comparison
	for range maxTries {
		wall, before := c.runtime()
		system := c.system()
		_, after := c.runtime()
		// The wall clock is the one from before: a suspension after that reading must still show.
		next = comparison{at: after, wall: wall - before, system: system - after}
		if after-before < tolerance/10 { // otherwise the thread was held up between the readings
			break
		}
	}
	if last := c.last.Load(); last != nil {
		next.system = max(next.system, last.system)
	}
	c.last.Store(&next)
	return &next
}
