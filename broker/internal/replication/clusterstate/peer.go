// SPDX-License-Identifier: Apache-2.0

package clusterstate

import (
	"fmt"

	"margay.dev/broker/internal/replication/peersession"
	"margay.dev/broker/replica"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/wait"
)

// This file connects package [peersession] to the transport, and routes messages to the replicas.

// Link is a transport's connection to a peer. Its methods must not block or call the [Cluster].
type Link = peersession.Link

// PeerSession is one connection with a peer. On an outbound session this broker sends the requests of
// the shards that it leads. On an inbound session it responds as a follower.
type PeerSession struct {
	cluster *Cluster
	session *peersession.Session // guarded by Cluster.mu; nil if the peer was rolled back

	// A peer that was rolled back gets no session. Its link only reports the write count that it lost.
	link   Link
	missed uint64
}

// Connect starts a session with an authenticated peer, replacing any earlier one in that direction.
// It refuses a peer that is not registered, or whose data directory was wiped or restored.
func (c *Cluster) Connect(node string, incarnation brokerapi.Incarnation, outbound bool, link Link) (*PeerSession, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p, err := c.peers.Admit(node, incarnation)
	if err != nil {
		return nil, err
	}
	if err := c.witness.Proof(); err != nil {
		return nil, err // this broker was rolled back, and is about to stop
	}
	switch missed := c.witness.Missed(node, incarnation); {
	case missed != 0 && outbound:
		return nil, fmt.Errorf("the data directory of broker %q was restored from an older snapshot", node)
	case missed != 0: // the peer learns of its rollback only from a pong
		return &PeerSession{cluster: c, link: link, missed: missed}, nil
	}
	s := p.Connect(incarnation, outbound, link)
	if outbound {
		s.SendAfterUnlock(c.ping().Message()) // the pong wakes the leaders
		s.Greet(c.toAnnounce())
	}
	return &PeerSession{cluster: c, session: s}, nil
}

// Close ends the session. The transport calls it when the connection fails. It may be called twice.
func (s *PeerSession) Close() {
	s.cluster.mu.Lock()
	defer s.cluster.mu.Unlock()
	s.session.Close()
}

// Receive takes ownership of a message whose batches have been verified. If done is not nil, it is
// called when the message has been processed, so that the transport can bound its memory.
func (s *PeerSession) Receive(m *replica.Message, done func()) {
	in := Received{Message: m, done: done}
	queued := false
	if s.session == nil {
		s.reportRollback(m)
	} else if entry := s.cluster.dispatch(s.session, m); entry != nil {
		in.From = s.session.ID()
		queued = entry.receive(in)
	}
	if !queued {
		in.Release()
	}
}

func (s *PeerSession) reportRollback(m *replica.Message) {
	if m.Kind == replica.Ping {
		s.link.Send(peersession.Pong{MissedCount: s.missed}.Message())
	}
}

// dispatch handles pings and leases, and returns the member that the message is for, if any. It runs
// on the transport's goroutine, so a replica that waits for its disk delays no lease.
func (c *Cluster) dispatch(s *peersession.Session, m *replica.Message) *Entry {
	if !s.Accepts(m.Kind) {
		return nil
	}
	if m.Election != nil {
		return c.dispatchLocked(s, m)
	}
	if m.Kind != replica.Append {
		heard := s.HearAck(m)
		if !heard {
			return c.dispatchLocked(s, m)
		}
	}
	receiver, _ := c.receivers.Load(m.Shard)
	entry, _ := receiver.(*Entry) // nil if the shard has no replica here
	return entry
}

