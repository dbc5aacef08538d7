// SPDX-License-Identifier: Apache-2.0

package host

import (
	"cmp"
	"fmt"
	"time"

	"margay.dev/broker/replica"
	"margay.dev/wire/control"
)

// Link is a transport's connection to a peer. Its methods must not block or call the [Cluster].
type Link interface {
	// Send queues a copy of m and reports whether it did. Messages are delivered in order, except
	// that pings may overtake other requests. If one is lost, none after it is delivered.
	Send(m *replica.Message) bool
	// Close ends the connection.
	Close()
}

// peer is the state of one other broker. [Cluster.mu] guards it.
type peer struct {
	node              control.Node
	incarnation       control.Incarnation // the latest accepted
	outbound, inbound *PeerSession
	earlierPing       time.Duration // last ping on any closed inbound session

	sincePing, sincePong int // in ticks
	unreachable          bool
	alive                bool   // this incarnation has sent a ping within unreachableTicks
	unfit                bool   // in its last pong
	catalogVersion       uint64 // in its last pong; zero from earlier releases

	delay        time.Duration // of its disk, in its last pong
	reportsDelay bool          // false for earlier releases
}

// PeerSession is one connection with a peer. On an outbound session this broker sends the requests of
// the shards that it leads. On an inbound session it responds as a follower.
type PeerSession struct {
	cluster *Cluster
	peer    *peer
	id      replica.Session
	link    Link

	// Guarded by Cluster.mu.
	silent      int // ticks since the last ping or pong
	lastPing    time.Duration
	leases      replica.Leases
	diskFull    bool
	queue       sendQueue
	unannounced []Ref  // shards whose assignment is yet to be sent
	missed      uint64 // a write count that the peer has lost; if set, the session only reports that
}

// Connect starts a session with an authenticated peer, replacing any earlier one in that direction.
// It refuses a peer that is not registered, or whose data directory was wiped or restored.
func (c *Cluster) Connect(node string, incarnation control.Incarnation, outbound bool, link Link) (*PeerSession, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.peers[node]
	if p == nil {
		return nil, fmt.Errorf("broker %q is not registered with the control plane", node)
	}
	if !incarnation.Continues(p.incarnation) {
		return nil, fmt.Errorf("the data directory of broker %q was replaced or restored; the broker must register with the control plane first", node)
	}
	missed := c.witness.missedCount(node, incarnation)
	switch {
	case c.witness.proof != nil:
		return nil, c.witness.proof
	case missed != 0 && outbound:
		return nil, fmt.Errorf("the data directory of broker %q was restored from an older snapshot", node)
	case missed != 0:
		return &PeerSession{cluster: c, peer: p, link: link, missed: missed}, nil
	}
	c.meet(p, incarnation)
	c.wakeElectors()
	c.sessions++
	s := &PeerSession{cluster: c, peer: p, id: replica.Session{Peer: node, ID: c.sessions}, link: link}
	if !outbound {
		p.inbound.closeLocked()
		p.inbound = s
		return s, nil
	}
	p.outbound.closeLocked()
	p.outbound = s
	link.Send(c.ping()) // the pong wakes the leaders
	s.greet()
	return s, nil
}

// meet records a peer's incarnation and ends the sessions with its previous process.
func (c *Cluster) meet(p *peer, incarnation control.Incarnation) {
	if incarnation != p.incarnation {
		p.incarnation, p.alive, p.unfit = incarnation, false, false
		c.wakeElectors()
		p.outbound.closeLocked()
		p.inbound.closeLocked()
	}
}

// Close ends the session. The transport calls it when the connection fails. It may be called twice.
func (s *PeerSession) Close() {
	s.cluster.mu.Lock()
	defer s.cluster.mu.Unlock()
	s.closeLocked()
}

func (s *PeerSession) closeLocked() {
	if s == nil {
		return
	}
	switch p := s.peer; s {
	case p.outbound:
		p.outbound = nil
		s.cluster.wakeLeaders()
	case p.inbound:
		p.inbound, p.earlierPing = nil, max(p.earlierPing, s.lastPing)
	default:
		return
	}
	s.cluster.wakeElectors()
	s.link.Close()
}

// Receive takes ownership of a message whose batches have been verified. If done is not nil, it is
// called when the message has been processed, so that the transport can bound its memory.
func (s *PeerSession) Receive(m *replica.Message, done func()) {
	in := received{s.id, m, done}
	if r := s.dispatch(m); r == nil || !r.receive(in) {
		in.release()
	}
}

