// SPDX-License-Identifier: Apache-2.0

package clusterstate

import "margay.dev/broker/replica"

// This file lets leaders share a congested session. [peersession.Session] keeps the queue.

// sender implements [peersession.Sender].
type sender struct{ e *Entry }

func (s sender) Leading() bool { return s.e.leading.Load() != 0 }

func (s sender) Grant() {
	s.e.granted.Store(true)
	s.e.wake.Signal()
}

// MaySend reports whether the leader may send batches. If it may not, it is woken when it may. A
// leader with little to send may overtake the others.
func (e *Entry) MaySend(to replica.Session, little bool) bool {
	c := e.cluster
	if s := c.outbound(to); s == nil || !s.Congested() {
		return true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.outbound(to)
	if s == nil || (little && s.MayOvertake(sender{e}, e.ref)) {
		return true
	}
	return s.MaySend(sender{e})
}

// Send is [Network.Send] for a member. A leader whose batches do not fit joins the session's queue.
func (e *Entry) Send(to replica.Session, message *replica.Message) bool {
	c := e.cluster
	sent := c.Network().Send(to, message)
	if len(message.Batches) == 0 || (sent && !e.granted.Load()) {
		return sent // without congestion, the lock is not needed
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.outbound(to); s != nil {
		s.Shipped(sender{e}, sent)
	}
	return sent
}

// Granted reports whether a congested session may be waiting for the member to send. If so, the member
// must try to, and then call [Entry.ReturnGrants].
func (e *Entry) Granted() bool { return e.granted.Load() }

// ReturnGrants lets the next leaders send if the member did not use its grants.
func (e *Entry) ReturnGrants() {
	c := e.cluster
	c.mu.Lock()
	defer c.mu.Unlock()
	e.granted.Store(false)
	c.peers.ReturnGrants(sender{e})
}
