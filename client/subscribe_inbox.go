// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"sync"
	"time"

	"margay.dev/wire/batch"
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
