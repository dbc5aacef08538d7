// SPDX-License-Identifier: Apache-2.0

// Package coordinator connects the catalog to the brokers: it registers them, collects their
// heartbeats, records elections, places and moves shards, and describes the state of the cluster.
//
// Heartbeats are kept in memory only. Every broker reports to every instance, and every instance
// records elections and plans moves; the catalog's conditional writes decide between them.
package coordinator

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/election"
	"margay.dev/controlplane/internal/placement"
	"margay.dev/controlplane/internal/store"
	"margay.dev/controlplane/internal/traffic"
	"margay.dev/controlplane/leaderrack"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

// Coordinator manages the brokers of one catalog. It is safe for concurrent use.
type Coordinator struct {
	// Opened and Elected count the ends of generations, and the new leaders, that this instance has recorded.
	Opened, Elected atomic.Uint64
	// Moved and Forced count the moves that it has completed and the promotions that it has forced.
	Moved, Forced atomic.Uint64
	// Policy must be set before the first use. A RebalanceAfter of zero turns automatic rebalancing off.
	Policy placement.Policy
	// LeaderRacks names the racks that should lead the logs. It must be set before the first use, if at all.
	LeaderRacks leaderrack.Rules
	// Formats is this instance's range of format versions. It may be changed before the first use.
	Formats control.FormatRange
	// MeasureLocal measures the broker of a single node. It must be set before the first use, if at all.
	MeasureLocal func(context.Context, brokerapi.MeasureOrder) *brokerapi.Measurements
	// LocalUnwell returns those of a single node's shards that are not open or cannot write, and
	// LocalOrphans the logs on its disk. They are set with MeasureLocal.
	LocalUnwell  func([]control.ShardRef) []control.StatusShard
	LocalOrphans func() []control.Orphan
	// AwaitLocal waits until the broker of a single node has applied a version of the catalog. It must be
	// set before the first use, if at all.
	AwaitLocal func(ctx context.Context, version uint64)
	// LocalTier has the broker of a single node carry out an order. It must be set before the first use,
	// if at all.
	LocalTier func(context.Context, brokerapi.TierOrder) brokerapi.TierReport
	// LocalStoreJobs is like LocalTier, for the jobs of a recovery.
	LocalStoreJobs brokerapi.StoreJobs
	// Voters returns the ids of the joined nodes that vote on the catalog. It must be set before the
	// first use, if at all.
	Voters func() []string
	// Behind returns the ids of the joined nodes that do not follow the catalog's leader. It is set with Voters.
	Behind func(context.Context) []string

	store   *store.Store
	log     *slog.Logger
	local   func() brokerapi.Report
	started time.Time
	traffic traffic.History

	measurements *measurements
	disks        *disks
	tier         *tierOrders
	storeJobs    storeJobs
	standbys     heardStandbys

	heardDiverged atomic.Bool // a broker has followed a catalog that this one does not descend from

	latestLocal atomic.Pointer[report]     // a single node's latest report
	restingHead atomic.Pointer[store.Head] // see [Coordinator.notePlan]

	mu      sync.Mutex
	reports map[string]report
	denials map[string]string // why each broker was last denied, if none of its heartbeats has followed
	heard   chan struct{}     // closed and replaced on every heartbeat
}

// report is a broker's latest heartbeat.
type report struct {
	brokerapi.Report
	head     store.Head
	received time.Time
	since    time.Time // start of the unbroken series of heartbeats that this one belongs to

	fullSince time.Time // start of the series of heartbeats with a full disk; zero if this one has space
	overdueAt time.Time // latest heartbeat by which the disk had been full for [placement.Policy.HealAfter]
}

// noteFullDisk continues the history of the broker's disk from its previous report. A restart or a
// lost heartbeat does not interrupt it, because neither frees space.
func (r *report) noteFullDisk(old *report, policy placement.Policy) {
	r.overdueAt = old.overdueAt
	if !r.unfit() || r.Status == nil || !r.Status.Disk.Full {
		return
	}
	r.fullSince = cmp.Or(old.fullSince, r.received)
	if policy.Overdue(r.fullFor()) {
		r.overdueAt = r.received
	}
}

func (r *report) fullFor() time.Duration {
	if r.fullSince.IsZero() {
		return 0
	}
	return r.received.Sub(r.fullSince)
}

