// SPDX-License-Identifier: Apache-2.0

package host

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/broker/internal/brokertime"
	"margay.dev/broker/internal/diskhealth"
	"margay.dev/broker/internal/diskspace"
	"margay.dev/broker/internal/heartbeat"
	"margay.dev/broker/internal/lineage"
	"margay.dev/broker/internal/peersession"
	"margay.dev/broker/internal/promise"
	"margay.dev/broker/internal/rolelog"
	"margay.dev/broker/internal/shardloop"
	"margay.dev/storage"
	"margay.dev/wire/control"
	"margay.dev/wire/control/brokerapi"
)

// TickInterval is how often [Cluster.Tick] must be called. Silence is counted in ticks, so a broker
// that was itself paused does not blame its peers.
const TickInterval = diskhealth.ReviewInterval

// unfitTicks is for how many ticks elections avoid a broker after a disk error.
const unfitTicks = 100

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
	// CatalogVouched, if set, reports whether the host has applied every deletion that the control plane
	// has confirmed. It must not block.
	CatalogVouched func() bool
}

// Cluster is the state that a broker's replicas share: sessions with peers, promises, and reports for
// the control plane. Pass it to one [Host] as [Config.Cluster]. A transport connects it to its peers.
//
// It is safe for concurrent use. Nothing waits for a disk or a shard while it holds the cluster's
// lock, so a stalled disk does not delay leases.
type Cluster struct {
	cfg             ClusterConfig
	brokerResources               // set by [New]
	started         time.Duration // when this process opened the cluster, on the lease clock
	promises        *promise.Store
	witness         *lineage.Witness
	changed         chan struct{} // a heartbeat is due
	doubts                        // set by [New]

	catalogVersion atomic.Uint64 // latest catalog version that the host has received
	switched       atomic.Bool   // some shard elects its leader
	liveUntil      atomic.Int64  // time on the lease clock until which the broker counts as having live traffic

	mu         sync.Mutex
	peers      *peersession.Table
	replicas   map[Ref]*Replica
	reports    heartbeat.Reports
	remnants   map[Ref]control.Remnant // what remains on disk of each copy that counts as lost
	leaderless []control.Resignation   // shards whose leader is connected but does not replicate; see findLeaderless
	kept       []keptReport
	ticks      int
	unfit      string        // the last disk fault
	unfitUntil int           // the tick at which that fault stops counting
	stopping   bool          // the broker is handing over its shards
	copiedTill time.Duration // time on the lease clock until which the copy rate is used up
	self       fitness
	needsTime  bool         // a replica waits for the broker's first time
	abandoned  map[Ref]bool // shards that this process should lead and does not; see resignAbandoned
	pace       *diskhealth.Pace
	testDue    chan struct{} // a disk test is due
	links      linkState
	assignments
}

// brokerResources is what a [Cluster] uses of its broker. All of it is safe for concurrent use.
type brokerResources struct {
	node    string
	log     *slog.Logger
	wall    func() time.Time
	time    *brokertime.Clock
	space   *diskspace.Space
	disk    *diskhealth.Monitor
	metrics *metrics
	roles   *rolelog.Log
	runner  *shardloop.Runner
	woken   chan struct{} // wakes the host's loop

	storeAccess func() brokerapi.StoreAccess
}

// attach gives the cluster its broker's resources. It precedes every other use of the cluster.
func (c *Cluster) attach(r brokerResources) {
	c.brokerResources = r
	c.pace = r.disk.NewPace()
	c.doubts = doubts{heldTime: c.openDoubts(heldTimeFile), unvouched: c.openDoubts(unvouchedFile)}
}

// OpenCluster reads the broker's promises and assignments. It returns a [*storage.CorruptError] if they are lost.
func OpenCluster(cfg ClusterConfig) (*Cluster, error) {
	promises, err := promise.Open(cfg.Dir.FS(), cfg.Dir.Path())
	if err != nil {
		return nil, err
	}
	c := &Cluster{
		cfg: cfg, started: cfg.Boot(), promises: promises, changed: make(chan struct{}, 1),
		replicas: map[Ref]*Replica{},
		remnants: map[Ref]control.Remnant{},
	}
	c.testDue = make(chan struct{}, 1)
	c.loadAssignments()
	c.witness = lineage.OpenWitness(cfg.Dir, cfg.Incarnation)
	c.peers = peersession.New(peersession.Config{Broker: localBroker{c}, Lock: &c.mu, Boot: cfg.Boot})
	return c, nil
}

// setNodes updates the peers from the catalog.
func (c *Cluster) setNodes(nodes []control.Node) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.peers.SetNodes(c.node, nodes)
}

// Undialed returns the peers to which this broker has no outbound session, in order of name.
func (c *Cluster) Undialed() (nodes []control.Node) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.peers.Undialed()
}

// Tick pings the peers, detects silent ones, and compares their clocks and disks with this broker's.
func (c *Cluster) Tick() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ticks++
	if c.ticks%leaderlessTicks == 0 {
		c.findLeaderless()
		c.resignAbandoned()
	}
	c.time.Review(c.peers.Len())
	c.reviewDisk()
	c.reviewLinks()
	c.roles.WriteIfDue(c.log, c.ticks)
	c.reviewFitness() // after the time, the disk and the links, on which it depends
	c.peers.Tick(c.ping)
}

// diskFailed makes elections avoid this broker for a while.
func (c *Cluster) diskFailed(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unfit = faultText(c.cfg.Dir, err)
	c.unfitUntil = c.ticks + unfitTicks
	c.reviewFitness()
}

// wakeLeaders makes every leader look at its sessions and its lease again. The caller holds mu.
func (c *Cluster) wakeLeaders() {
	for _, r := range c.replicas {
		if r.leading.Load() != 0 {
			r.wake.signal()
		}
	}
}

// leaseEnd returns the time until which a majority will not replace the leader of a generation.
func (c *Cluster) leaseEnd(ref Ref, generation uint64, set *control.Replication) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.peers.LeaseEnd(ref, generation, set)
}

// followerSpace counts the connected followers with and without free disk space.
func (c *Cluster) followerSpace(set *control.Replication) (free, full int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.peers.FollowerSpace(set)
}
