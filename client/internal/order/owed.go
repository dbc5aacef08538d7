// SPDX-License-Identifier: Apache-2.0

package order

import (
	"slices"
	"time"
)

// owed is an outstanding response. It occupies the window even if its batch was abandoned, so that
// a slow broker is not sent more.
type owed struct {
	ticket   uint64
	deadline time.Time     // deadline of the batch
	due      time.Time     // zero while the batch is being written
	allowed  time.Duration // the time from the write until due
}

// Written starts the response timers of all batches taken so far.
func (l *Line[T]) Written(now time.Time) {
	for i := len(l.owed) - 1; i >= 0 && l.owed[i].due.IsZero(); i-- {
		o := &l.owed[i]
		asked := min(max(l.Extended(o.deadline).Sub(now), 0), l.cfg.AnswerWait)
		o.allowed = asked + l.cfg.Margin
		o.due = now.Add(o.allowed)
	}
}

// Overdue reports whether a response is so late that it may never arrive. The owner must then call
// Lost and reconnect, or the window would stay closed.
func (l *Line[T]) Overdue(now time.Time) bool {
	due, ok := l.due()
	return ok && !now.Before(due)
}

// due returns when the oldest outstanding response becomes overdue. Responses are due in sending
// order.
func (l *Line[T]) due() (at time.Time, ok bool) {
	if len(l.owed) == 0 || l.owed[0].due.IsZero() {
		return time.Time{}, false
	}
	// A written batch may still wait in the buffers of a thin link.
	return later(l.owed[0].due, l.progress.Add(l.owed[0].allowed)), true
}

// Outstanding returns the number of outstanding responses, including those for abandoned batches.
func (l *Line[T]) Outstanding() int { return len(l.owed) }

// Owed reports whether the response for a ticket is outstanding.
func (l *Line[T]) Owed(ticket uint64) bool { return l.owes(ticket) >= 0 }

func (l *Line[T]) owes(ticket uint64) int {
	return slices.IndexFunc(l.owed, func(o owed) bool { return o.ticket == ticket })
}
