// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"margay.dev/controlplane/internal/placement"
	"margay.dev/internal/brokerapi"
	"margay.dev/internal/bytesize"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

const (
	// sizesLife is how long measured sizes serve for plans that copy.
	sizesLife = 10 * time.Second
	// freeSpaceDelay bounds how long a heartbeat's free space trails the disk. The broker queries its
	// disk once a second, and samples its status once a second.
	freeSpaceDelay = 4 * time.Second
	// A destination that a move has filled takes no copy for minRest. Each repetition doubles that.
	minRest, maxRest = time.Minute, time.Hour
	// reliefPause is the time between two rebalances for full disks. It lets a cancellation last.
	reliefPause = 5 * time.Minute
	// fullDiskPause is how long a disk that was full for too long gets no copy from an automatic
	// rebalance. If it fills again and again, its copies therefore leave once.
	fullDiskPause = time.Hour
)

// warningDiskSpace is the [control.StatusWarning.Name] for repairs that wait for disk space.
const warningDiskSpace = "disk_space"

// disks is what the planner remembers of the brokers' disks. It is kept in memory only: an instance
// that restarts may repeat one move that fails. It is safe for concurrent use.
type disks struct {
	mu         sync.Mutex
	transfers  map[control.ShardRef]map[string]time.Time // when each copy was last seen arriving or leaving
	rests      map[string]restPeriod
	measured   time.Time        // when the planner last asked for sizes
	freeThen   map[string]int64 // each broker's free space at that time
	nextRelief time.Time        // when to look for a rebalance that relieves a full disk
	overfull   []string         // from the latest plan
	shortage   placement.Shortage
}

type restPeriod struct {
	until  time.Time
	length time.Duration
}

func newDisks() *disks {
	return &disks{
		transfers: map[control.ShardRef]map[string]time.Time{}, rests: map[string]restPeriod{}, freeThen: map[string]int64{},
	}
}

// inTransit returns the brokers on which a copy of the shard is being written, or is to be deleted.
func inTransit(r *brokerapi.Replication) []string {
	if r.Move == nil {
		return r.Retired
	}
	nodes := slices.Concat(r.Members, r.Move.To)
	nodes = slices.DeleteFunc(nodes, func(node string) bool { return r.Counts(node) && slices.Contains(r.Move.To, node) })
	return append(nodes, r.Retired...)
}

// addSizes completes the planner's input with the last known sizes and with what c.disks remembers.
func (c *Coordinator) addSizes(cluster *placement.Cluster) {
	c.measurements.mu.RLock()
	defer c.measurements.mu.RUnlock()
	known := &c.measurements.known
	d := c.disks
	d.mu.Lock()
	defer d.mu.Unlock()
	arrived, left := map[string]int64{}, map[string]int64{}
	for i := range cluster.Shards {
		s := &cluster.Shards[i]
		u, measured := known.shards[s.Ref()]
		if s.Unmeasured = !measured; s.Unmeasured || s.InMemory {
			continue
		}
		s.Bytes = u.Bytes
		for node, seen := range d.transfers[s.Ref()] {
			switch set := placement.Set(s.Assignment); {
			case time.Since(seen) > freeSpaceDelay || slices.Contains(inTransit(set), node):
			case set.Counts(node):
				arrived[node] += s.Bytes
			default:
				left[node] += s.Bytes
			}
		}
	}
	for i := range cluster.Brokers {
		b := &cluster.Brokers[i]
		b.Arrived, b.Left = arrived[b.ID], left[b.ID]
		b.Resting = time.Now().Before(d.rests[b.ID].until)
	}
}

