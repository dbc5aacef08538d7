// SPDX-License-Identifier: Apache-2.0

package stream

import (
	"margay.dev/broker/shard"
	"margay.dev/wire"
)

// report queues a Progress frame with the part's position, unless it equals the previous one.
func (s *Subscription) report(p *part, v shard.View) {
	f := wire.Progress{Shard: p.id, Next: p.next, Mark: v.Ceiling, Generation: v.Generation}
	// The whole frame counts: a filtered subscriber learns its lag only from Mark.
	if p.hasReported && f == p.reported {
		return
	}
	p.reported = f
	p.hasReported = true
	s.out = wire.AppendFrame(s.out, 0, &f)
}

// progress sends an idle subscriber its resume position, which is never ahead of undelivered records.
func (s *Subscription) progress() {
	for _, p := range s.parts {
		v := p.shard.View()
		// The subscriber queues each new position, so those need credit. A new mark takes no memory.
		if p.live && !s.outOfCredit() {
			s.passUndelivered(p)
		}
		s.report(p, v)
	}
}

// passUndelivered moves a live part to the hub's position, and reports whether it did. It does not while
// deliveries are queued.
func (s *Subscription) passUndelivered(p *part) bool {
	// Offsets since the last delivery were skipped, filtered out, or dropped and reported here.
	pos, lost, caught := p.shard.Hub().Caught(s.queue)
	if caught {
		s.gap(p, lost.From, lost.To, wire.GapDropped)
		p.next = max(p.next, pos.Offset)
		p.seq = max(p.seq, pos.Sequence) // or a later catch-up would read the passed batches again
	}
	return caught
}

// reportSkips sends the position of each part that has caught up after a skip. If no record follows the skip,
// the subscriber would otherwise seem to lag until it has been idle for [ProgressEvery].
func (s *Subscription) reportSkips() {
	for _, p := range s.parts {
		if !p.skipped {
			continue
		}
		caughtUp := s.ends && p.next >= p.until
		if p.live {
			caughtUp = s.passUndelivered(p)
		}
		if !caughtUp {
			continue
		}
		p.skipped = false
		s.report(p, p.shard.View())
	}
}