// dispatch handles pings and leases, and returns the replica that the message is for, if any.
func (s *PeerSession) dispatch(m *replica.Message) *Replica {
	c, p := s.cluster, s.peer
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case s.missed != 0:
		if m.Kind == replica.Ping {
			s.link.Send(&replica.Message{Kind: replica.Pong, FlushTo: s.missed})
		}
		return nil
	case s == p.outbound && m.Kind == replica.Pong && m.FlushTo != 0:
		c.foundRollback(p.node.ID, m.FlushTo)
		return nil
	case s == p.outbound && m.Kind.IsResponse():
		if m.Kind == replica.Pong {
			c.receivePong(s, m)
		}
		if m.DiskFull != s.diskFull || m.Kind == replica.Pong && s.leases.Expired(c.cfg.Boot()) {
			c.wakeLeaders()
		}
		s.diskFull = m.DiskFull
		s.leases.Observe(m)
	case s != p.inbound || m.Kind.IsResponse():
		return nil
	case m.Kind == replica.Ping:
		s.lastPing, s.silent, p.sincePing = c.cfg.Boot(), 0, 0
		c.checkReachable(p)
		c.setAlive(p, true)
		c.witness.sawPing(p, m.Start)
		if m.Round == pingTestDisk && c.pace.BeginAskedTest() {
			c.startDiskTest()
		}
		s.respond(c.pong(m))
	case m.Kind == replica.Probe && c.replicas[m.Shard] == nil:
		s.respond(m.Refusal(replica.NotMember, 0))
	case (m.Kind == replica.Poll || m.Kind == replica.Vote) && c.replicas[m.Shard] == nil:
		s.respond(m.Absence(c.known[m.Shard]))
	}
	s.receiveAssignment(m)
	return c.replicas[m.Shard]
}

// pongUnfit is the Round of a pong whose sender should lead only if no other broker can.
const pongUnfit = 1

func (c *Cluster) receivePong(s *PeerSession, m *replica.Message) {
	p := s.peer
	s.silent, p.sincePong, p.catalogVersion = 0, 0, m.Written
	c.checkReachable(p)
	c.hearClocks(p.node.ID, m)
	c.hearDelay(p, m)
	if !c.self.hasTime {
		c.reviewFitness()
	}
	if unfit := m.Round == pongUnfit; unfit != p.unfit {
		p.unfit = unfit
		c.wakeElectors()
	}
}

// respond sends on an inbound session. A dropped refusal would let later pongs renew a revoked
// lease, so the session ends if the response cannot be queued. The caller holds Cluster.mu.
func (s *PeerSession) respond(m *replica.Message) bool {
	m.DiskFull = s.cluster.host.space.KnownFull()
	if !s.link.Send(m) {
		s.closeLocked()
		return false
	}
	return true
}

// network implements [replica.Network].
type network struct{ c *Cluster }

func (n network) Outbound(node string) replica.Session {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	if p := n.c.peers[node]; p != nil && p.outbound != nil {
		return p.outbound.id
	}
	return replica.Session{}
}

func (n network) Send(to replica.Session, m *replica.Message) bool {
	n.c.mu.Lock()
	p := n.c.peers[to.Peer]
	if p == nil || m.Kind.IsResponse() {
		defer n.c.mu.Unlock()
		return p != nil && p.inbound != nil && p.inbound.id == to && p.inbound.respond(m)
	}
	s := p.outbound
	n.c.mu.Unlock() // copying batches must not delay other shards
	if s == nil || s.id != to || !s.link.Send(m) {
		return false
	}
	n.c.host.metrics.shipped.Add(float64(m.Bytes()))
	return true
}

func (n network) LastPing(id replica.Session) time.Duration {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	p := n.c.peers[id.Peer]
	if p == nil { // it was removed from the cluster
		return n.c.cfg.Boot()
	}
	if p.inbound != nil && p.inbound.id == id {
		return p.inbound.lastPing
	}
	return p.earlierPing
}

const (
	defaultCopyRate = 128 << 20
	copyBurst       = 20 * time.Millisecond // of unused rate that may be made up for
)

func (n network) Pace(bytes int) time.Duration {
	c := n.c
	c.mu.Lock()
	defer c.mu.Unlock()
	cost := time.Duration(int64(bytes) * int64(time.Second) / cmp.Or(c.cfg.CopyRate, defaultCopyRate))
	c.copiedTill = max(c.copiedTill, c.cfg.Boot()-copyBurst) + cost
	return c.copiedTill
}
