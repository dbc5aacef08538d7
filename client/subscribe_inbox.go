// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"sync"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/session"
	"margay.dev/wire/wait"
)

// entryCost is the overhead charged per entry, so that empty entries are bounded too.
const entryCost = 128

type entryKind uint8

const (
	entryRecords entryKind = iota
	entryGap
	entryProgress
)

// entry is a batch, gap or progress report for a subscription's reader.
type entry struct {
	kind  entryKind
	shard *shardState
	batch batch.Batch
	slice batch.Slice // some records of a batch, if the broker sent no whole batch
	// The offsets [from, to) are the records to deliver, or the gap. Progress uses only to.
	from, to   uint64
	generation uint64
	reason     GapReason
	cost       int64
	received   time.Time
}

// appendTime is when the records were appended, in Unix microseconds.
func (e *entry) appendTime() int64 {
	if e.slice != nil {
		return e.slice.AppendTime()
	}
	return e.batch.AppendTime()
}

// inbox is the bounded queue between a subscription's lanes and its reader. If it is full, a lane gets no
// more [laneCredit], or is not read if it has none. The broker's queue then begins to fill.
type inbox struct {
	limit int64
	ready chan struct{} // capacity 1: there may be an entry
	space chan struct{} // capacity 1; signals that space may be free
	// eased is like space, but for waitBelowLimit. It is signaled only when the inbox falls below its limit.
	eased chan struct{}

	mu      sync.Mutex
	entries []entry
	head    int
	held    int64
	closed  bool
}

func newInbox(limit int64) *inbox {
	return &inbox{limit: limit, ready: make(chan struct{}, 1), space: make(chan struct{}, 1), eased: make(chan struct{}, 1)}
}

// waitForSpace waits until size bytes fit. Anything fits an empty inbox.
func (q *inbox) waitForSpace(ctx context.Context, size int64) error {
	for woken := false; ; woken = true {
		q.mu.Lock()
		ok := q.held == 0 || q.held+size+entryCost <= q.limit || q.closed
		q.mu.Unlock()
		if ok {
			if woken {
				wait.Signal(q.space) // another leg may be waiting too
			}
			return nil
		}
		select {
		case <-q.space:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// belowLimit reports whether the reader needs more entries.
func (q *inbox) belowLimit() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.held < q.limit && !q.closed
}

// waitBelowLimit waits until [inbox.belowLimit] holds. It returns false if ctx ends first.
func (q *inbox) waitBelowLimit(ctx context.Context) bool {
	for !q.belowLimit() {
		select {
		case <-q.eased:
		case <-ctx.Done():
			return false
		}
	}
	wait.Signal(q.eased) // another leg may be waiting too
	return true
}

// discard drops all current and future entries.
func (q *inbox) discard() {
	q.mu.Lock()
	q.closed, q.entries, q.head, q.held = true, nil, 0, 0
	q.mu.Unlock()
	wait.Signal(q.space)
}

func (q *inbox) put(e entry) {
	e.cost += entryCost
	q.mu.Lock()
	if q.closed {
		q.mu.Unlock()
		return
	}
	q.entries = append(q.entries, e)
	q.held += e.cost
	q.mu.Unlock()
	wait.Signal(q.ready)
}

func (q *inbox) take() (entry, bool) {
	q.mu.Lock()
	if q.head == len(q.entries) {
		q.mu.Unlock()
		return entry{}, false
	}
	e := q.entries[q.head]
	q.entries[q.head] = entry{}
	q.head++
	q.held -= e.cost
	eased := q.held < q.limit && q.held+e.cost >= q.limit
	more := q.head < len(q.entries)
	switch {
	case !more:
		q.entries, q.head = q.entries[:0], 0
	case q.head >= 1024 && q.head*2 >= len(q.entries):
		n := copy(q.entries, q.entries[q.head:])
		clear(q.entries[n:])
		q.entries, q.head = q.entries[:n], 0
	}
	q.mu.Unlock()
	wait.Signal(q.space)
	if eased {
		wait.Signal(q.eased)
	}
	if more {
		wait.Signal(q.ready) // for another reader of the same subscription
	}
	return e, true
}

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
