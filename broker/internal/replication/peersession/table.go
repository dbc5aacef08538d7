// SPDX-License-Identifier: Apache-2.0

// Package peersession tracks a broker's connections to the other brokers, and what they show about
// each peer: whether it is alive, which leases it has granted, and how its disk is doing.
//
// Every broker dials every other, so a [Peer] has up to two [Session] values. On the outbound one, this
// broker sends pings and the requests of the shards that it leads. On the inbound one, it responds as
// a follower. Package peer is the transport below; package clusterstate routes the messages to replicas.
//
// Liveness is tracked per broker, so an idle shard needs no timer and no message. Silence is counted
// in ticks, so a broker that was itself paused does not blame its peers.
//
// The caller holds [Config.Lock] for every call, unless a method says otherwise. That lock also guards
// the caller's replicas, so no wake-up is lost between reading a peer's state and waiting for a change.
// The methods that each batch calls need no lock. They read atomic fields, which change only under the
// lock. Store such a field before waking the replicas, or one may read the old value and keep waiting.
package peersession

import (
	"fmt"
	"iter"
	"maps"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"margay.dev/broker/internal/disk/diskhealth"
	"margay.dev/broker/replica"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

const (
	unreachableTicks = 10 // ticks of silence before a peer is reported
	disconnectTicks  = 20 // ticks of silence before a session is closed
	absentTicks      = 90 // ticks of silence before a peer is absent; Kafka's broker.session.timeout.ms
)

// Broker is the local broker. The table calls it with the lock held, so it must not block.
type Broker interface {
	// WakeLeaders makes every leader look at its sessions and its lease again.
	WakeLeaders()
	// WakeElectors makes every replica check whether it should campaign or vote.
	WakeElectors()
	// ReachabilityChanged reports a change of [Peer.Unreachable].
	ReachabilityChanged(node string, unreachable bool)
	// DiskFull reports whether the broker's disk is down to its reserve. It is called without the lock.
	DiskFull() bool
	// Assignment returns the newest known assignment of a shard, for an announcement.
	Assignment(control.ShardRef) (brokerapi.Assignment, bool)
}

// Config configures a [Table]. All fields are required.
type Config struct {
	Broker Broker
	Lock   *Mutex               // the table takes it only in methods that are called without it
	Boot   func() time.Duration // the lease clock
}

// Table holds the other registered brokers.
type Table struct {
	cfg      Config
	peers    map[string]*Peer
	byName   atomic.Pointer[map[string]*Peer] // a copy of peers that is never modified
	sessions uint64                           // number of sessions so far
	ticks    int                              // number of ticks so far
}

// New returns a table without peers.
func New(cfg Config) *Table {
	t := &Table{cfg: cfg, peers: map[string]*Peer{}}
	t.publishPeers()
	return t
}

func (t *Table) publishPeers() { t.byName.Store(new(maps.Clone(t.peers))) }

// Peer is the state of one other broker.
type Peer struct {
	table             *Table
	node              brokerapi.Node
	incarnation       brokerapi.Incarnation // the latest accepted
	outbound, inbound atomic.Pointer[Session]
	earlierPing       time.Duration // last ping on any closed inbound session

	sincePing, sincePong int // in ticks
	unreachable          bool
	alive                bool

	// From its last pong.
	unfit          bool
	hasStore       bool
	catalogVersion uint64
	delay          time.Duration
	hasPonged      bool
	linkRate       uint64
}

// Name returns the peer's node name.
func (p *Peer) Name() string { return p.node.ID }

// Outbound returns the session that this broker dialed, or nil. It needs no lock.
func (p *Peer) Outbound() *Session { return p.outbound.Load() }

// Inbound returns the session that the peer dialed, or nil. It needs no lock.
func (p *Peer) Inbound() *Session { return p.inbound.Load() }

// Unreachable reports whether either direction has been silent for a second.
func (p *Peer) Unreachable() bool { return p.unreachable }

// Absent reports whether either direction has been silent for nine seconds, which is more than a pause.
func (p *Peer) Absent() bool { return max(p.sincePing, p.sincePong) >= absentTicks }

// CatalogVersion returns the version in the peer's last pong.
func (p *Peer) CatalogVersion() uint64 { return p.catalogVersion }

// LacksStore reports whether the peer is not known to be able to use the store of tiered logs.
func (p *Peer) LacksStore() bool { return !p.hasStore }

// Disk returns what the peer has reported about its disk.
func (p *Peer) Disk() diskhealth.PeerDisk {
	current := p.Outbound() != nil && !p.unreachable
	return diskhealth.PeerDisk{Known: p.hasPonged && current, Delay: p.delay, Unfit: p.unfit}
}

// Status returns the peer as an election sees it.
func (p *Peer) Status() replica.Broker {
	b := replica.Broker{StartID: p.incarnation.StartID, Alive: p.alive, Unfit: p.unfit, Hung: p.Disk().Hangs()}
	if p.Inbound() != nil {
		b.Inbound = p.Inbound().id
	}
	return b
}

// Len returns the number of peers, connected or not.
func (t *Table) Len() int { return len(t.peers) }

// Peer returns the peer with the given name, or nil. It needs no lock.
func (t *Table) Peer(node string) *Peer { return (*t.byName.Load())[node] }

// All returns the peers in no fixed order. Use [Table.Sorted] to send or log.
func (t *Table) All() iter.Seq[*Peer] { return maps.Values(t.peers) }

// Sorted returns the peers in order of name, so that a simulation is repeatable.
func (t *Table) Sorted() []*Peer {
	peers := make([]*Peer, 0, len(t.peers))
	for _, name := range slices.Sorted(maps.Keys(t.peers)) {
		peers = append(peers, t.peers[name])
	}
	return peers
}

// Outbound returns the session that this broker dialed to node, or nil. It needs no lock.
func (t *Table) Outbound(node string) *Session {
	if p := t.Peer(node); p != nil {
		return p.Outbound()
	}
	return nil
}

// Undialed returns the peers to which this broker has no outbound session, in order of name.
func (t *Table) Undialed() (nodes []brokerapi.Node) {
	for _, p := range t.Sorted() {
		if p.Outbound() == nil {
			nodes = append(nodes, p.node)
		}
	}
	return nodes
}

// SetNodes updates the peers from the catalog. self is the name of this broker.
func (t *Table) SetNodes(self string, nodes []brokerapi.Node) {
	defer t.publishPeers() // a new peer has no session yet, and a removed one no longer
	for _, n := range nodes {
		if n.ID == self {
			continue
		}
		if t.peers[n.ID] == nil {
			t.peers[n.ID] = &Peer{table: t}
		}
		p := t.peers[n.ID]
		// Compare with the catalog's last entry, not with the last accepted run: a peer that restarted
		// during an outage is ahead of the catalog.
		if p.node.Incarnation != n.Incarnation {
			p.meet(n.Incarnation) // the control plane has compared it with the previous one
		}
		p.node = n
	}
	if len(t.peers) < len(nodes) { // nodes includes this broker, so none was removed
		return
	}
	for _, p := range t.Sorted() {
		if !slices.Contains(nodes, p.node) {
			p.meet(brokerapi.Incarnation{})
			delete(t.peers, p.node.ID)
		}
	}
}

// Admit returns the peer if the given run of it may connect. It refuses a peer that is not registered,
// or whose data directory was wiped or restored: that one has forgotten its logs and its promises.
func (t *Table) Admit(node string, incarnation brokerapi.Incarnation) (*Peer, error) {
	p := t.peers[node]
	if p == nil {
		return nil, fmt.Errorf("broker %q is not registered with the control plane", node)
	}
	if !incarnation.Continues(p.incarnation) {
		return nil, fmt.Errorf("the data directory of broker %q was replaced or restored; the broker must register with the control plane first", node)
	}
	return p, nil
}

// Connect starts a session with an admitted run of the peer, replacing any earlier one in that direction.
func (p *Peer) Connect(incarnation brokerapi.Incarnation, outbound bool, link Link) *Session {
	t := p.table
	p.meet(incarnation)
	t.sessions++ // an id is never reused, so nothing meant for an old session reaches this one
	s := &Session{peer: p, id: replica.Session{Peer: p.node.ID, ID: t.sessions}, link: link}
	if outbound {
		p.Outbound().Close()
		p.outbound.Store(s)
	} else {
		p.Inbound().Close()
		p.inbound.Store(s)
	}
	t.cfg.Broker.WakeElectors()
	return s
}

// meet records a peer's incarnation and ends the sessions with its previous process.
func (p *Peer) meet(incarnation brokerapi.Incarnation) {
	if incarnation == p.incarnation {
		return
	}
	p.incarnation = incarnation
	p.alive = false // until the new process sends a ping
	p.unfit = false
	p.hasStore = false
	p.table.cfg.Broker.WakeElectors()
	p.Outbound().Close()
	p.Inbound().Close()
}

// CloseAll ends every session.
func (t *Table) CloseAll() {
	for _, p := range t.Sorted() {
		p.Outbound().Close()
		p.Inbound().Close()
	}
}

// Tick detects silent peers, and sends the others the result of ping.
func (t *Table) Tick(ping func() Ping) {
	t.ticks++
	for _, p := range t.Sorted() {
		p.sincePing++
		p.sincePong++
		p.checkReachable()
		if p.sincePing >= unreachableTicks {
			p.setAlive(false)
		}
		p.Outbound().countSilence()
		p.Inbound().countSilence()
		if s := p.Outbound(); s != nil {
			s.SendAfterUnlock(ping().Message())
			s.expireGrant()
			s.flushAnnouncements()
		}
	}
}

func (p *Peer) checkReachable() {
	unreachable := max(p.sincePing, p.sincePong) >= unreachableTicks
	if unreachable != p.unreachable {
		p.unreachable = unreachable
		p.table.cfg.Broker.ReachabilityChanged(p.node.ID, unreachable)
	}
}

// setAlive records whether the peer's current process sends pings.
func (p *Peer) setAlive(alive bool) {
	if p.alive != alive {
		p.alive = alive
		p.table.cfg.Broker.WakeElectors()
	}
}

// LastPing returns the latest time at which a ping on an inbound session may have renewed a lease. A
// voter waits from then on, so the result may be too late but never too early.
func (t *Table) LastPing(id replica.Session) time.Duration {
	p := t.peers[id.Peer]
	switch {
	case p == nil: // it was removed from the cluster, and its record with it
		return t.cfg.Boot()
	case p.Inbound() != nil && p.Inbound().id == id:
		return p.Inbound().lastPing
	}
	return p.earlierPing
}

// LeaseEnd returns the time until which a majority will not replace the leader of a generation.
func (t *Table) LeaseEnd(ref control.ShardRef, generation uint64, set *brokerapi.Replication) time.Duration {
	ends := make([]time.Duration, 0, 8)
	t.eachFollower(set, func(s *Session) { ends = append(ends, s.leaseEnd(ref, generation)) })
	return replica.Quorum(ends, set.Majority())
}

// FollowerSpace describes the disks of a shard's followers.
type FollowerSpace struct {
	Free, Full int    // connected followers with and without free space
	LeastSpare int64  // the lowest [Pong.DiskSpare]; math.MaxInt64 if none is known
	Absent     string // a follower that has no session, or has sent no pong on it; "" if there is none
}

// FollowerSpace returns what the followers of a set have last reported. It needs no lock.
func (t *Table) FollowerSpace(set *brokerapi.Replication) FollowerSpace {
	space := FollowerSpace{LeastSpare: math.MaxInt64}
	for _, node := range set.Members {
		p := t.Peer(node)
		if p == nil || !set.Counts(node) { // this broker, a removed one, or a member without a copy
			continue
		}
		s := p.Outbound()
		if s == nil {
			space.Absent = node
			continue
		}
		if s.diskFull.Load() {
			space.Full++
		} else {
			space.Free++
		}
		if spare := s.diskSpare.Load(); spare == 0 {
			space.Absent = node
		} else {
			space.LeastSpare = min(space.LeastSpare, spare)
		}
	}
	return space
}

// AnyDiskFull reports whether a connected peer's disk is full.
func (t *Table) AnyDiskFull() bool {
	for _, p := range t.peers {
		if p.Outbound() != nil && p.Outbound().diskFull.Load() {
			return true
		}
	}
	return false
}

// eachFollower visits the outbound sessions to the members that count towards a majority.
func (t *Table) eachFollower(set *brokerapi.Replication, visit func(*Session)) {
	for _, node := range set.Members {
		if s := t.Outbound(node); s != nil && set.Counts(node) {
			visit(s)
		}
	}
}
