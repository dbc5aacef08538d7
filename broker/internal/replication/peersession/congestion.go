// SPDX-License-Identifier: Apache-2.0

package peersession

import (
	"slices"
	"sync/atomic"
)

// grantTicks is how long a leader may hold up the others after it was woken, for example while its
// disk hangs.
const grantTicks = 5

// drainer is implemented by a [Link] that reports the state of its queue of requests.
type drainer interface {
	// HasCapacity reports whether the queue can take a message of any size. If it cannot, the link
	// calls wake once it can, from another goroutine. A later call replaces wake.
	HasCapacity(wake func()) bool
}

// Sender is a replica that ships batches. Senders are compared with ==.
type Sender interface {
	// Leading reports whether it still leads.
	Leading() bool
	// Grant wakes it because it may send. It must then call [Session.Shipped] or [Table.ReturnGrants].
	Grant()
}

// sendQueue lists the leaders that wait to send batches over a congested outbound session. Only the
// first may read its log, and only once the link has capacity, so no read is wasted.
type sendQueue struct {
	waiting   []Sender
	granted   bool        // the first may send
	grantedAt int         // in ticks
	congested atomic.Bool // waiting is not empty
}

func (q *sendQueue) setWaiting(waiting []Sender) {
	q.waiting = waiting
	q.congested.Store(len(waiting) > 0)
}

// Congested reports whether any leader waits to send. It needs no lock.
func (s *Session) Congested() bool { return s.queue.congested.Load() }

// MaySend reports whether a leader may send batches. If it may not, it is woken when it may.
func (s *Session) MaySend(leader Sender) bool {
	if len(s.queue.waiting) == 0 || s.isGranted(leader) {
		return true
	}
	s.enqueue(leader)
	return false
}

// Shipped ends a leader's grant after it tried to send batches. If they did not fit, it joins the queue.
func (s *Session) Shipped(leader Sender, sent bool) {
	if s.isGranted(leader) {
		s.grantNext()
	}
	// A link that reports no capacity would never wake the queue.
	if _, drains := s.link.(drainer); drains && !sent {
		s.enqueue(leader)
	}
}

// ReturnGrants lets the next leaders send if this one did not use its grants. If one arrived too late
// to be used, the leader has been woken and queues again.
func (t *Table) ReturnGrants(leader Sender) {
	for _, p := range t.peers {
		if s := p.Outbound(); s != nil && s.isGranted(leader) {
			s.grantNext()
		}
	}
}

func (s *Session) isGranted(leader Sender) bool {
	return s.queue.granted && s.queue.waiting[0] == leader
}

func (s *Session) enqueue(leader Sender) {
	if !slices.Contains(s.queue.waiting, leader) {
		s.queue.setWaiting(append(s.queue.waiting, leader))
		s.grant()
	}
}

// grantNext ends the first leader's grant.
func (s *Session) grantNext() {
	s.queue.setWaiting(slices.Delete(s.queue.waiting, 0, 1))
	s.queue.granted = false
	s.grant()
}

// grant wakes the first waiting leader, now or when the link has capacity.
func (s *Session) grant() {
	q := &s.queue
	if q.granted {
		return
	}
	// A replica that no longer leads would not return its grant.
	q.setWaiting(slices.DeleteFunc(q.waiting, func(leader Sender) bool { return !leader.Leading() }))
	link, drains := s.link.(drainer)
	if !drains || len(q.waiting) == 0 {
		return
	}
	hasCapacity := link.HasCapacity(s.drained)
	if hasCapacity {
		q.granted = true
		q.grantedAt = s.peer.table.ticks
		q.waiting[0].Grant()
	}
}

// drained runs on the link's goroutine.
func (s *Session) drained() {
	s.lock().Lock()
	defer s.lock().Unlock()
	s.grant()
}

// expireGrant passes over a leader that has not used its grant in time.
func (s *Session) expireGrant() {
	if s.queue.granted && s.peer.table.ticks-s.queue.grantedAt >= grantTicks {
		s.grantNext()
	}
}
