// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/controlplane/internal/store"
	"margay.dev/controlplane/leaderrack"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

const gib = 1 << 30

// diskOf returns what a broker with a disk of fixed size reports. It names no volume.
func (r *rig) diskOf(node string, snap brokerapi.Snapshot) control.StatusDisk {
	const reserve = 8 << 20
	free := r.nodes[node].disk
	if free == 0 {
		return control.StatusDisk{}
	}
	for _, a := range snap.Assignments {
		if slices.Contains(a.Replication.Members, node) {
			free -= r.shardBytes
		}
	}
	return control.StatusDisk{FreeBytes: uint64(max(free, 0) + reserve), ReserveBytes: reserve, Full: free <= 0}
}

// reportSizes responds to a request for measurements.
func (r *rig) reportSizes() {
	r.measured++
	var m brokerapi.Measurements
	for _, a := range r.snapshot().Assignments {
		m.Shards = append(m.Shards, brokerapi.ShardUsage{Shard: a.Ref(), Bytes: r.shardBytes})
	}
	r.store.Cached(func(st *store.State) { r.measurements.add(st, "b1", r.measurements.order(st, "b1").Round, &m) })
}

// withDisks runs f with four brokers, of which b4 is empty, and ten shards of 1 GiB on disks of 20 GiB.
func withDisks(t *testing.T, l control.Log, f func(*rig)) {
	l.Shards, l.Replicas = 10, 3
	withSizes := func(r *rig) {
		r.Policy.RebalanceAfter, r.shardBytes = 0, gib
		r.wipe("b4")
		for _, n := range r.nodes {
			n.disk = 20 * gib
		}
		f(r)
	}
	if l.Tiered {
		runTiered(t, l, withSizes)
	} else {
		withRig(t, 3, l, withSizes)
	}
}

func (r *rig) warning() string {
	var all []string
	for _, w := range r.Status(r.ctx).Warnings {
		all = append(all, w.Name+": "+w.Reason)
	}
	return strings.Join(all, "\n")
}

func (r *rig) copiesOn(node string) (n int) {
	r.store.Cached(func(st *store.State) { n = st.Copies[node] })
	return n
}

func TestHealWaitsForSpaceAndStatusWarns(t *testing.T) {
	for _, tiered := range []bool{false, true} {
		withDisks(t, control.Log{Tiered: tiered}, func(r *rig) {
			r.nodes["b4"].disk = 5 * gib
			r.run(30)
			if r.measured > 0 {
				t.Errorf("an idle cluster was measured %d times", r.measured)
			}
			r.nodes["b3"].down = true
			r.run(100)
			got := r.warning()
			if !strings.HasPrefix(got, "disk_space: 6 shards wait for disk space, with 6.0 GiB left to copy") ||
				!strings.Contains(got, "--max-fill") || strings.Contains(got, "--local-max-bytes") != tiered {
				t.Errorf("tiered %v: warning %q", tiered, got)
			}
			const waiting = "a copy needs 1.0 GiB of disk space, and no broker has more than 256.0 MiB below --max-fill (85%)"
			if moves := r.Moves(r.ctx); len(moves) != 6 || moves[0].Waiting != waiting {
				t.Errorf("moves: %+v", moves)
			}
			before := r.measured
			if r.run(60); r.measured-before != 6 {
				t.Errorf("%d measurements in a minute, want 6", r.measured-before)
			}

			r.nodes["b4"].disk = 20 * gib
			r.settle(10, 10, 0, 10)
			if got := r.warning(); got != "" {
				t.Errorf("after the heal: warning %q", got)
			}
		})
	}
}

func TestFilledDestinationRestsLongerEachTime(t *testing.T) {
	withDisks(t, control.Log{}, func(r *rig) {
		r.slow, r.nodes["b3"].down = true, true
		running := func() bool { return r.Moves(r.ctx)[0].State == control.MoveRunning }
		r.run(70)
		for _, rest := range []int{60, 120, 240} {
			if !running() {
				t.Fatalf("no move runs before the rest of %d s: %+v", rest, r.Moves(r.ctx))
			}
			r.nodes["b4"].disk = gib / 100 // the copies have grown, or another program has taken the space
			r.run(5)
			r.nodes["b4"].disk = 20 * gib
			if r.run(rest - 10); running() {
				t.Fatalf("a move runs during the rest of %d s: %+v", rest, r.Moves(r.ctx))
			}
			r.run(10)
		}
	})
}