// dispatchLocked is dispatch for a message that concerns more than one replica.
func (c *Cluster) dispatchLocked(s *peersession.Session, m *replica.Message) *Entry {
	c.mu.Lock()
	defer c.mu.Unlock()
	entry := c.entries[m.Shard]
	switch {
	case !s.Accepts(m.Kind):
		return nil
	case m.Kind == replica.Ping:
		c.receivePing(s, peersession.PingOf(m))
	case m.Kind == replica.Pong:
		pong := peersession.PongOf(m)
		if pong.MissedCount != 0 {
			c.foundRollback(s.Peer().Name(), pong.MissedCount)
			return nil
		}
		c.receivePong(s, pong)
		s.HearResponse(m)
	case m.Kind.IsResponse():
		s.HearResponse(m)
	// No replica can respond, and silence would make the sender wait for a timeout.
	case entry == nil && m.Kind == replica.Probe:
		s.RespondAfterUnlock(m.Refusal(replica.NotMember, 0))
	case entry == nil && (m.Kind == replica.Poll || m.Kind == replica.Vote):
		s.RespondAfterUnlock(m.Absence(c.known[m.Shard]))
	}
	c.receiveAssignment(s.Peer(), m)
	return entry
}

// ping returns the next ping. The caller holds mu.
func (c *Cluster) ping() peersession.Ping {
	return peersession.Ping{
		Sent: c.cfg.Boot(), Steady: c.Time.Steady(), WriteCount: c.witness.Count(), TestDisk: c.pace.Asking(),
		TestLinks: c.links.calling,
	}
}

func (c *Cluster) receivePing(s *peersession.Session, ping peersession.Ping) {
	s.HearPing()
	c.witness.SawPing(s.Peer().Name(), s.Incarnation(), ping.WriteCount)
	if ping.TestDisk {
		c.testDiskForPeer()
	}
	if ping.TestLinks {
		c.links.judge.Join()
	}
	pong := peersession.Pong{
		Sent: ping.Sent, Steady: ping.Steady, CatalogVersion: c.catalogVersion.Load(),
		Delay: c.pace.Delay(), Unfit: c.self.unfit, LacksStore: !c.self.hasStore,
		LinkRate: uint64(c.links.judge.BestExcept(s.Peer().Name())), DiskSpare: max(c.Space.Spare(), 1),
	}
	pong.Wall, pong.Agreed = c.Time.ForPeer()
	s.RespondAfterUnlock(pong.Message())
}

func (c *Cluster) receivePong(s *peersession.Session, pong peersession.Pong) {
	s.HearPong(pong)
	c.Time.HearPeer(s.Peer().Name(), pong.Wall, pong.Agreed, pong.Steady)
	if !c.self.hasTime {
		c.reviewFitness() // an election may be waiting for this clock, and the next review is later
	}
}

// localBroker implements [peersession.Broker]. Its user holds Cluster.mu.
type localBroker struct{ c *Cluster }

func (b localBroker) WakeLeaders()   { b.c.wakeLeaders() }
func (b localBroker) WakeElectors()  { b.c.wakeElectors() }
func (b localBroker) DiskFull() bool { return b.c.Space.KnownFull() }

func (b localBroker) Assignment(ref Ref) (brokerapi.Assignment, bool) {
	a, ok := b.c.known[ref]
	return a, ok
}

func (b localBroker) ReachabilityChanged(node string, unreachable bool) {
	wait.Signal(b.c.changed)
	b.c.mu.AfterUnlock(func() {
		if unreachable {
			b.c.Log.Warn("peer is unreachable", "peer", node)
		} else {
			b.c.Log.Info("peer is reachable", "peer", node)
		}
	})
}

// foundRollback handles a peer's report that an earlier run on this directory reached a count. The
// caller holds mu.
func (c *Cluster) foundRollback(peer string, count uint64) {
	proved := c.witness.Accuse(peer, count)
	if proved {
		c.peers.CloseAll() // no replica may vote or confirm with what it has forgotten
		c.wakeHost()
	}
}

// Disown returns the error that ends the run if the directory was rolled back. c may be nil.
func (c *Cluster) Disown() error {
	if c == nil {
		return nil
	}
	return c.witness.Disown()
}

// SaveCounts saves the write counters.
func (c *Cluster) SaveCounts() { c.witness.Save(c.Disk.Writes(), c.Wall()) }
