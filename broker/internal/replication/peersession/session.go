// SPDX-License-Identifier: Apache-2.0

package peersession

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/broker/replica"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

// Link is a transport's connection to a peer. Its methods must not block or take the lock.
type Link interface {
	// Send queues a copy of m and reports whether it did. Responses are delivered in order, and so are
	// the requests of one shard, apart from its repair. If one is lost, none after it is delivered.
	Send(m *replica.Message) bool
	// Close ends the connection.
	Close()
}

// Session is one connection with a peer.
type Session struct {
	peer   *Peer
	id     replica.Session
	link   Link
	silent int // ticks since the last ping or pong

	lastPing time.Duration // time of an inbound session's last ping, on the lease clock

	// Of an outbound session. They end with it, because its last responses may have been lost.
	leasesMu    sync.Mutex // guards leases, so that an ack does not need the table's lock
	leases      replica.Leases
	diskFull    atomic.Bool  // the peer's disk, in its last response
	diskSpare   atomic.Int64 // [Pong.DiskSpare] of its last pong; zero before the first, math.MaxInt64 if unknown
	queue       sendQueue
	unannounced []control.ShardRef // shards whose assignment is yet to be sent
}

// ID identifies the session to replicas. It needs no lock.
func (s *Session) ID() replica.Session { return s.id }

// Peer returns the other end.
func (s *Session) Peer() *Peer { return s.peer }

// Incarnation returns the latest accepted run of the peer.
func (s *Session) Incarnation() brokerapi.Incarnation { return s.peer.incarnation }

func (s *Session) lock() *Mutex { return s.peer.table.cfg.Lock }

func (s *Session) broker() Broker { return s.peer.table.cfg.Broker }

// Close ends the session. s may be nil, or closed already.
func (s *Session) Close() {
	if s == nil {
		return
	}
	switch p := s.peer; s {
	case p.Outbound():
		p.outbound.Store(nil)
		s.broker().WakeLeaders()
	case p.Inbound():
		p.inbound.Store(nil)
		p.earlierPing = max(p.earlierPing, s.lastPing) // the peer may still count on that lease
	default:
		return
	}
	s.broker().WakeElectors()
	s.link.Close()
}

// countSilence counts a tick, and closes a session that has been silent for too long. s may be nil.
func (s *Session) countSilence() {
	if s == nil {
		return
	}
	s.silent++
	if s.silent > disconnectTicks {
		s.Close()
	}
}

// Send queues a request on an outbound session, and reports whether it did. It needs no lock.
func (s *Session) Send(m *replica.Message) bool { return s.link.Send(m) }

// SendAfterUnlock is [Session.Send] for a caller that holds the lock, and ignores a refusal.
func (s *Session) SendAfterUnlock(m *replica.Message) {
	s.lock().AfterUnlock(func() { s.Send(m) })
}

// Respond queues a response on an inbound session, and reports whether it did. The caller must not
// hold the lock.
func (s *Session) Respond(m *replica.Message) bool {
	m.DiskFull = s.broker().DiskFull()
	if s.link.Send(m) {
		return true
	}
	// After a dropped refusal, later pongs would renew a revoked lease. A pong may still pass until
	// the session is closed. The follower reads [Table.LastPing] after that, so it counts that ping.
	s.lock().Lock()
	defer s.lock().Unlock()
	s.Close()
	return false
}

// RespondAfterUnlock is [Session.Respond] for a caller that holds the lock.
func (s *Session) RespondAfterUnlock(m *replica.Message) {
	s.lock().AfterUnlock(func() { s.Respond(m) })
}

// Accepts reports whether the session is open, and a message of this kind may arrive on it. It needs
// no lock.
func (s *Session) Accepts(kind replica.Kind) bool {
	if kind.IsResponse() {
		return s == s.peer.Outbound()
	}
	return s == s.peer.Inbound()
}

// HearPing records a ping. Call it before responding, because the pong renews the peer's leases.
func (s *Session) HearPing() {
	p := s.peer
	s.lastPing = p.table.cfg.Boot()
	s.silent = 0
	p.sincePing = 0
	p.checkReachable()
	p.setAlive(true)
}

// HearPong records what a pong reports about the peer. The message is also a response, for
// [Session.HearResponse].
func (s *Session) HearPong(pong Pong) {
	p := s.peer
	s.silent = 0
	p.sincePong = 0
	p.catalogVersion = pong.CatalogVersion
	p.linkRate = pong.LinkRate
	s.diskSpare.Store(cmp.Or(pong.DiskSpare, math.MaxInt64)) // release 0.14 reports none, and must not count as absent
	p.checkReachable()

	hung := p.Disk().Hangs()
	p.hasPonged = true
	p.delay = pong.Delay
	if p.Disk().Hangs() != hung {
		s.broker().WakeLeaders()
	}
	if pong.LacksStore != p.LacksStore() {
		p.hasStore = !pong.LacksStore
		s.broker().WakeLeaders()
	}
	if pong.Unfit != p.unfit {
		p.unfit = pong.Unfit
		s.broker().WakeElectors()
	}
}

// HearResponse records the leases and the disk space that a response reports.
func (s *Session) HearResponse(m *replica.Message) {
	renewed := s.observe(m)
	wasFull := s.diskFull.Swap(m.DiskFull)
	// Leaders hold requests while they lack a lease or space, and nothing else would wake them.
	if renewed || m.DiskFull != wasFull {
		s.broker().WakeLeaders()
	}
}

// HearAck is [Session.HearResponse] for an ack that concerns only its own shard. It needs no lock. If it
// returns false, it has recorded nothing.
func (s *Session) HearAck(m *replica.Message) (heard bool) {
	if m.Kind != replica.Ack || m.DiskFull != s.diskFull.Load() {
		return false
	}
	s.observe(m)
	return true
}

// observe passes a response to the leases. It reports whether a pong has renewed expired ones.
func (s *Session) observe(m *replica.Message) (renewed bool) {
	s.leasesMu.Lock()
	defer s.leasesMu.Unlock()
	renewed = m.Kind == replica.Pong && s.leases.Expired(s.peer.table.cfg.Boot())
	s.leases.Observe(m)
	return renewed
}

func (s *Session) leaseEnd(ref control.ShardRef, generation uint64) time.Duration {
	s.leasesMu.Lock()
	defer s.leasesMu.Unlock()
	return s.leases.Until(ref, generation)
}

// Greet sends the assignments of the given shards on a new outbound session.
func (s *Session) Greet(refs []control.ShardRef) {
	s.unannounced = refs
	s.flushAnnouncements()
}

// Announce sends a shard's newest assignment on an outbound session. s may be nil.
func (s *Session) Announce(ref control.ShardRef) {
	if s != nil && !slices.Contains(s.unannounced, ref) {
		s.unannounced = append(s.unannounced, ref)
		s.flushAnnouncements()
	}
}

// flushAnnouncements sends until the link refuses. The next tick resumes.
func (s *Session) flushAnnouncements() {
	for ; len(s.unannounced) > 0; s.unannounced = s.unannounced[1:] {
		ref := s.unannounced[0]
		a, known := s.broker().Assignment(ref) // read now, so that a delayed announcement is not stale
		if !known {
			continue
		}
		sent := s.Send(&replica.Message{Kind: replica.Announce, Shard: ref, Generation: a.Generation, Election: &replica.Election{Assignment: a}})
		if !sent {
			return
		}
	}
}
