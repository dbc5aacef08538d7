// SPDX-License-Identifier: Apache-2.0

package link

import (
	"sync"
	"time"
)

const (
	// lastingOutage is how long a link must fail to connect before that is logged. A restart takes less.
	lastingOutage = 10 * time.Second
	// outageGap is the longest time between two failures of one outage. A link dials only while a caller
	// waits, so it knows nothing about a longer gap.
	outageGap = 30 * time.Second
)

// outage is a link's failures since its last connection.
type outage struct {
	mu          sync.Mutex
	first, last time.Time
	logged      bool
}

// noteFailure records that the link has no connection, and logs a lasting outage once.
func (l *Link) noteFailure(cause error) {
	// Connect returns its own failure, and the shared connection can replace any further one.
	if !l.established.Load() || !l.cfg.Shared {
		return
	}
	o, now := &l.outage, time.Now()
	o.mu.Lock()
	defer o.mu.Unlock()
	if now.Sub(o.last) > outageGap {
		o.first = now
	}
	o.last = now
	if !o.logged && now.Sub(o.first) >= lastingOutage {
		o.logged = true
		l.cfg.Logger.Warn("cannot connect to a broker; retrying", "addresses", l.cfg.Addresses, "error", cause)
	}
}

// noteConnected ends an outage, and logs that if the outage was logged.
func (l *Link) noteConnected(address string) {
	o := &l.outage
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.logged {
		l.cfg.Logger.Info("connected to a broker again", "address", address)
	}
	o.last, o.logged = time.Time{}, false
}
