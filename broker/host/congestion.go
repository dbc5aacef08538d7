// SPDX-License-Identifier: Apache-2.0

package host

import (
	"slices"

	"margay.dev/broker/replica"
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

// sendQueue lists the leaders that wait to send batches over a congested outbound session. Only the
// first may read its log, and only once the link has capacity, so no read is wasted. [Cluster.mu]
// guards it.
type sendQueue struct {
	waiting   []*Replica
	granted   bool // the first may send
	grantedAt int  // in ticks
}

// outbound returns the session with the given id, or nil if it has ended. The caller holds mu.
func (c *Cluster) outbound(id replica.Session) *PeerSession {
	if p := c.peers[id.Peer]; p != nil && p.outbound != nil && p.outbound.id == id {
		return p.outbound
	}
	return nil
}

// MaySend reports whether the leader may send batches. If it may not, it is woken when it may.
func (e replicaEnv) MaySend(to replica.Session) bool {
	e.c.mu.Lock()
	defer e.c.mu.Unlock()
	s := e.c.outbound(to)
	if s == nil || len(s.queue.waiting) == 0 || s.isGranted(e.r) {
		return true
	}
	s.enqueue(e.r)
	return false
}

// Send implements [replica.Network]. A leader whose batches do not fit joins the session's queue.
func (e replicaEnv) Send(to replica.Session, m *replica.Message) bool {
	sent := e.network.Send(to, m)
	if len(m.Batches) == 0 || sent && !e.r.granted.Load() {
		return sent
	}
	e.c.mu.Lock()
	defer e.c.mu.Unlock()
	if s := e.c.outbound(to); s != nil {
		if s.isGranted(e.r) {
			s.grantNext()
		}
		if _, ok := s.link.(drainer); ok && !sent {
			s.enqueue(e.r)
		}
	}
	return sent
}

// returnGrants lets the next leaders send if r did not use its grants. If one arrived too late to be
// used, r has been woken and queues again.
func (c *Cluster) returnGrants(r *Replica) {
	c.mu.Lock()
	defer c.mu.Unlock()
	r.granted.Store(false)
	for _, p := range c.peers {
		if s := p.outbound; s != nil && s.isGranted(r) {
			s.grantNext()
		}
	}
}

func (s *PeerSession) isGranted(r *Replica) bool { return s.queue.granted && s.queue.waiting[0] == r }

func (s *PeerSession) enqueue(r *Replica) {
	if !slices.Contains(s.queue.waiting, r) {
		s.queue.waiting = append(s.queue.waiting, r)
		s.grant()
	}
}

// grantNext ends the first leader's grant.
func (s *PeerSession) grantNext() {
	s.queue.waiting, s.queue.granted = slices.Delete(s.queue.waiting, 0, 1), false
	s.grant()
}

// grant wakes the first waiting leader, now or when the link has capacity.
func (s *PeerSession) grant() {
	q := &s.queue
	if q.granted {
		return
	}
	q.waiting = slices.DeleteFunc(q.waiting, func(r *Replica) bool { return r.leading.Load() == 0 })
	if link, ok := s.link.(drainer); ok && len(q.waiting) > 0 && link.HasCapacity(s.drained) {
		q.granted, q.grantedAt = true, s.cluster.ticks
		q.waiting[0].granted.Store(true)
		signal(q.waiting[0].wake)
	}
}

func (s *PeerSession) drained() {
	s.cluster.mu.Lock()
	defer s.cluster.mu.Unlock()
	s.grant()
}

// expireGrant passes over a leader that has not used its grant in time.
func (s *PeerSession) expireGrant() {
	if s.queue.granted && s.cluster.ticks-s.queue.grantedAt >= grantTicks {
		s.grantNext()
	}
}