func (r *report) unfit() bool { return r.Unfit != "" || r.Stopping }

// freeSpace returns the disk space above the broker's reserve, and whether the report has that figure.
func (r *report) freeSpace() (bytes int64, known bool) {
	if r.Status == nil {
		return 0, false
	}
	switch d := r.Status.Disk; {
	case d.Full:
		return 0, true
	case d.FreeBytes == 0: // the broker could not query its disk
		return 0, false
	default:
		// Some network file systems report the largest number. The bound keeps sums from overflowing.
		return int64(min(d.FreeBytes-min(d.ReserveBytes, d.FreeBytes), math.MaxInt64/4)), true
	}
}

// New returns a coordinator. For a single node, local returns the report of the broker in the same
// process, and neither [Coordinator.Run] nor [Coordinator.Handler] is needed. For a cluster it is nil.
func New(s *store.Store, log *slog.Logger, local func() brokerapi.Report) *Coordinator {
	return &Coordinator{
		store: s, log: log, local: local, started: time.Now(), reports: map[string]report{}, heard: make(chan struct{}),
		measurements: newMeasurements(), disks: newDisks(), tier: newTierOrders(), denials: map[string]string{},
		Formats: control.SupportedFormats(0),
	}
}

func (c *Coordinator) receive(r report) {
	c.mu.Lock()
	defer c.mu.Unlock()
	old := c.reports[r.Node]
	if old.Incarnation == r.Incarnation && old.Sequence > r.Sequence {
		return
	}
	r.since = r.received
	if old.Incarnation == r.Incarnation && old.unfit() == r.unfit() && r.received.Sub(old.received) < brokerapi.HeartbeatLife {
		r.since = old.since
	}
	r.noteFullDisk(&old, c.Policy)
	c.reports[r.Node] = r
	delete(c.denials, r.Node)
	c.traffic.Add(r.Node, r.Status, r.received)
	close(c.heard)
	c.heard = make(chan struct{})
}

func (c *Coordinator) nextHeartbeat() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.heard
}

// fleet is the latest report of each broker.
type fleet map[string]report

// fleet returns the reports. A single node creates its own now, and examines all its shards for that.
func (c *Coordinator) fleet() fleet {
	if c.local != nil {
		r := report{Report: c.local(), received: time.Now()}
		c.traffic.Add(r.Node, r.Status, r.received)
		c.latestLocal.Store(&r)
		return fleet{r.Node: r}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.reports)
}

// healthyReportLife is a little longer than the time between two samples, each of which creates a report.
const healthyReportLife = 35 * time.Second

// listedFleet returns the reports for a listing. A single node with many logs reuses a recent one, unless
// that has a fault, so that a recovery shows at once. Otherwise it returns the result of current.
func (c *Coordinator) listedFleet(current func() fleet) fleet {
	latest := c.latestLocal.Load()
	switch {
	case latest == nil || time.Since(latest.received) > healthyReportLife:
		return current()
	case latest.Status == nil || latest.Status.Verdict != control.Healthy:
		return current()
	case c.CountLogs(catalog.Query{}) <= catalog.ManyLogs:
		return current()
	}
	return fleet{latest.Node: {Report: latest.Report, received: time.Now()}} // it runs in this process
}

// fleetFor is like fleet, but a single node's report has only the faults of the given logs.
func (c *Coordinator) fleetFor(logs []brokerapi.OrderedLog) fleet {
	return c.fleetForShards(brokerapi.ShardsOf(logs))
}

// fleetForShards is like fleetFor, for single shards.
func (c *Coordinator) fleetForShards(shards []control.ShardRef) fleet {
	if c.local == nil {
		return c.fleet()
	}
	r := report{Measures: true, Status: &control.Status{}, received: time.Now()}
	if c.LocalUnwell != nil {
		r.Status.Shards.Unwell = c.LocalUnwell(shards)
	}
	r.Node = c.localNode()
	return fleet{r.Node: r}
}

// localNode returns the name of a single node's broker.
func (c *Coordinator) localNode() (name string) {
	c.store.Cached(func(st *store.State) {
		for node := range st.Nodes { // there is one
			name = node
		}
	})
	return name
}

