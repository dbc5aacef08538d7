// SPDX-License-Identifier: Apache-2.0

package order

import (
	"slices"
	"time"
)

// A batch on a slow link can miss its deadline although nothing is wrong. With [Config.Stall], a deadline
// therefore passes only after that long without progress. Progress is one of:
//
//   - An acknowledgement of the oldest batch.
//   - Bytes that the connection sends while the oldest batch has yet to reach the shard.
//   - The shard's report that it is replicating over a slow link.
//
// The last two count only for [Config.MaxTransfer]. Without that bound, a batch could be resent after the
// shard has forgotten its producer, and be stored twice.

// Acknowledged counts an acknowledgement as progress. Call it before [Line.Stored]. Only the oldest
// outstanding response counts, because later ones must not hide that it is missing.
//
// A batch whose deadline this postpones is still safe to resend. It follows the acknowledged one, so a
// shard that has forgotten the producer refuses it.
func (l *Line[T]) Acknowledged(ticket uint64, now time.Time) {
	if l.owes(ticket) == 0 {
		l.progress = now
		l.acked = now
	}
}

// Transferring reports that the connection was slowly sending bytes at the given time. That counts as
// progress if the bytes may be those of the oldest batch.
func (l *Line[T]) Transferring(at time.Time) {
	if !at.After(l.progress) || len(l.items) == 0 {
		return
	}
	oldest := l.items[0]
	switch {
	case !oldest.onWire: // the batch is not being sent
	case oldest.held: // the batch has arrived, so the bytes are those of others, perhaps for other shards
	case l.failures > 1, oldest.holds > 1: // resending to a shard that keeps refusing or stalling is no progress
	default:
		l.advance(at)
	}
}

// Waiting records that the batch with the ticket, and all before it, have reached the shard. If the shard
// is replicating, that counts as progress.
func (l *Line[T]) Waiting(ticket uint64, replicating bool, now time.Time) {
	for _, it := range l.items[:l.cursor] {
		if it.onWire && it.Ticket <= ticket && !it.held { // a repeated report must not count as another attempt
			it.held = true
			it.holds++
		}
	}
	if replicating && len(l.items) > 0 {
		l.advance(now)
	}
}

// advance records progress of the oldest batch, within [Config.MaxTransfer].
func (l *Line[T]) advance(at time.Time) {
	limit := later(l.items[0].taken, l.acked).Add(l.cfg.MaxTransfer)
	if at.After(limit) {
		at = limit
	}
	l.progress = later(l.progress, at)
}

// Progress returns when the oldest batch last advanced, or the zero time.
func (l *Line[T]) Progress() time.Time { return l.progress }

// Extended returns when a batch with the given deadline expires, unless there is further progress.
func (l *Line[T]) Extended(deadline time.Time) time.Time {
	if l.cfg.Stall == 0 {
		return deadline
	}
	return later(deadline, l.progress.Add(l.cfg.Stall))
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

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
