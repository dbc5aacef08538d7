// SPDX-License-Identifier: Apache-2.0

package peer

import (
	"sync"

	"margay.dev/cluster/load"
)

// UnderWay holds the timestamps of messages in flight, for a server that responds in order.
type UnderWay struct {
	done load.Done

	mu     sync.Mutex
	stamps []int64 // a ring
	first  int
	n      int
	failed error // if set, Add fails
}

// NewUnderWay returns a queue with capacity n, which grows if necessary.
func NewUnderWay(n int, done load.Done) *UnderWay {
	return &UnderWay{done: done, stamps: make([]int64, max(n, 1))}
}

// Add adds a timestamp. Call it before sending, because the response may arrive before the send
// returns.
func (u *UnderWay) Add(at int64) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.failed != nil {
		return u.failed
	}
	if u.n == len(u.stamps) {
		grown := make([]int64, 2*u.n)
		copy(grown[copy(grown, u.stamps[u.first:]):], u.stamps[:u.first])
		u.stamps, u.first = grown, 0
	}
	u.stamps[(u.first+u.n)%len(u.stamps)] = at
	u.n++
	return nil
}

// Drop removes the newest timestamp, whose message was not sent. It returns false if Fail has
// already reported that message.
func (u *UnderWay) Drop() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.n == 0 {
		return false
	}
	u.n--
	return true
}

// Len returns the number of messages in flight.
func (u *UnderWay) Len() int {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.n
}

// Tell reports the result of the oldest n messages, grouping equal timestamps.
func (u *UnderWay) Tell(n int, err error) {
	for n > 0 {
		at, k := u.take(n)
		if k == 0 {
			return
		}
		u.done(at, k, err)
		n -= k
	}
}

// take removes up to n of the oldest messages that have the same timestamp.
func (u *UnderWay) take(n int) (at int64, k int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	n = min(n, u.n)
	for k < n && (k == 0 || u.stamps[u.first] == at) {
		at = u.stamps[u.first]
		if u.first++; u.first == len(u.stamps) {
			u.first = 0
		}
		u.n--
		k++
	}
	return at, k
}

// Fail fails all messages in flight, and all later calls of Add.
func (u *UnderWay) Fail(err error) {
	u.mu.Lock()
	u.failed = err
	n := u.n
	u.mu.Unlock()
	u.Tell(n, err)
}
