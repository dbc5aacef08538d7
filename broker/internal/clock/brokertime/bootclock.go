// SPDX-License-Identifier: Apache-2.0

package brokertime

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// bootTolerance is the longest suspension that may go uncounted. It is far below a lease's margin.
	bootTolerance = time.Millisecond
	// maxAge bounds how long a suspension stays hidden if the wall clock is set back by as much.
	maxAge = 10 * time.Millisecond
	// maxTries bounds the attempts to read the clocks together, in case the system call is always slow.
	maxTries = 100
)

// BootClock is the lease clock, which keeps counting while the machine is suspended. It is safe for concurrent
// use, and never goes back.
//
// That clock is the runtime's monotonic clock plus the time spent suspended. A suspension moves the
// wall clock against the monotonic one, and [time.Now] reads both cheaply. To save a system call for each
// reading, the system's clock is read only if those two have moved against each other, or after a short time.
type BootClock struct {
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

// NewBootClock returns a clock that follows system.
func NewBootClock(system func() time.Duration) *BootClock {
	origin := time.Now()
	return newClock(system, func() (wall, monotonic time.Duration) {
		now := time.Now()
		return time.Duration(now.UnixNano()), now.Sub(origin)
	})
}

func newClock(system func() time.Duration, runtime func() (wall, monotonic time.Duration)) *BootClock {
	c := &BootClock{system: system, runtime: runtime}
	c.compare()
	return c
}

// Now returns the time of the system's clock, or at most a millisecond less.
func (c *BootClock) Now() time.Duration {
	wall, monotonic := c.runtime()
	last := c.last.Load()
	if (wall-monotonic-last.wall).Abs() < bootTolerance && monotonic-last.at < maxAge {
		return monotonic + last.system
	}
	last = c.compare()
	return last.at + last.system
}

// compare reads the system's clock.
func (c *BootClock) compare() *comparison {
	c.mu.Lock()
	defer c.mu.Unlock()
	var next comparison
	for range maxTries {
		wall, before := c.runtime()
		system := c.system()
		_, after := c.runtime()
		// The wall clock is the one from before: a suspension after that reading must still show.
		next = comparison{at: after, wall: wall - before, system: system - after}
		if after-before < bootTolerance/10 { // otherwise the thread was held up between the readings
			break
		}
	}
	if last := c.last.Load(); last != nil {
		next.system = max(next.system, last.system)
	}
	c.last.Store(&next)
	return &next
}
