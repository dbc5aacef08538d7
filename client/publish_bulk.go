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
// second connection after a batch above bulkBatch, or when the shared one has too many bytes unanswered:
//
//  1. The stream dials the bulk connection, and continues to publish within the shared connection's limit.
//     If the dial fails, for example at a quota, the shard stays.
//  2. Once the dial has succeeded, the stream is superseded. It sends no further batch.
//  3. When no response is outstanding, run closes the stream. No batch can then overtake an earlier one,
//     and none needs a resend.
//  4. run opens a new stream, on the bulk connection if that still exists.
//
// A failure at any step is an ordinary loss of the stream.

// reservePoll is how often a lane checks whether the responses of other lanes have made space for its batch.
const reservePoll = 5 * time.Millisecond

// bulkMove is a stream's state on the shared connection. On any other, it stays empty.
type bulkMove struct {
	dialing atomic.Bool // step 1 is running, or has succeeded

	// Under lane.mu.
	reserved []reservation // batches that await a response, oldest first
	blocked  bool          // the next batch waits for space on the connection
}

// reservation is a batch's part of the connection's unanswered bytes.
type reservation struct {
	ticket uint64
	size   int64
}

// reserve reports whether the connection takes a batch now. After a success, the caller must call
// [publishStream.assign] or [publishStream.unreserve]. The caller holds the lane's mu.
func (s *publishStream) reserve(size int64) bool {
	s.move.blocked = s.conn.Shared() && !s.conn.ReservePublish(size)
	if s.move.blocked {
		s.dialBulk()
	}
	return !s.move.blocked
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

// dialBulk starts step 1, unless the stream has left the shared connection. Only run calls it.
func (s *publishStream) dialBulk() {
	if !s.conn.Shared() || s.move.dialing.Swap(true) {
		return
	}
	ctx, cancel := context.WithTimeout(s.l.p.ctx, s.conn.Waits().Timeout())
	// The dial outlasts the stream, which may end first to leave a shared lane.
	s.l.p.c.router.DialBulk(ctx, s.target, func(connected bool) {
		defer cancel()
		if !connected {
			<-ctx.Done() // a refused credential fails at once, and every batch would dial again
			s.move.dialing.Store(false)
			return
		}
		s.superseded.Store(true)
		wait.Signal(s.l.wake)
	})
}
