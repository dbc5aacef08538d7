// SPDX-License-Identifier: Apache-2.0

package client

import (
	"time"

	"margay.dev/client/internal/window"
)

// take returns the batches to write now. Only the open batch waits for the broker's window, because
// the others cannot grow. A stream is exempt until it has stored a batch: a shard that is opening
// says nothing about the broker's load. The caller holds mu.
func (l *lane) take(s *publishStream, now time.Time) (items []*item) {
	s.notBefore = l.line.Extended(now)
	s.move.blocked = false
	for l.line.Ready(now) && (l.line.Unwritten() > 0 || l.open != nil) {
		l.paced = l.mustPace(now)
		if l.paced {
			break
		}
		size := l.nextBatch().charged
		if !s.reserve(size, now) {
			break
		}
		counted := l.line.Unwritten() == 0 && s.share != nil && s.useful.Load()
		if l.held = counted && !s.share.Reserve(now); l.held {
			s.unreserve(size)
			break
		}
		if l.line.Unwritten() == 0 {
			l.seal()
		}
		it, ok := l.line.Take(now)
		if !ok { // a named producer has stopped
			s.unreserve(size)
			if counted {
				s.share.Cancel(now)
			}
			break
		}
		if counted {
			s.share.Sent(it.Ticket)
		}
		s.assign(it.Ticket, size)
		l.pace.Sent(it.Ticket, now)
		items, s.taken = append(items, it), it.Ticket
	}
	return items
}

// nextBatch returns the oldest unwritten batch, or nil if there is none. The caller holds mu.
func (l *lane) nextBatch() *flight {
	if queued := l.line.Unwritten(); queued > 0 {
		return l.line.Items()[l.line.Len()-queued].Value
	}
	return l.open
}

// mustPace reports whether the next batch must wait although the line's window has space. The caller
// holds mu.
func (l *lane) mustPace(now time.Time) bool {
	if l.p.cfg.external || l.line.Outstanding() < window.Narrow {
		return false
	}
	next := l.nextBatch()
	// Large batches fill the link without a wider window. A sealed one gains nothing by waiting.
	return next.charged > bulkBatch || next == l.open && now.Before(l.pace.Due())
}

// adjustWindow passes an acknowledgement to the pace. The caller holds mu.
func (l *lane) adjustWindow(ticket uint64, now time.Time) {
	if !l.p.cfg.external {
		l.pace.Stored(ticket, now)
		l.line.SetWindow(l.pace.Limit())
	}
}
