// SPDX-License-Identifier: Apache-2.0

package host

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/broker/internal/diskhealth"
	"margay.dev/broker/internal/promise"
	"margay.dev/broker/replica"
	"margay.dev/storage"
	"margay.dev/wire/control"
)

// TickInterval is how often [Cluster.Tick] must be called. Silence is counted in ticks, so a broker
// that was itself paused does not blame its peers.
const TickInterval = 100 * time.Millisecond

const (
	unreachableTicks = 10  // of silence before a peer is reported
	disconnectTicks  = 20  // of silence before a session is closed
	unfitTicks       = 100 // for which elections avoid a broker after a disk error
)

// ClusterConfig configures a [Cluster].
type ClusterConfig struct {
	Dir         *storage.Dir
	Incarnation control.Incarnation
	// Boot is the lease clock. It must be monotonic and positive, and count while the machine sleeps.
	Boot func() time.Duration
	// Window is the number of bytes in flight to one follower of one shard. The default is 4 MiB.
	Window int
	// CopyRate limits the bytes per second sent to learners and lagging followers, over all shards.
	// The default is 128 MiB. Each of them also gets twice its shard's write rate. A follower that a
	// majority needs is not limited.
	CopyRate int64
	// CatalogCurrent, if set, reports whether the broker is in contact with the control plane. It must
	// not block.
	CatalogCurrent func() bool
}

// Cluster is the state that a broker's replicas share: sessions with peers, promises, and reports for
// the control plane. Pass it to one [Host] as [Config.Cluster]. A transport connects it to its peers.
//
// It is safe for concurrent use. Its methods never wait for a disk or a shard, so a stalled disk
// does not delay leases.
type Cluster struct {
	cfg      ClusterConfig
	host     *Host
	started  time.Duration
	promises *promise.Store
	changed  chan struct{} // a heartbeat is due

	catalogVersion atomic.Uint64 // the latest that the host has received
	switched       atomic.Bool   // some shard elects its leader

	mu         sync.Mutex
	peers      map[string]*peer
	sessions   uint64 // number of sessions so far
	replicas   map[Ref]*Replica
	reports    map[Ref]control.Heartbeat // of the replicas that have something to report
	remnants   map[Ref]control.Remnant   // of the copies that count as lost
	leaderless []control.Resignation     // from findLeaderless
	kept       []keptReport
	ticks      int
	unfit      string // the last disk fault
	unfitUntil int
	stopping   bool
	copiedTill time.Duration // the copy rate is used up until then
	self       fitness
	needsTime  bool         // a replica waits for the broker's first time
	abandoned  map[Ref]bool // from resignAbandoned
	witness    witness
	pace       *diskhealth.Pace
	testDue    chan struct{} // a disk test is due
	assignments
}

// OpenCluster reads the broker's promises and assignments. It returns a [*storage.CorruptError] if they are lost.
func OpenCluster(cfg ClusterConfig) (*Cluster, error) {
	promises, err := promise.Open(cfg.Dir.FS(), cfg.Dir.Path())
	if err != nil {
		return nil, err
	}
	c := &Cluster{
		cfg: cfg, started: cfg.Boot(), promises: promises, changed: make(chan struct{}, 1),
		peers: map[string]*peer{}, replicas: map[Ref]*Replica{}, reports: map[Ref]control.Heartbeat{},
		remnants: map[Ref]control.Remnant{},
	}
	c.testDue = make(chan struct{}, 1)
	c.loadAssignments()
	counts, ok := readCounts(cfg.Dir)
	c.witness = witness{counts: counts, unknown: !ok}
	return c, nil
}

