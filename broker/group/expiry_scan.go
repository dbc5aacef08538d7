// SPDX-License-Identifier: Apache-2.0

package group

import (
	"sort"

	"margay.dev/wire/batch"
)

// expiryScan periodically scans the outstanding part of the log, once for all groups, for messages that
// expired while waiting. It does not run while no message can have expired. It reads only files, and
// leaves the object store to the tier index.
type expiryScan struct {
	env     *env
	groups  *registry
	scanner scanner
	at      int64 // start of the next pass (us), or 0
	next    int64 // earliest future expiry seen in this pass, or 0
	endedAt int64 // end of the latest pass (us)
}

// schedule ensures that a pass starts within SweepEvery.
func (s *expiryScan) schedule() { s.beginBy(s.env.asOf + SweepEvery) }

// beginBy ensures that a pass starts by a time (us).
func (s *expiryScan) beginBy(at int64) {
	if s.at == 0 || s.at > at {
		s.at = at
		s.env.dirty = true // only a turn sets the timer, and a message that no group selects causes none
	}
}

// These delays (us) limit the passes of a full queue.
const (
	hurriedAfterExpiry = 1_000_000 // so that one pass finds the messages that were pushed together
	hurriedAfterPass   = 5_000_000
)

// ExpireSoon has the next pass start soon after the next expiry, instead of up to SweepEvery later. A full queue
// calls it, because expired messages count until a pass has found them.
func (s *Groups) ExpireSoon() {
	scan, expires := s.env.expiryScan, s.env.expiries.fresh.at
	if expires != 0 && scan.at != 0 { // otherwise the pass that is running plans the next
		scan.beginBy(max(expires+hurriedAfterExpiry, scan.endedAt+hurriedAfterPass))
	}
}

// LiveSnapshot is like [Groups.LiveTest], but the function stays as it is, and another goroutine may call it.
func (s *Groups) LiveSnapshot(end uint64) func(offset uint64) bool { return s.liveSet(0, end).has }

// scanFrom requests the next scan of a pass, or ends the pass.
func (s *expiryScan) scanFrom(offset uint64) {
	offset = max(offset, s.env.log.localStart)
	if offset >= s.env.log.end {
		s.finish()
		return
	}
	s.scanner.request(s.env, Scan{From: offset})
}

// blocked reports whether a pass must wait for a scan, for the index of relocated messages, or for the
// read-only mode to end.
func (s *expiryScan) blocked() bool {
	return s.env.readOnly || s.scanner.running() || (s.env.log.relocated != nil && !s.env.log.relocated.Ready())
}

// beginIfDue begins a pass when it is time.
func (s *expiryScan) beginIfDue() {
	if s.at == 0 || s.env.asOf < s.at || s.blocked() {
		return
	}
	s.at, s.next = 0, 0
	if len(s.groups.byID) == 0 {
		return
	}
	s.env.expiries.passBegan()
	s.checkRelocated()
	for _, g := range s.groups.inOrder() {
		for _, o := range sortedKeys(g.parked) {
			s.check(g, g.itemOfParked(g.parked[o]))
		}
	}
	from := s.env.log.end
	for _, g := range s.groups.byID {
		from = min(from, max(g.passed.gap(0), s.env.log.start))
	}
	from = min(from, s.env.router.unmatched.first(s.env.log.start))
	s.scanFrom(from)
}

// checkRelocated checks the relocated messages below the log's start.
func (s *expiryScan) checkRelocated() {
	if s.env.log.relocated == nil {
		return
	}
	var list []Message
	s.env.log.relocated.Below(s.env.log.start, func(m Message) bool {
		if m.Expires != 0 {
			list = append(list, m)
		}
		return true
	})
	s.checkMessages(list)
}

