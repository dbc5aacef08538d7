// SPDX-License-Identifier: Apache-2.0

package clusterstate

import "margay.dev/broker/replica"

// This file lets leaders share a congested session. [peersession.Session] keeps the queue.

// sender implements [peersession.Sender].
type sender struct{ m *Member }

func (s sender) Leading() bool { return s.m.leading.Load() != 0 }

func (s sender) Grant() {
	s.m.granted.Store(true)
	s.m.wake.Signal()
}

// MaySend reports whether the leader may send batches. If it may not, it is woken when it may. A
// leader with little to send may overtake the others.
func (m *Member) MaySend(to replica.Session, little bool) bool {
	c := m.cluster
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.outbound(to)
	if s == nil || little && s.MayOvertake(sender{m}, m.ref) {
		return true
	}
	return s.MaySend(sender{m})
}

// Send is [Network.Send] for a member. A leader whose batches do not fit joins the session's queue.
func (m *Member) Send(to replica.Session, message *replica.Message) bool {
	c := m.cluster
	sent := c.Network().Send(to, message)
	if len(message.Batches) == 0 || sent && !m.granted.Load() {
		return sent // without congestion, the lock is not taken again
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.outbound(to); s != nil {
		s.Shipped(sender{m}, sent)
	}
	return sent
}

// Granted reports whether a congested session may be waiting for the member to send. If so, the member
// must try to, and then call [Member.ReturnGrants].
func (m *Member) Granted() bool { return m.granted.Load() }

// ReturnGrants lets the next leaders send if the member did not use its grants.
func (m *Member) ReturnGrants() {
	c := m.cluster
	c.mu.Lock()
	defer c.mu.Unlock()
	m.granted.Store(false)
	c.peers.ReturnGrants(sender{m})
}
