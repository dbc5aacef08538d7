// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"margay.dev/wire/wait"
)

// Publishes begin on the connection that all classes share. A broker without memory budget stops reading
// them, and enough unread bytes would stall that connection's other lanes. A shard therefore moves to a
// second connection for a batch above bulkBatch, or when the shared one has too many bytes unanswered:
//
//  1. The stream dials the bulk connection, and briefly holds its next batch. If the dial fails or is slow,
//     for example at a quota, the shard continues within the shared connection's limit.
//  2. Once the dial has succeeded, the stream is superseded. It sends no further batch.
//  3. When no response is outstanding, run closes the stream. No batch can then overtake an earlier one,
//     and none needs a resend.
//  4. run opens a new stream, on the bulk connection if that still exists.
//
// A failure at any step is an ordinary loss of the stream.
//
// The other shards of that broker follow with their next batch, so that one connection has all publishes.
// Bulk keeps a thin link's queue full. A lone packet of another connection is often dropped there, and
// may be resent only after seconds.

// reservePoll is how often a lane checks whether its blocked batch may be sent.
const reservePoll = 5 * time.Millisecond

// bulkMove is a stream's state on the shared connection. On any other, it stays empty.
type bulkMove struct {
	dialing atomic.Bool // step 1 is running, or has succeeded
	failed  atomic.Bool // a dial has failed

	// Under lane.mu.
	reserved  []reservation // batches that await a response, oldest first
	blocked   bool          // the next batch waits for the bulk connection, or for space on this one
	holdUntil time.Time     // the end of the wait for the bulk connection; zero before it begins
}

// reservation is a batch's part of the connection's unanswered bytes.
type reservation struct {
	ticket uint64
	size   int64
}

// reserve reports whether the connection takes a batch now. After a success, the caller must call
// [publishStream.assign] or [publishStream.unreserve]. The caller holds the lane's mu.
func (s *publishStream) reserve(size int64, now time.Time) bool {
	if !s.conn.Shared() {
		return true
	}
	wantsBulk := size > bulkBatch || s.conn.HasBulk()
	held := wantsBulk && s.awaitsBulk(now)
	s.move.blocked = held || !s.conn.ReservePublish(size)
	if wantsBulk || s.move.blocked {
		s.dialBulk()
	}
	return !s.move.blocked
}

// awaitsBulk reports whether the stream still holds its batches for step 1. It does so only once, so that
// a shard without a bulk connection keeps its rate. The caller holds the lane's mu.
func (s *publishStream) awaitsBulk(now time.Time) bool {
	m := &s.move
	if m.holdUntil.IsZero() {
		waits := s.conn.Waits()
		m.holdUntil = now.Add(waits.Plus(waits.Patience()))
	}
	return now.Before(m.holdUntil) && !m.failed.Load()
}

// unreserve returns the reservation of a batch that is not sent after all.
func (s *publishStream) unreserve(size int64) {
	if s.conn.Shared() {
		s.conn.ReleasePublish(size)
	}
}

// assign keeps a reservation until the ticket's response. The caller holds the lane's mu.
func (s *publishStream) assign(ticket uint64, size int64) {
	if s.conn.Shared() {
		s.move.reserved = append(s.move.reserved, reservation{ticket, size})
	}
}

// release returns the reservation of an answered batch. The caller holds the lane's mu.
func (s *publishStream) release(ticket uint64) {
	m := &s.move
	if i := slices.IndexFunc(m.reserved, func(r reservation) bool { return r.ticket == ticket }); i >= 0 {
		s.conn.ReleasePublish(m.reserved[i].size)
		m.reserved = slices.Delete(m.reserved, i, i+1)
	}
}

// releaseAll returns the reservations of a stream that has ended. The caller holds the lane's mu.
func (s *publishStream) releaseAll() {
	for _, r := range s.move.reserved {
		s.conn.ReleasePublish(r.size)
	}
	s.move.reserved = nil
}

// dialBulk starts step 1 for a stream on the shared connection. Only run calls it.
func (s *publishStream) dialBulk() {
	if s.move.dialing.Swap(true) {
		return
	}
	ctx, cancel := context.WithTimeout(s.l.p.ctx, s.conn.Waits().Timeout())
	// The dial outlasts the stream, which may end first to leave a shared lane.
	s.l.p.c.router.DialBulk(ctx, s.target, func(connected bool) {
		defer cancel()
		if !connected {
			s.move.failed.Store(true)
			<-ctx.Done() // a refused credential fails at once, and every batch would dial again
			s.move.dialing.Store(false)
			return
		}
		s.conn.NoteBulk()
		s.superseded.Store(true)
		wait.Signal(s.l.wake)
	})
}
