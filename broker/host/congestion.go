// SPDX-License-Identifier: Apache-2.0

package host

import (
	"margay.dev/broker/internal/peersession"
	"margay.dev/broker/replica"
)

// This file lets leaders take turns on a congested session. [peersession.Session] keeps the queue.

// sender implements [peersession.Sender].
type sender struct{ r *Replica }

func (s sender) Leading() bool { return s.r.leading.Load() != 0 }

func (s sender) Grant() {
	s.r.granted.Store(true)
	s.r.wake.signal()
}

// MaySend reports whether the leader may send batches. If it may not, it is woken when it may.
func (e replicaEnv) MaySend(to replica.Session) bool {
	e.c.mu.Lock()
	defer e.c.mu.Unlock()
	s := e.c.outbound(to)
	if s == nil || e.r.shipsLittle() && s.MayOvertake(sender{e.r}, e.r.Ref) {
		return true
	}
	return s.MaySend(sender{e.r})
}

// shipsLittle reports whether the leader is shipping its opening batch or a small write.
func (r *Replica) shipsLittle() bool {
	size := (&replica.Message{Batches: r.log.recent}).Bytes()
	return !r.leadership.serving || 0 < size && size <= peersession.SmallAppend
}

// Send implements [replica.Network]. A leader whose batches do not fit joins the session's queue.
func (e replicaEnv) Send(to replica.Session, m *replica.Message) bool {
	sent := e.network.Send(to, m)
	if len(m.Batches) == 0 || sent && !e.r.granted.Load() {
		return sent // without congestion, the lock is not taken again
	}
	e.c.mu.Lock()
	defer e.c.mu.Unlock()
	if s := e.c.outbound(to); s != nil {
		s.Shipped(sender{e.r}, sent)
	}
	return sent
}

// returnGrants lets the next leaders send if r did not use its grants.
func (c *Cluster) returnGrants(r *Replica) {
	c.mu.Lock()
	defer c.mu.Unlock()
	r.granted.Store(false)
	c.peers.ReturnGrants(sender{r})
}
