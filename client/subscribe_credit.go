// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"sync"

	"margay.dev/wire"
	"margay.dev/wire/session"
)

// Bounds of a lane's window in bytes. Between them, it equals the subscription's receive buffer.
const (
	minLaneWindow = 32 << 10
	maxLaneWindow = 16 << 20
)

// laneCredit limits what a broker sends on a durable subscription's lane. A commit's response and the news
// of a takeover share that lane with the records, so the client must never stop reading it.
//
// The client returns the credit of received frames only while its inbox is below the limit. The inbox
// therefore exceeds the limit by at most a window and the last deliveries of each lane.
type laneCredit struct {
	lane   *session.Lane
	inbox  *inbox
	window int64

	mu       sync.Mutex
	owed     int64 // the part of the window that the broker has used or never had
	granting bool  // a goroutine is in grant
}

// newLaneCredit returns a lane's credit, and the part of it that its Subscribe grants. That is nothing if
// the inbox is full, as for any later credit.
func newLaneCredit(lane *session.Lane, q *inbox) (_ *laneCredit, initial uint32) {
	c := &laneCredit{lane: lane, inbox: q, window: min(max(q.limit, minLaneWindow), maxLaneWindow)}
	if q.belowLimit() {
		return c, uint32(c.window)
	}
	c.owed = c.window
	return c, 0
}

// received counts the bytes of a frame. If it returns true, the caller must start grant on a goroutine.
func (c *laneCredit) received(bytes int64) (mustGrant bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.owed += bytes
	if c.granting || c.owed < c.window/4 {
		return false
	}
	c.granting = true
	return true
}

// grant returns the owed credit once the inbox is below its limit.
func (c *laneCredit) grant(ctx context.Context) {
	if !c.inbox.waitBelowLimit(ctx) {
		return
	}
	c.mu.Lock()
	bytes := c.owed
	c.owed = 0
	c.granting = false
	c.mu.Unlock()
	_ = c.lane.SendFrame(0, &wire.Credit{Bytes: uint32(bytes)}) // the lane's reader reports a broken lane
}

// returnCredit arranges for the broker to get back the credit of a frame that is now in the inbox.
func (s *subscribeLeg) returnCredit(ctx context.Context, st *subscribeStream, bytes int64) {
	if st.credit != nil && st.credit.received(bytes) {
		s.wg.Go(func() { st.credit.grant(ctx) })
	}
}

// awaitSpace delays the reading of a lane without credit until size bytes fit the inbox.
func (s *subscribeLeg) awaitSpace(st *subscribeStream, size int64) error {
	if st.credit != nil {
		return nil
	}
	return s.inbox.waitForSpace(s.receiving, size)
}
