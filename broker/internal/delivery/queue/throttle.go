// SPDX-License-Identifier: Apache-2.0

package queue

import (
	"time"

	"margay.dev/broker/internal/accounting/quota"
)

// recheckQuota is the shortest time after which a throttled pool checks its quota again.
const recheckQuota = 5 * time.Millisecond

// throttle withholds a pool's credit while a quota is exhausted. Delaying the writes instead would
// let claims expire and hold up the responses to settlements.
type throttle struct {
	account   quota.Account
	uncharged int  // credit taken since the last write
	scheduled bool // a timer will wake the waiting shards
}

// withinQuota returns how many more messages the quota allows. If it allows none, the waiting
// shards are woken later. p.mu must be held.
func (p *pool) withinQuota() int {
	t := &p.throttle
	allowed, pause := t.account.Deliverable(p.size)
	if allowed == quota.Unlimited {
		return allowed
	}
	allowed -= max(t.uncharged, p.unsent)
	if allowed <= 0 && !t.scheduled && p.shares > 0 && (pause > 0 || t.uncharged > 0) {
		t.scheduled = true
		time.AfterFunc(max(pause, recheckQuota), func() {
			p.mu.Lock()
			t.scheduled, t.uncharged = false, 0
			p.wake()
		})
	}
	return allowed
}
