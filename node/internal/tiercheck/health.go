// SPDX-License-Identifier: Apache-2.0

package tiercheck

import (
	"time"

	"margay.dev/internal/brokerapi"
)

// Brokers notice an outage of the whole store, and its end, at different times. These delays exceed the
// differences, so no broker has lost the store while another still, or already, counts as able to use it.
// Such an outage therefore moves no leader.
const (
	lostAfter  = healthyInterval + watchTimeout + 5*time.Second
	settleTime = faultyInterval + watchTimeout + 3*time.Second
)

// health sums up the checks of a store. The zero value means that there was none.
type health struct {
	passed    bool      // the latest check has passed
	problem   error     // why the latest check has failed
	lostAt    time.Time // when the present series of failures makes the store lost
	settledAt time.Time // when the present series of passes makes the store usable
}

// note records a check.
func (h *health) note(now time.Time, err error) {
	switch {
	case err != nil && h.problem == nil:
		h.lostAt = now.Add(lostAfter)
	case err == nil && h.problem != nil:
		h.settledAt = now.Add(settleTime)
	}
	h.passed = err == nil
	h.problem = err
}

func (h health) access(now time.Time) brokerapi.StoreAccess {
	switch {
	case h.passed && !now.Before(h.settledAt):
		return brokerapi.StoreUsable
	case h.problem != nil && !now.Before(h.lostAt):
		return brokerapi.StoreLost
	}
	return brokerapi.StoreDoubtful
}

func (c *Checker) note(err error) {
	inUse := c.cfg.InUse()
	c.mu.Lock()
	defer c.mu.Unlock()
	if !inUse { // a store that awaits its first owner is not lost
		c.health = health{passed: err == nil}
		return
	}
	c.health.note(time.Now(), err)
}

func (c *Checker) state() health {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.health
}

// Access reports whether the broker should lead tiered shards. It does not block.
func (c *Checker) Access() brokerapi.StoreAccess { return c.state().access(time.Now()) }

// expiring is a store that can tell from a read of its owner that a rule deletes its objects.
type expiring interface{ Expiry() error }

// Problem returns the fault that the latest check has found, or nil. It does not block.
func (c *Checker) Problem() error {
	err := c.state().problem
	if store, ok := c.cfg.Store.(expiring); ok && err == nil {
		return store.Expiry()
	}
	return err
}
