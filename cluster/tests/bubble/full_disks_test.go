// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/controlplane"
	"margay.dev/node"
	"margay.dev/wire/control"
)

const (
	zonedReserve   = 128 << 10
	zonedHealAfter = 5 * time.Second
)

// fewSeeds is like [seeds], for a scenario that takes seconds.
func fewSeeds(t *testing.T, scenario func(t *testing.T, b *Bubble)) {
	n := 8
	if testing.Short() {
		n = 1
	}
	for seed := range uint64(cmp.Or(*seedCount, n)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { Run(t, seed, scenario) })
	}
}

// zoned is a cluster in three zones whose disks have a fixed size. Broker bN is in zone z(N mod 3).
type zoned struct {
	*brokers
	publishers []*client.Publisher // one for each log, which has one shard
	size       map[string]int64    // bytes of copies that each disk can hold
	other      map[string]int64    // bytes of each broker's other files
	written    int64               // bytes that all disks had written when they got their size
}

// startZoned starts the brokers, stops those named in later, and fills logs of random sizes.
func startZoned(t *testing.T, b *Bubble, size int, later ...string) *zoned {
	x := &zoned{brokers: &brokers{t: t}, size: map[string]int64{}, other: map[string]int64{}}
	tune := func(c *controlplane.InstanceConfig) { c.HealAfter, c.RebalanceAfter = zonedHealAfter, 2*time.Second }
	x.Node, x.nodes = b.startCluster(size, tune, func(c *node.Config) {
		c.Cluster.Rack = fmt.Sprint("z", (c.Cluster.Name[1]-'0')%3)
		c.Reserve, c.JournalSize = zonedReserve, -1
	})
	x.api = x.API()
	for _, name := range later {
		must(x.api.DrainNode(t.Context(), name))(t)
	}
	c, rng := x.Connect(), b.Rand("sizes")
	for i := range 18 {
		spec := control.LogSpec{Name: fmt.Sprint("s", i), Replicas: new(3), SegmentBytes: new(int64(32 << 10))}
		must(x.api.Logs(control.PresetStream).Create(t.Context(), "default", "default", spec))(t)
		p := c.Publisher(spec.Name)
		for range 2 + rng.IntN(2) {
			must(p.Publish(t.Context(), client.Record{Value: make([]byte, 115<<10)}))(t)
		}
		// The first small record opens a segment and zeroes part of it, which must not count as a move.
		must(p.Publish(t.Context(), client.Record{Value: []byte("v")}))(t)
		x.publishers = append(x.publishers, p)
	}
	x.awaitRest()
	return x
}

// fix gives each disk the size at which it is as full as given. An empty disk gets the largest size.
func (x *zoned) fix(percent int64) {
	held := map[string]int64{}
	for place, bytes := range x.copies() {
		held[place[0]] += bytes
	}
	for name, n := range x.nodes {
		x.size[name], x.other[name] = held[name]*100/percent, n.disk.Used()-held[name]
	}
	largest := slices.Max(slices.Collect(maps.Values(x.size)))
	for name, size := range x.size {
		x.resize(name, cmp.Or(size, largest))
	}
	x.written = x.allWritten()
	time.Sleep(3 * time.Second) // for the heartbeats
}

func (x *zoned) resize(name string, size int64) {
	x.size[name] = size
	x.nodes[name].disk.SetCapacity(x.other[name] + size + zonedReserve)
}

// fill returns how full a disk is, in percent.
func (x *zoned) fill(name string) int64 {
	return (x.nodes[name].disk.Used() - x.other[name]) * 100 / x.size[name]
}

// allWritten returns the bytes that were written to the files of shards.
func (x *zoned) allWritten() (bytes int64) {
	for _, n := range x.nodes {
		for file, written := range n.disk.Stats().Written {
			if inShards(file) {
				bytes += written
			}
		}
	}
	return bytes
}

func (x *zoned) status() control.Status { return must(x.api.Status(x.t.Context()))(x.t) }

