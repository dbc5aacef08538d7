// SPDX-License-Identifier: Apache-2.0

// Package clusterstate holds what a broker's replicas share in a cluster: sessions with peers, promises,
// the newest assignments, leases, the broker's fitness to lead, and reports for the control plane.
//
// Each replica of a replicated shard has an [Entry]. The package calls neither the replicas nor the
// host. It queues their input and wakes them.
package clusterstate

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/broker/internal/clock/brokertime"
	"margay.dev/broker/internal/disk/diskhealth"
	"margay.dev/broker/internal/disk/diskspace"
	"margay.dev/broker/internal/disk/logstore"
	"margay.dev/broker/internal/replication/lineage"
	"margay.dev/broker/internal/replication/peersession"
	"margay.dev/broker/internal/replication/promise"
	"margay.dev/broker/internal/shards/shardloop"
	"margay.dev/broker/replica"
	"margay.dev/internal/brokerapi"
	"margay.dev/storage"
	"margay.dev/wire/control"
)

// Ref names a shard.
type Ref = control.ShardRef

// ReviewInterval is how often [Cluster.Tick] must be called. Silence is counted in reviews, so a
// broker that was itself paused does not blame its peers.
const ReviewInterval = diskhealth.ReviewInterval

// unfitReviews is for how many reviews elections avoid a broker after a disk error.
const unfitReviews = 100

// abandonedReviews is the interval between searches for shards that this process should lead and does not.
const abandonedReviews = 10

// ClusterConfig configures a [Cluster].
type ClusterConfig struct {
	Dir         *storage.Dir
	Incarnation brokerapi.Incarnation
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

// Cluster is one broker's part of a cluster. A transport connects it to its peers.
//
// It is safe for concurrent use. Nothing waits for a disk or a shard while it holds the cluster's
// lock, so a stalled disk does not delay leases. A batch and its ack pass without that lock, unless a
// link is congested or a follower lags.
type Cluster struct {
	cfg       ClusterConfig
	Resources // the broker's resources; set by [Cluster.Attach]
	promises  *promise.Store
	witness   *lineage.Witness
	changed   chan struct{} // a heartbeat is due
	doubts                  // notes of the writes made in doubt; set by [Cluster.Attach]

	catalogVersion atomic.Uint64 // latest catalog version that the host has received
	receivers      sync.Map      // the same as entries, for readers without mu
	liveUntil      atomic.Int64  // time on the lease clock until which the broker counts as having live traffic

	mu         peersession.Mutex
	peers      *peersession.Table
	entries    map[Ref]*Entry
	reports    Reports
	remnants   map[Ref]brokerapi.Remnant // what remains on disk of each copy that counts as lost
	kept       []keptReport              // recent additions to lost/
	reviews    int                       // calls of Review so far
	unfit      string                    // the last disk fault
	unfitUntil int                       // the review at which that fault stops counting
	stopping   bool                      // the broker is handing over its shards
	copyRate   int64                     // current value of [ClusterConfig.CopyRate]
	copiedTill time.Duration             // time on the lease clock until which the copy rate is used up
	self       fitness                   // this broker's fitness to lead
	needsTime  bool                      // a replica waits for the broker's first time
	abandoned  map[Ref]bool              // shards that this process should lead and does not; see resignAbandoned
	pace       *diskhealth.Pace          // compares the disk's waits with those of the peers
	testDue    chan struct{}             // a disk test is due
	links      linkState
	assignments
}

// Resources is what a [Cluster] uses of its broker. All of it is safe for concurrent use.
type Resources struct {
	Node    string
	Log     *slog.Logger
	Wall    func() time.Time
	Time    *brokertime.Clock
	Space   *diskspace.Space
	Disk    *diskhealth.Monitor
	Shipped prometheus.Counter // counts the bytes of batches sent to peers
	Roles   *RoleLog
	Runner  *shardloop.Runner
	Woken   chan struct{} // wakes the host's loop

	StoreAccess func() brokerapi.StoreAccess
}

// Attach gives the cluster its broker's resources. It precedes every other use of the cluster.
func (c *Cluster) Attach(r Resources) {
	c.Resources = r
	c.pace = r.Disk.NewPace()
	c.doubts = doubts{heldTime: c.openDoubts(heldTimeFile), unvouched: c.openDoubts(unvouchedFile)}
}

// Open reads the broker's promises and assignments. It returns a [*storage.CorruptError] if they are lost.
func Open(cfg ClusterConfig) (*Cluster, error) {
	promises, err := promise.Open(cfg.Dir.FS(), cfg.Dir.Path())
	if err != nil {
		return nil, err
	}
	c := &Cluster{
		cfg: cfg, promises: promises, changed: make(chan struct{}, 1),
		copyRate: cfg.CopyRate,
		entries:  map[Ref]*Entry{},
		remnants: map[Ref]brokerapi.Remnant{},
	}
	c.testDue = make(chan struct{}, 1)
	c.loadAssignments()
	c.witness = lineage.OpenWitness(cfg.Dir, cfg.Incarnation)
	c.peers = peersession.New(peersession.Config{Broker: localBroker{c}, Lock: &c.mu, Boot: cfg.Boot})
	return c, nil
}

// SetNodes updates the peers from the catalog.
func (c *Cluster) SetNodes(nodes []brokerapi.Node) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.peers.SetNodes(c.Node, nodes)
}