// remember records a plan and its input.
func (d *disks) remember(cluster placement.Cluster, result placement.Result) {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Now()
	d.overfull, d.shortage = result.Overfull, result.Shortage
	if cluster.Rebalance && len(result.Overfull) > 0 {
		d.nextRelief = now.Add(reliefPause)
	}
	d.noteTransfers(cluster.Shards, result.Start, now)
	maps.DeleteFunc(d.rests, func(_ string, r restPeriod) bool { return now.Sub(r.until) > maxRest })
	for _, node := range result.Filled {
		if last := d.rests[node]; !now.Before(last.until) { // several moves may end for one cause
			length := wait.Double(last.length, minRest, maxRest)
			d.rests[node] = restPeriod{now.Add(length), length}
		}
	}
}

func (d *disks) noteTransfers(shards []placement.Shard, started []placement.Goal, now time.Time) {
	for ref, nodes := range d.transfers {
		maps.DeleteFunc(nodes, func(_ string, seen time.Time) bool { return now.Sub(seen) > freeSpaceDelay })
		if len(nodes) == 0 {
			delete(d.transfers, ref)
		}
	}
	note := func(a brokerapi.Assignment) {
		for _, node := range inTransit(placement.Set(a)) {
			if d.transfers[a.Ref()] == nil {
				d.transfers[a.Ref()] = map[string]time.Time{}
			}
			d.transfers[a.Ref()][node] = now
		}
	}
	for _, s := range shards {
		note(s.Assignment)
	}
	for _, g := range started { // a small copy may be complete before the next plan
		note(start(g).Assignment)
	}
}

// claimMeasurement reports whether the shards must be measured before a plan is used. If so, it
// assumes that the caller measures them.
func (d *disks) claimMeasurement(cluster placement.Cluster, result placement.Result) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	needsSizes := result.Shortage.Shards > 0 || slices.ContainsFunc(result.Start, copies)
	due := needsSizes && time.Since(d.measured) >= sizesLife
	free := map[string]int64{}
	for _, b := range cluster.Brokers {
		if !b.FreeKnown {
			continue
		}
		free[b.ID] = b.Free
		then, seen := d.freeThen[b.ID]
		if !seen {
			d.freeThen[b.ID] = b.Free
		} else if change := max(b.Free-then, then-b.Free); change > then/10 {
			due = true
		}
	}
	if due {
		d.measured, d.freeThen = time.Now(), free
	}
	return due
}

// copies reports whether a move sends a copy to a broker.
func copies(g placement.Goal) bool {
	set := placement.Set(g.Shard)
	return slices.ContainsFunc(g.To, func(node string) bool { return !set.Holds(node) })
}

// needsRelief reports whether a rebalance should be scheduled, because it would relieve a full disk.
func (d *disks) needsRelief(cluster placement.Cluster) bool {
	if cluster.Rebalance || cluster.RebalanceAfter <= 0 {
		return false
	}
	d.mu.Lock()
	due := len(d.overfull) > 0 && !time.Now().Before(d.nextRelief)
	if due {
		d.nextRelief = time.Now().Add(sizesLife)
	}
	d.mu.Unlock()
	cluster.Rebalance = true
	return due && placement.Plan(cluster).Relieves
}

// isOverfull reports whether the latest plan found a broker's volume above the limit.
func (d *disks) isOverfull(node string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	_, found := slices.BinarySearch(d.overfull, node)
	return found
}

// warnings reports the repairs that wait for space. A failed check would change the exit code of
// `margay status`.
func (d *disks) warnings() []control.StatusWarning {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := d.shortage
	if s.Shards == 0 {
		return nil
	}
	subject, remedy := fmt.Sprint(s.Shards, " shards wait"), "add a broker or disk space, shorten retention"
	if s.Shards == 1 {
		subject = "1 shard waits"
	}
	if s.Tiered {
		remedy += ", lower --local-max-bytes of the tiered streams"
	}
	reason := fmt.Sprintf("%s for disk space, with %s left to copy: %s, or raise --max-fill (cluster.max_fill on joined nodes); see `margay move list`",
		subject, bytesize.Round(s.Bytes), remedy)
	return []control.StatusWarning{{Name: warningDiskSpace, Reason: reason}}
}
