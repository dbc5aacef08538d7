// SPDX-License-Identifier: Apache-2.0

package group

import (
	"slices"

	"margay.dev/wire/batch"
)

// sweep periodically scans the outstanding part of the log, once for all groups, for messages that
// expired while waiting. It does not run while no message can have expired.
type sweep struct {
	at      int64  // start of the next pass (us), or 0
	running uint64 // ID of the scan in flight, or 0
	next    int64  // earliest future expiry seen in this pass, or 0
}

// schedule ensures that a pass starts within SweepEvery.
func (w *sweep) schedule(now int64) {
	if again := now + SweepEvery; w.at == 0 || w.at > again {
		w.at = again
	}
}

// sweepFrom requests the next scan of a pass.
func (s *Groups) sweepFrom(offset uint64) {
	s.scans++
	s.sweep.running = s.scans
	s.fx.Scans = append(s.fx.Scans, Scan{From: offset, id: s.scans})
}

// sweepDue begins a pass when it is time.
func (s *Groups) sweepDue() {
	w := &s.sweep
	if w.at == 0 || s.asOf < w.at || w.running != 0 || s.carried != nil && !s.carried.Ready() {
		return
	}
	w.at, w.next = 0, 0
	if len(s.byID) == 0 {
		return
	}
	s.sweepCarried()
	for _, g := range s.inOrder() {
		for _, o := range sortedKeys(g.parked) {
			s.sweepOne(g, g.itemOfParked(g.parked[o]))
		}
	}
	from := s.end
	for _, g := range s.byID {
		from = min(from, max(g.passed.gap(0), s.start))
	}
	if from >= s.end {
		s.sweepOver()
		return
	}
	s.sweepFrom(from)
}

// sweepCarried checks the relocated messages below the log's start.
func (s *Groups) sweepCarried() {
	if s.carried == nil {
		return
	}
	s.carried.Below(s.start, func(m Message) bool {
		s.sweepMessage(m)
		return true
	})
}

func (s *Groups) sweepMessage(m Message) {
	if m.Expires == 0 {
		return
	}
	for _, g := range s.inOrder() {
		if !g.passed.has(m.Offset) {
			s.sweepOne(g, itemOf(m, g.keyed()))
		}
	}
}

// sweepOne settles a message that has expired, or remembers when it will.
func (s *Groups) sweepOne(g *Group, it item) {
	switch {
	case it.expires == 0:
	case it.expires > s.asOf:
		if w := &s.sweep; w.next == 0 || it.expires < w.next {
			w.next = it.expires
		}
	case g.work != nil && s.claimed(g, it.offset): // check again in the next pass
		s.sweep.next = s.asOf
	default:
		s.expired = append(s.expired, expiredMessage{g, it})
		s.dirty = true
	}
}

// swept checks the batches that a scan returned.
func (s *Groups) swept(x *Scanned) {
	if s.sweep.running != x.Scan.id {
		return
	}
	s.sweep.running = 0
	if x.Err != nil || x.Next <= x.Scan.From {
		s.sweep.schedule(s.asOf)
		return
	}
	var m batch.Meta
	for _, b := range x.Batches {
		if !b.HasOffsets() || !b.Scheduled() {
			continue
		}
		for metas := b.Metas(); ; {
			if ok, err := metas.Next(&m); !ok || err != nil {
				break
			}
			if m.TTL > 0 && metas.Offset() >= s.start {
				s.sweepMessage(MessageOf(&m, metas.Offset(), b.AppendTime()))
			}
		}
	}
	if x.Next < s.end {
		s.sweepFrom(x.Next)
		return
	}
	s.sweepOver()
}

// sweepOver plans the next pass.
func (s *Groups) sweepOver() {
	w := &s.sweep
	if w.next == 0 {
		return
	}
	if again := max(s.asOf+SweepEvery, w.next); w.at == 0 || again < w.at {
		w.at = again
	}
}

// inOrder returns the groups sorted by ID, so that results do not depend on map order.
func (s *Groups) inOrder() []*Group {
	out := make([]*Group, 0, len(s.byID))
	for _, g := range s.byID {
		out = append(out, g)
	}
	slices.SortFunc(out, func(a, b *Group) int {
		if a.id < b.id {
			return -1
		}
		return 1
	})
	return out
}