func TestFullDiskSchedulesARebalance(t *testing.T) {
	withDisks(t, control.Log{}, func(r *rig) {
		r.run(5)
		r.nodes["b1"].disk = 11 * gib
		r.run(30)
		r.settle(10, 10, 10, 0) // automatic rebalances are off

		// A new log goes elsewhere.
		l := control.Log{ID: batch.LogID{2}, Name: "other", Shards: 3, Replicas: 3}
		l.SetDefaults()
		_, err := r.store.CreatePlaced(r.ctx, l, func(tx *store.Tx) error { return r.placeFrom(tx, &l, 0) })
		r.must(err)
		r.settle(10, 13, 13, 3)

		r.Policy.RebalanceAfter = 1
		r.run(30)
		r.settle()
		if n := r.copiesOn("b1"); n > 9 {
			t.Errorf("b1 has %d copies, want at most the 9 that fit below the limit", n)
		}
		r.run(10)
		head := r.store.Head()
		if r.run(400); r.store.Head() != head {
			t.Error("the catalog changed after the relief")
		}
	})
}

// fill lets another program take all of a broker's free space, or release it.
func (r *rig) fill(node string, full bool) {
	n := r.nodes[node]
	n.disk, n.unfit = 20*gib, ""
	if full {
		n.disk, n.unfit = -1, "the disk is full"
	}
}

func TestFullMemberIsHealedOnceIfItsDiskFlaps(t *testing.T) {
	withDisks(t, control.Log{}, func(r *rig) {
		flap := func(seconds int) {
			r.fill("b3", true)
			r.run(seconds)
			r.fill("b3", false)
			r.run(20)
		}
		flap(50)
		flap(50)
		r.settle(10, 10, 10, 0) // it was never full for a minute

		r.fill("b3", true)
		r.run(62)
		r.settle(10, 10, 0, 10)
		r.Policy.RebalanceAfter = 1
		for range 2 {
			flap(70)
			r.settle(10, 10, 0, 10)
		}

		time.Sleep(fullDiskPause)
		r.run(10)
		r.settle()
		if r.copiesOn("b3") == 0 {
			t.Error("b3 gets no copies although its disk has had space for an hour")
		}
	})
}

func TestRequestedRebalanceUsesADiskThatWasFull(t *testing.T) {
	withDisks(t, control.Log{}, func(r *rig) {
		r.fill("b3", true)
		r.run(62)
		r.settle(10, 10, 0, 10)
		r.fill("b3", false)
		r.run(5)
		r.must(r.Rebalance(r.ctx))
		r.settle()
		if r.copiesOn("b3") == 0 {
			t.Error("b3 gets no copies")
		}
	})
}

func TestLeaderRack(t *testing.T) {
	withRig(t, 3, control.Log{Shards: 6, Replicas: 3}, func(r *rig) {
		var err error
		r.LeaderRacks, err = leaderrack.Parse([]string{"o*=east"})
		r.must(err)
		if got := r.warning(); !strings.HasPrefix(got, `leader_rack: no broker in rack "east"`) || r.Status(r.ctx).Verdict != control.Healthy {
			t.Errorf("warning %q, verdict %s", got, r.Status(r.ctx).Verdict)
		}
		leads := func(want int) {
			t.Helper()
			if got := r.Nodes(r.ctx)[1].Leads; got != want {
				t.Errorf("b2 leads %d shards, want %d", got, want)
			}
		}
		r.nodes["b2"].rack = "east"
		r.must(r.restart("b2"))
		r.run(10)
		r.settle()
		leads(6)
		if got := r.warning(); got != "" {
			t.Errorf("warning %q", got)
		}

		r.nodes["b2"].down = true
		r.run(10)
		leads(0)
		r.nodes["b2"].down = false
		r.run(10)
		r.settle()
		leads(6)

		l := control.Log{ID: batch.LogID{2}, Name: "other", Shards: 3, Replicas: 3}
		l.SetDefaults()
		_, err = r.store.CreatePlaced(r.ctx, l, func(tx *store.Tx) error { return r.placeFrom(tx, &l, 0) })
		r.must(err)
		leads(9)
	})
}