// Undialed returns the peers to which this broker has no outbound session, in order of name.
func (c *Cluster) Undialed() (nodes []brokerapi.Node) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.peers.Undialed()
}

// Tick runs one review: it pings the peers, detects silent ones, and compares their clocks and disks
// with this broker's. It is unrelated to the tick of a schedule.
func (c *Cluster) Tick() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reviews++
	if c.reviews%abandonedReviews == 0 {
		c.resignAbandoned()
	}
	c.Time.Review(c.peers.Len())
	c.reviewDisk()
	c.reviewLinks()
	c.reviewFitness() // after the time, the disk and the links, on which it depends
	c.peers.Tick(c.ping)
	reviews := c.reviews
	c.mu.AfterUnlock(func() { c.Roles.WriteIfDue(c.Log, reviews) })
}

// DiskFailed makes elections avoid this broker for a while.
func (c *Cluster) DiskFailed(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unfit = logstore.FaultText(c.cfg.Dir, err)
	c.unfitUntil = c.reviews + unfitReviews
	c.reviewFitness()
}

// wakeLeaders makes every leader look at its sessions and its lease again. The caller holds mu.
func (c *Cluster) wakeLeaders() {
	for _, entry := range c.entries {
		if entry.leading.Load() != 0 {
			entry.wake.Signal()
		}
	}
}

// leaseEnd returns the time until which a majority will not replace the leader of a generation.
func (c *Cluster) leaseEnd(ref Ref, generation uint64, set *brokerapi.Replication) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.peers.LeaseEnd(ref, generation, set)
}

// FollowerSpace describes the disks of the followers.
func (c *Cluster) FollowerSpace(set *brokerapi.Replication) peersession.FollowerSpace {
	return c.peers.FollowerSpace(set)
}

// Boot reads the lease clock.
func (c *Cluster) Boot() time.Duration { return c.cfg.Boot() }

// Incarnation returns the identity of this process.
func (c *Cluster) Incarnation() brokerapi.Incarnation { return c.cfg.Incarnation }

// ReplicaConfig returns the configuration of a replica's core, as far as the cluster knows it.
func (c *Cluster) ReplicaConfig(ref Ref) replica.Config {
	stored := c.promises.Get(ref)
	started := c.Boot() // an earlier replica in this process may have granted a lease
	return replica.Config{
		Shard: ref, Node: c.Node, StartID: c.cfg.Incarnation.StartID, Started: started, Window: c.cfg.Window,
		Disk: c.cfg.Incarnation.Disk, Promised: stored.Promised, Record: stored.Record,
	}
}

// liveFor is how long after a leader's append the broker counts as having live traffic.
const liveFor = time.Second

// NoteAppend records that one of the broker's leaders has appended batches.
func (c *Cluster) NoteAppend() {
	until := int64(c.cfg.Boot() + liveFor)
	if until-c.liveUntil.Load() > int64(liveFor/10) { // all cores share this word, so it is seldom written
		c.liveUntil.Store(until)
	}
}

// HasLiveTraffic reports whether one of the broker's leaders has lately appended batches.
func (c *Cluster) HasLiveTraffic() bool { return int64(c.cfg.Boot()) < c.liveUntil.Load() }