// setNodes updates the peers from the catalog.
func (c *Cluster) setNodes(nodes []control.Node) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range nodes {
		if n.ID == c.host.cfg.Node {
			continue
		}
		if c.peers[n.ID] == nil {
			c.peers[n.ID] = &peer{}
		}
		p := c.peers[n.ID]
		if p.node.Incarnation != n.Incarnation {
			c.meet(p, n.Incarnation) // the control plane has compared it with the previous one
		}
		p.node = n
	}
	if len(c.peers) < len(nodes) { // nodes includes this broker
		return
	}
	for _, p := range c.sortedPeers() {
		if !slices.Contains(nodes, p.node) {
			c.meet(p, control.Incarnation{})
			delete(c.peers, p.node.ID)
		}
	}
}

// Undialed returns the peers to which this broker has no outbound session, in order of name.
func (c *Cluster) Undialed() (nodes []control.Node) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.sortedPeers() {
		if p.outbound == nil {
			nodes = append(nodes, p.node)
		}
	}
	return nodes
}

func (c *Cluster) sortedPeers() []*peer {
	peers := make([]*peer, 0, len(c.peers))
	for _, name := range slices.Sorted(maps.Keys(c.peers)) {
		peers = append(peers, c.peers[name])
	}
	return peers
}

// Tick pings the peers, detects silent ones, and compares their clocks and disks with this broker's.
func (c *Cluster) Tick() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ticks++; c.ticks%leaderlessTicks == 0 {
		c.findLeaderless()
		c.resignAbandoned()
	}
	c.reviewTime()
	c.reviewDisk()
	c.host.roles.writeIfDue(c.host.log, c.ticks)
	c.reviewFitness()
	for _, p := range c.sortedPeers() {
		p.sincePing++
		p.sincePong++
		c.checkReachable(p)
		c.setAlive(p, p.alive && p.sincePing < unreachableTicks)
		for _, s := range []*PeerSession{p.outbound, p.inbound} {
			if s == nil {
				continue
			}
			if s.silent++; s.silent > disconnectTicks {
				s.closeLocked()
			}
		}
		if p.outbound != nil {
			p.outbound.link.Send(c.ping())
			p.outbound.expireGrant()
			p.outbound.flushAnnouncements()
		}
	}
}

func (c *Cluster) checkReachable(p *peer) {
	unreachable := max(p.sincePing, p.sincePong) >= unreachableTicks
	if unreachable == p.unreachable {
		return
	}
	p.unreachable = unreachable
	signal(c.changed)
	if unreachable {
		c.host.log.Warn("peer is unreachable", "peer", p.node.ID)
	} else {
		c.host.log.Info("peer is reachable", "peer", p.node.ID)
	}
}

// diskFailed makes elections avoid this broker for a while.
func (c *Cluster) diskFailed(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unfit, c.unfitUntil = c.host.faultText(err), c.ticks+unfitTicks
	c.reviewFitness()
}

// wakeLeaders makes every leader look at its sessions and its lease again. The caller holds mu.
func (c *Cluster) wakeLeaders() {
	for _, r := range c.replicas {
		if r.leading.Load() != 0 {
			signal(r.wake)
		}
	}
}

// leaseEnd returns the time until which a majority will not replace the leader of a generation.
func (c *Cluster) leaseEnd(ref Ref, generation uint64, set *control.Replication) time.Duration {
	ends := make([]time.Duration, 0, 8)
	c.eachFollower(set, func(s *PeerSession) { ends = append(ends, s.leases.Until(ref, generation)) })
	return replica.Quorum(ends, set.Majority())
}

// followerSpace counts the connected followers with and without free disk space.
func (c *Cluster) followerSpace(set *control.Replication) (free, full int) {
	c.eachFollower(set, func(s *PeerSession) {
		if s.diskFull {
			full++
		} else {
			free++
		}
	})
	return free, full
}

func (c *Cluster) eachFollower(set *control.Replication, f func(*PeerSession)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, node := range set.Members {
		if p := c.peers[node]; p != nil && p.outbound != nil && set.Counts(node) {
			f(p.outbound)
		}
	}
}

// signal wakes the receiver of a channel with capacity one.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