// publishFor publishes to every log again and again, and checks that no disk passes a level.
func (x *zoned) publishFor(d time.Duration, percent int64) {
	x.t.Helper()
	for i, end := 0, time.Now().Add(d); time.Now().Before(end); i++ {
		if _, err := x.publishers[i%len(x.publishers)].Publish(timeout(x.t, 15*time.Second), client.Record{Value: []byte("v")}); err != nil {
			x.t.Fatalf("publish: %v", err)
		}
		for name := range x.nodes {
			if fill := x.fill(name); fill > percent {
				x.t.Fatalf("the disk of %s is %d%% full, want at most %d%%", name, fill, percent)
			}
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// awaitRest waits until the cluster is healthy and nothing moves.
func (x *zoned) awaitRest() {
	x.t.Helper()
	time.Sleep(4 * time.Second) // a rebalance has begun by then
	waitUntil(x.t, "the cluster is at rest", func() bool {
		s := x.status()
		return s.Verdict == control.Healthy && len(s.Warnings) == 0 && len(must(x.api.Moves(x.t.Context()))(x.t)) == 0
	})
}

// copies returns the bytes of each copy, by broker and log.
func (x *zoned) copies() map[[2]string]int64 {
	ctx, all := x.t.Context(), map[[2]string]int64{}
	for i := range x.publishers {
		name := fmt.Sprint("s", i)
		log := must(x.api.Logs(control.PresetStream).Get(ctx, "default", "default", name))(x.t)
		for _, member := range must(x.api.Shards(ctx, "default", "default", name))(x.t)[0].Replicas {
			n := x.nodes[member]
			dir := fmt.Sprintf("%s/shards/%s/0", n.cfg.Dir, log.ID)
			for _, file := range must(n.disk.List(dir))(x.t) {
				all[[2]string{member, name}] += must(n.disk.Stat(dir + "/" + file))(x.t).Size
			}
		}
	}
	return all
}

// checkWrites compares what the disks have written with the copies that are in a new place.
func (x *zoned) checkWrites(before map[[2]string]int64) {
	x.t.Helper()
	var moved int64
	for place, bytes := range x.copies() {
		if before[place] == 0 {
			moved += bytes
		}
	}
	written := x.allWritten() - x.written
	if moved == 0 || written > 2*moved {
		x.t.Errorf("the disks wrote %d bytes, and %d are in a new place", written, moved)
	}
	x.t.Logf("written %d, moved %d", written, moved)
}

// The default limit is 85%. Copies this small take about a tenth more than their size, in partly used
// blocks and zeros.
const zonedLimit = 92

func TestZoneOutageFillsNoDisk(t *testing.T) {
	fewSeeds(t, func(t *testing.T, b *Bubble) {
		x := startZoned(t, b, 6)
		x.fix(70)
		before, zone := x.copies(), []*Node{x.nodes["b3"], x.nodes["b6"]}
		for _, n := range zone {
			n.Kill()
		}
		x.publishFor(zonedHealAfter+25*time.Second, zonedLimit)
		x.checkWrites(before)

		s := x.status()
		waiting := s.Shards.States[control.ShardUnderReplicated]
		if waiting == 0 || s.Shards.States[control.ShardOnline] == 0 {
			t.Errorf("shards: %v, want some healed and some under-replicated", s.Shards.States)
		}
		if len(s.Warnings) != 1 || !strings.HasPrefix(s.Warnings[0].Reason, fmt.Sprint(waiting, " shards wait for disk space")) {
			t.Errorf("warnings: %+v, want one about %d shards", s.Warnings, waiting)
		}
		for _, m := range must(x.api.Moves(t.Context()))(t) {
			if m.State != control.MovePending || !strings.Contains(m.Waiting, "--max-fill") {
				t.Errorf("move: %+v, want it to wait for space", m)
			}
		}

		for _, n := range zone {
			n.Boot()
		}
		x.publishFor(5*time.Second, zonedLimit)
		x.awaitRest()
		for i := range x.publishers {
			zones := map[string]bool{}
			members := must(x.api.Shards(t.Context(), "default", "default", fmt.Sprint("s", i)))(t)[0].Replicas
			for _, member := range members {
				zones[x.nodes[member].cfg.Cluster.Rack] = true
			}
			if len(zones) != 3 {
				t.Errorf("s%d is on %v, want one copy in each zone", i, members)
			}
		}
	})
}

func TestCopiesLeaveADiskThatAnotherProgramFills(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startZoned(t, b, 4)
		x.fix(25)
		// Broker b2 is alone in its zone, so a rebalance leaves its copies in place.
		disk, remaining := x.nodes["b2"].disk, len(x.publishers)
		for end := time.Now().Add(zonedHealAfter + 40*time.Second); remaining > 0; {
			if time.Now().After(end) {
				t.Fatalf("b2 keeps %d copies; moves: %+v", remaining, must(x.api.Moves(t.Context()))(t))
			}
			for range 50 { // the program takes whatever is freed
				disk.SetCapacity(disk.Used() + zonedReserve/4)
				time.Sleep(20 * time.Millisecond)
			}
			remaining = 0
			for i := range x.publishers {
				if slices.Contains(must(x.api.Shards(t.Context(), "default", "default", fmt.Sprint("s", i)))(t)[0].Replicas, "b2") {
					remaining++
				}
			}
		}
		x.publishFor(2*time.Second, zonedLimit)
	})
}

func TestDrainSpreadsOverFullDisks(t *testing.T) {
	fewSeeds(t, func(t *testing.T, b *Bubble) {
		x := startZoned(t, b, 6)
		x.fix(60) // the other broker of the zone cannot take all copies
		before := x.copies()
		must(x.api.DrainNode(t.Context(), "b1"))(t)
		x.publishFor(10*time.Second, 99)
		x.awaitRest()
		if d := must(x.api.DrainNode(t.Context(), "b1"))(t); d.Remaining > 0 {
			t.Errorf("drain: %+v", d)
		}
		x.checkWrites(before)
	})
}

func TestNewBrokerRelievesFullDisks(t *testing.T) {
	fewSeeds(t, func(t *testing.T, b *Bubble) {
		x := startZoned(t, b, 4, "b4")
		x.fix(93)
		// By the number of copies, b4 should get half of its zone's.
		x.resize("b4", x.size["b1"]*2/5)
		time.Sleep(3 * time.Second) // for the heartbeats
		before := x.copies()
		must(0, x.api.CancelDrain(t.Context(), "b4"))(t)
		x.publishFor(10*time.Second, 97)
		x.awaitRest()
		for name, limit := range map[string]int64{"b1": 85, "b4": zonedLimit} {
			if fill := x.fill(name); fill > limit {
				t.Errorf("the disk of %s is %d%% full, want at most %d%%", name, fill, limit)
			}
		}
		x.checkWrites(before)
	})
}

func TestJoinedNodesFollowTheLeaderRack(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		entry, _ := b.StartJoined(func(c *node.Config) {
			c.Membership.Rack, c.Membership.LeaderRacks = "rack-"+c.Membership.Name, []string{"rack-n2"}
		})
		api := entry.API()
		time.Sleep(5 * time.Second) // for the heartbeats
		entry.Create(control.StreamSpec{Name: "s", Shards: new(4)})
		for _, s := range must(api.Shards(t.Context(), "default", "default", "s"))(t) {
			if s.Leader != "n2" {
				t.Errorf("shard %d is led by %q, want n2", s.Shard, s.Leader)
			}
		}
	})
}