// fleetWithOrphans is like fleet, and has a single node list its disk for its report.
func (c *Coordinator) fleetWithOrphans() fleet {
	all := c.fleet()
	if c.LocalOrphans != nil {
		for node, r := range all {
			r.Orphans = c.LocalOrphans()
			all[node] = r
		}
	}
	return all
}

// live returns the reports that are fresh and come from registered processes that follow this
// catalog, rather than one that a restore has replaced.
func (f fleet) live(st *store.State) fleet {
	live := fleet{}
	for node, r := range f {
		if time.Since(r.received) < brokerapi.HeartbeatLife && st.Nodes[node].Incarnation == r.Incarnation && st.Knows(r.head) {
			live[node] = r
		}
	}
	return live
}

func (f fleet) view(st *store.State) *election.View {
	beats := make([]brokerapi.Heartbeat, 0, len(f))
	for _, r := range f {
		beats = append(beats, r.Heartbeat)
	}
	v := election.NewView(st.NodeList(), beats)
	maps.Copy(v.Leads, st.Leads)
	v.Avoid = func(shard control.ShardRef, node string) bool { return f.yieldsForStore(st, shard, node) }
	v.Await = func(shard control.ShardRef, node string) bool {
		return f.expectsStore(node) && st.Logs[shard.Log].Tiered
	}
	return v
}

// suspects returns the brokers that most of the fleet cannot reach.
func (f fleet) suspects() map[string]bool {
	reports, suspects := map[string]int{}, map[string]bool{}
	for _, r := range f {
		for _, peer := range r.Unreachable {
			reports[peer]++
			suspects[peer] = reports[peer] > len(f)/2
		}
	}
	return suspects
}

// presence returns the state of each broker. Missing heartbeats alone do not make one down, because
// it may be this instance that is cut off.
func (c *Coordinator) presence(st *store.State, all, live fleet) map[string]placement.Broker {
	brokers, suspects := make(map[string]placement.Broker, len(st.Nodes)), live.suspects()
	storeWorks := live.anyHasStore()
	for id, n := range st.Nodes {
		b := placement.Broker{ID: id, Rack: n.Rack, Draining: n.Draining, Volume: all[id].Volume}
		b.RecentlyFull = time.Since(all[id].overdueAt) < fullDiskPause
		if r, up := live[id]; up {
			cutOff := suspects[id] && len(r.Unreachable) > 0
			b.Up, b.For, b.Unfit = true, time.Since(r.since), r.unfit() || cutOff
			b.WrongClock = election.WrongClock(&r.Heartbeat) && !r.Stopping && !cutOff
			b.Free, b.FreeKnown = r.freeSpace()
			b.FullFor = r.fullFor()
			b.LacksStore = !live.hasStore(id)
			b.LostStore = storeWorks && r.storeAccess() == brokerapi.StoreLost
		} else if suspects[id] && !c.expected(n) {
			b.Down, b.For = true, min(time.Since(c.started), time.Since(all[id].received), time.Since(n.Registered).Abs())
		}
		brokers[id] = b
	}
	return brokers
}

// expected reports whether a broker may be running although this instance has not heard from it,
// because one of the two has only just started.
func (c *Coordinator) expected(n store.Node) bool {
	return time.Since(c.started) < brokerapi.HeartbeatLife || time.Since(n.Registered).Abs() < brokerapi.HeartbeatLife
}

// maxSkew is the difference between a broker's clock and this instance's that the status reports.
const maxSkew = 500 * time.Millisecond

// BrokerTime returns a time that most live brokers' clocks have passed, or zero if none is live.
func (c *Coordinator) BrokerTime() time.Time {
	var times []time.Time
	c.store.Cached(func(st *store.State) {
		for _, r := range c.fleet().live(st) {
			if r.Status != nil {
				times = append(times, r.Status.Time)
			}
		}
	})
	if len(times) == 0 {
		return time.Time{}
	}
	slices.SortFunc(times, time.Time.Compare)
	return times[(len(times)-1)/2]
}

// usageElsewhere returns the quota usage that brokers other than node have recently reported.
func (c *Coordinator) usageElsewhere(node string) (usage []brokerapi.Usage) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, r := range c.reports {
		if name != node && time.Since(r.received) < brokerapi.HeartbeatLife {
			usage = append(usage, r.Usage...)
		}
	}
	return usage
}
