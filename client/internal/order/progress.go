// SPDX-License-Identifier: Apache-2.0

package order

import "time"

// Acknowledged counts an acknowledgement as progress, and precedes [Line.Stored]. Only the oldest
// outstanding response counts, because later ones must not hide that it is missing.
//
// A batch whose deadline this postpones is still safe to resend. It follows the acknowledged one, so a
// shard that has forgotten the producer refuses it.
func (l *Line[T]) Acknowledged(ticket uint64, now time.Time) {
	if l.owes(ticket) == 0 {
		l.progress = now
	}
}

// Transferring counts it as progress that the connection was slowly sending bytes at the given time.
func (l *Line[T]) Transferring(at time.Time) {
	if !at.After(l.progress) || len(l.items) == 0 || !l.items[0].onWire {
		return
	}
	// Resending a batch that the shard keeps refusing is no progress.
	if l.failures > 1 {
		return
	}
	if limit := l.items[0].taken.Add(l.cfg.MaxTransfer); at.After(limit) {
		at = limit
	}
	l.progress = later(l.progress, at)
}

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