// checkMessages checks messages that have a TTL, in the order of their offsets. A group costs only as
// much as it has of them, because there may be thousands with one key each.
func (s *expiryScan) checkMessages(list []Message) {
	if len(list) == 0 {
		return
	}
	for _, g := range s.groups.inOrder() {
		end := min(list[len(list)-1].Offset+1, g.routedEnd()) // the router schedules a pass for the rest
		g.passed.eachGap(list[0].Offset, end, func(gap span) {
			i := sort.Search(len(list), func(i int) bool { return list[i].Offset >= gap.from })
			for ; i < len(list) && list[i].Offset < gap.to; i++ {
				if g.hides(list[i]) { // a processor's lease must not become a dead letter
					g.skipHidden(list[i])
					continue
				}
				s.check(g, itemOf(list[i], g.keyed()))
			}
		})
	}
	unmatched := &s.env.router.unmatched
	for _, m := range list {
		switch {
		case !unmatched.has(m.Offset):
		case m.Expires > s.env.asOf:
			s.noteExpiry(m.Offset, m.Expires)
		default:
			unmatched.set(m.Offset, false)
		}
	}
}

func (s *expiryScan) noteExpiry(offset uint64, at int64) {
	s.env.expiries.added(offset, at)
	if s.next == 0 || at < s.next {
		s.next = at
	}
}

// check settles a message that has expired, or remembers when it will.
func (s *expiryScan) check(g *Group, it item) {
	switch {
	case it.expires == 0:
	case it.expires > s.env.asOf:
		s.noteExpiry(it.offset, it.expires)
	case g.work != nil && g.claimed(it.offset): // check again in the next pass
		s.noteExpiry(it.offset, it.expires)
	default:
		s.env.expired = append(s.env.expired, expiredMessage{g, it})
		s.env.dirty = true
	}
}

// scanned checks the batches that a scan returned.
func (s *expiryScan) scanned(x *Scanned) {
	if x.failed() { // the next pass is the retry
		s.schedule()
		return
	}
	var list []Message
	var m batch.Meta
	next := s.env.log.start // the earlier ones are deleted, or were checked as relocated
	for offset, appended := range readScheduled(x.Batches, &next, &m) {
		s.env.log.notePriority(m.Priority)
		if m.TTL > 0 {
			list = append(list, MessageOf(&m, offset, appended))
		}
	}
	s.checkMessages(list)
	s.scanFrom(x.Next)
}

// finish plans the next pass.
func (s *expiryScan) finish() {
	s.env.expiries.passEnded()
	s.endedAt = s.env.asOf
	if s.next != 0 {
		s.beginBy(max(s.env.asOf+SweepEvery, s.next))
	}
}

// expiredMessage is a message whose TTL ended while it was waiting, a range of them from the tier index, or a
// hidden record.
type expiredMessage struct {
	group *Group
	item  item
}

// settleExpired appends entries for the messages in env.expired.
func (s *expiryScan) settleExpired() {
	list := s.settleHidden(s.env.expired)
	s.env.expired = nil
	gone := map[*Group][]batch.OffsetRange{}
	touched := map[*Group]bool{}
	var order []*Group
	settle := func(g *Group, offsets ...batch.OffsetRange) {
		if len(gone[g]) == 0 && len(offsets) > 0 {
			order = append(order, g)
		}
		gone[g] = append(gone[g], offsets...)
	}
	for _, x := range list {
		g, it := x.group, &x.item
		if it.to > it.offset+1 {
			// If the group has just turned to dead letters, the tier index finds the messages again, one by one.
			if s.groups.byID[g.id] == g && !g.settings.DeadExpired {
				settle(g, g.expiredRanges(it)...)
			}
			continue
		}
		if s.groups.byID[g.id] != g || !g.outstanding(it.offset) || (g.work != nil && g.claimed(it.offset)) {
			continue
		}
		if g.undecided(it.offset) { // its filter has changed since
			continue
		}
		if it.parked { // it may still be in the delay heap
			touched[g] = true
		}
		if g.holds(it) {
			g.freeLater(it.key)
		}
		if g.settings.DeadExpired {
			g.add(batch.Dead{
				Group: g.id, Offset: it.offset, Attempts: g.parked[it.offset].Attempts, Reason: batch.DeadExpired, At: s.env.asOf,
				AppendTime: it.appended, Key: it.key, Priority: it.level, Error: g.parked[it.offset].Error,
			})
			continue
		}
		settle(g, batch.OffsetRange{From: it.offset, To: it.offset + 1})
	}
	for _, g := range order {
		g.add(batch.Settled{Group: g.id, How: batch.SettledExpired, Ranges: joined(gone[g])})
	}
	for g := range touched {
		g.dropLater()
	}
}
