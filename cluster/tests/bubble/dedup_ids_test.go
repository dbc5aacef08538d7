// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/client"
	"margay.dev/cluster/internal/trio"
	"margay.dev/controlplane"
	"margay.dev/internal/brokerapi"
	"margay.dev/storage/inspect"
	"margay.dev/storage/vfs"
	"margay.dev/wire/control"
)

// shortID matches the dedup ids of the messages before a fork.
var shortID = regexp.MustCompile(`^q[0-9a-f]{16}\.\d+\.\d+$`)

// jobLedger uses the group "g" of the log "s", and requires that messages and dedup ids match one to one.
type jobLedger struct {
	t       *testing.T
	node    *Node
	ids     map[string]string // by the message's value
	values  map[string]string // by dedup id
	offsets map[string]uint64 // by the message's value
}

func newJobs(t *testing.T, n *Node) *jobLedger {
	j := &jobLedger{t: t, node: n, ids: map[string]string{}, values: map[string]string{}, offsets: map[string]uint64{}}
	must(0, n.Connect().Queue("s").Group("g").Ensure(t.Context(), client.GroupConfig{}))(t)
	return j
}

// singleNodeJobs starts a single node with a queue of one shard.
func singleNodeJobs(t *testing.T, b *Bubble, spec control.LogSpec) *jobLedger {
	if trio.Enabled() {
		t.Skip("changes the files of a single node")
	}
	n := b.Start()
	spec.Name, spec.Shards = "s", new(1)
	must(n.API().Logs(control.PresetQueue).Create(t.Context(), "default", "default", spec))(t)
	return newJobs(t, n)
}

// push pushes a job, and then receives and releases all jobs up to that one.
func (j *jobLedger) push(value string) {
	j.t.Helper()
	t, c := j.t, j.node.Connect()
	defer c.Close()
	j.offsets[value] = must(c.Queue("s").Push(timeout(t, patience), client.Record{Value: []byte(value)}))(t).Offset
	j.receiveUntil(c, value)
}

func (j *jobLedger) receiveUntil(c *client.Client, value string) {
	j.t.Helper()
	g := must(c.Queue("s").Consume(timeout(j.t, patience), "g"))(j.t)
	defer g.Close()
	var held []*client.Message
	for len(held) == 0 || string(held[len(held)-1].Value) != value {
		m := must(nextMessage(timeout(j.t, patience), g))(j.t)
		j.note(m)
		held = append(held, m)
	}
	for _, m := range held {
		must(0, m.Release(j.t.Context()))(j.t)
	}
}

func (j *jobLedger) note(m *client.Message) {
	j.t.Helper()
	value, id := string(m.Value), m.DedupID()
	if was, ok := j.ids[value]; ok && was != id {
		j.t.Errorf("%.20q had the dedup id %s, and now has %s", value, was, id)
	}
	if other, ok := j.values[id]; ok && other != value {
		j.t.Errorf("%.20q and %.20q share the dedup id %s", other, value, id)
	}
	j.ids[value], j.values[id] = id, value
}

// wantReused requires that the jobs have had the same offset.
func (j *jobLedger) wantReused(values ...string) {
	j.t.Helper()
	for _, value := range values {
		if j.offsets[value] != j.offsets[values[0]] {
			j.t.Errorf("the offset was not reused: %v", j.offsets)
		}
	}
}

func (j *jobLedger) wantShort(short bool, values ...string) {
	j.t.Helper()
	for _, value := range values {
		if shortID.MatchString(j.ids[value]) != short {
			j.t.Errorf("%q has the dedup id %s; want the short form: %v", value, j.ids[value], short)
		}
	}
}

func (j *jobLedger) restart() {
	j.node.Stop()
	j.node.Boot()
}

// keepDisk stops the node and copies its simulated disk. Each call of the result puts a copy back.
func (n *Node) keepDisk() (putBack func()) {
	n.Stop()
	kept := n.disk.Crash(nil)
	return func() { n.disk = kept.Crash(nil) }
}

// copyDirectory stops the node and copies its whole directory. Each call of the result restarts it on that copy.
func (n *Node) copyDirectory(t *testing.T) (returnToCopy func()) {
	putBack, dir, kept := n.keepDisk(), filepath.Join(n.cfg.Dir, "control"), t.TempDir()
	must(0, os.CopyFS(kept, os.DirFS(dir)))(t)
	return func() {
		n.Stop()
		putBack()
		must(0, os.RemoveAll(dir))(t)
		must(0, os.CopyFS(dir, os.DirFS(kept)))(t)
		n.Boot()
	}
}

func TestDedupIDsOfStoredMessagesSurviveNewLeaders(t *testing.T) {
	t.Run("single node", func(t *testing.T) {
		Run(t, 1, func(t *testing.T, b *Bubble) {
			j := singleNodeJobs(t, b, control.LogSpec{})
			j.push("first")
			j.node.Stop()
			j.node.Boot()
			j.push("after a stop")
			j.node.PowerCut(nil)
			j.node.Boot()
			j.push("after a power cut")
			j.wantShort(true, "first")
			if j.offsets["after a power cut"] != 2 {
				t.Errorf("a restart has skipped offsets: %v", j.offsets)
			}
		})
	})
	t.Run("cluster", func(t *testing.T) {
		Run(t, 1, func(t *testing.T, b *Bubble) {
			x := startBrokers(t, b)
			x.create(control.PresetQueue, control.LogSpec{Shards: new(1)})
			j := newJobs(t, x.Node)
			j.push("first")
			generation, leader := x.shard().Generation, x.leader()
			leader.PowerCut(nil)
			x.awaitLeaderAfter(generation)
			leader.Boot()
			j.push("after a failover")
			j.wantShort(true, "first")
		})
	})
}

// The catalog is restored without a skip, as that of a log is which has reached the limit of skips.
func TestDedupIDsAfterARestore(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		j := singleNodeJobs(t, b, control.LogSpec{})
		n, ctx := j.node, t.Context()
		j.push("kept")
		export := must(n.API().ExportCatalog(ctx))(t)
		name := must(n.API().Nodes(ctx))(t)[0].Name
		putBack := n.keepDisk()
		restore := func() {
			n.Stop()
			putBack()
			dir := filepath.Join(n.cfg.Dir, "control")
			must(0, os.RemoveAll(dir))(t)
			plan := must(controlplane.PlanRestore(controlplane.RestoreConfig{
				Backup: "b", Catalog: &export, Logs: must(controlplane.ExportedLogs(&export))(t),
				Cluster: export.Cluster, Brokers: []brokerapi.Node{{ID: name}}, Single: true,
			}))(t)
			must(0, plan.WriteCatalog(ctx, dir, ""))(t)
			n.Boot()
		}
		n.Boot()
		j.push("lost")
		restore()
		j.push("lost again")
		restore()
		j.push("new")
		j.restart()
		j.push("last")
		j.wantReused("lost", "lost again", "new")
		j.wantShort(true, "kept")
	})
}

func TestDedupIDsAfterAReturnToACopyOfTheDirectory(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		j := singleNodeJobs(t, b, control.LogSpec{})
		j.push("kept")
		returnToCopy := j.node.copyDirectory(t)
		j.node.Boot()
		j.push("lost")
		returnToCopy()
		j.push("lost again")
		returnToCopy()
		j.restart() // the mark matches again, and the shard has written nothing yet
		j.push("new")
		j.wantReused("lost", "lost again", "new")
		j.wantShort(true, "kept")
	})
}

// Only the simulated disk goes back, so the mark stays as it would in a snapshot of the file system.
func TestDedupIDsAfterASnapshot(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		j := singleNodeJobs(t, b, control.LogSpec{})
		j.push("kept")
		putBack := j.node.keepDisk()
		for _, value := range []string{"lost", "lost again", "new"} {
			j.node.Boot()
			j.push(value)
			j.node.Stop()
			putBack()
		}
		j.wantReused("lost", "lost again", "new")

		must(0, os.Remove(filepath.Join(j.node.cfg.Dir, "control", "generation.mark")))(t)
		j.node.Boot()
		j.push("declared")
		if j.offsets["declared"] <= j.offsets["new"] {
			t.Errorf("an offset was reused although the mark was deleted: %v", j.offsets)
		}
	})
}

func (j *jobLedger) setFsync(mode string) {
	queues := j.node.API().Logs(control.PresetQueue)
	must(queues.Update(j.t.Context(), "default", "default", "s", 0, control.LogPatch{Fsync: &mode}))(j.t)
	time.Sleep(time.Second)
}

func TestDedupIDsAfterAPowerCutWithoutFlushes(t *testing.T) {
	for name, strengthens := range map[string]bool{"same settings": false, "stronger settings": true} {
		t.Run(name, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				j := singleNodeJobs(t, b, control.LogSpec{})
				j.push("kept")
				j.setFsync("never")
				j.push("lost")
				flushed := j.node.disk.Crash(nil) // first, because a node that loses its listeners may still flush
				j.node.PowerCut(nil)
				j.node.disk = flushed
				j.node.Boot()
				if strengthens {
					j.setFsync("always")
					j.restart()
				}
				j.push("new")
				j.wantReused("lost", "new")
				j.wantShort(true, "kept", "lost")
			})
		})
	}
}

func TestDedupIDsAfterAFailoverWithLeaderAcks(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x, ctx := startBrokers(t, b), t.Context()
		x.create(control.PresetQueue, control.LogSpec{Shards: new(1), Ack: new("leader")})
		j, q := newJobs(t, x.Node), x.Connect().Queue("s")
		g := must(q.Consume(ctx, "g"))(t)
		x.isolateLeader()
		lost := must(q.Push(ctx, client.Record{Value: []byte("lost")}))(t)
		j.offsets["lost"] = lost.Offset
		j.note(must(nextMessage(soon(t), g))(t))
		g.Close()
		x.awaitLeaderAfter(lost.Generation)
		b.Network.Heal()
		j.push("new")
		j.wantReused("lost", "new")
	})
}

func TestDedupIDsAfterAForcedPromotion(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.create(control.PresetQueue, control.LogSpec{Shards: new(1)})
		j := newJobs(t, x.Node)
		j.push("kept")
		x.awaitOnline()
		name := x.follower()
		x.nodes[name].Stop()
		j.push("lost")
		generation := x.shard().Generation
		for _, n := range x.nodes {
			n.Stop()
		}
		x.nodes[name].Boot()
		waitUntil(t, "the promotion is accepted", func() bool {
			_, err := x.api.PromoteShard(t.Context(), "default", "default", "s", 0, control.PromoteRequest{Node: name, Force: true})
			return err == nil
		})
		x.awaitLeaderAfter(generation)
		x.seed = x.nodes[name].cfg.Listen
		j.push("new")
		x.nodes[name].Stop()
		x.nodes[name].Boot()
		j.push("last")
		j.wantReused("lost", "new")
		j.wantShort(true, "kept", "lost")
	})
}

// A repair reuses no offset of its own log. But it can delete the fork that an earlier loss has caused.
func TestDedupIDsAfterARepairOfTheEnd(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		j := singleNodeJobs(t, b, control.LogSpec{})
		n := j.node
		j.push("kept")
		j.push("lost")
		n.Stop()
		name := n.files("shards", ".seg")[0]
		at := strings.Index(string(must(vfs.ReadFile(n.disk, name, 1<<30))(t)), "lost")
		f := must(n.disk.OpenFile(name))(t)
		must(f.WriteAt([]byte("LOST"), int64(at)))(t)
		must(0, f.Close())(t)
		must(inspect.Repair(n.disk, path.Dir(name), time.Now(), shard.NewSalvage(control.MaxDedupWindow)))(t)
		n.Boot()
		j.push("new")
		j.restart()
		j.push("last")
		j.wantShort(true, "kept", "lost")
		j.wantShort(false, "new", "last")
	})
}

func TestDedupIDsAfterARecoveryFromTheStore(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		a := filledNode(t, b)
		j := newJobs(t, a.node)
		a.write(60, 80) // the store then knows the group
		j.push("lost")
		a.loseFiles()
		a.wantState(control.RecoveryDone, control.RecoverRequest{})
		j.push("new")
		j.wantShort(false, "new")
		if j.offsets["new"] <= j.offsets["lost"] {
			t.Errorf("the recovery has skipped no offsets: %v", j.offsets)
		}
	})
}

func TestDedupIDAfterAForkSurvivesCompactionAndRedrive(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		j := singleNodeJobs(t, b, control.LogSpec{SegmentBytes: new(int64(8 << 10))})
		n, ctx := j.node, t.Context()
		j.push("before the fork")
		n.copyDirectory(t)()
		j.push("after the fork")
		j.restart()
		first := slices.Min(n.files("shards", ".seg"))

		c := n.Connect()
		q := c.Queue("s")
		g := must(q.Consume(ctx, "g"))(t)
		for range 2 {
			must(0, must(nextMessage(soon(t), g))(t).Reject(ctx, "dead"))(t)
		}
		for i := range 200 {
			must(q.Push(ctx, client.Record{Value: segmentedValue(i)}))(t)
			must(0, must(nextMessage(soon(t), g))(t).Ack(ctx))(t)
		}
		g.Close()
		waitUntil(t, "compaction relocates the dead letters", func() bool { return !slices.Contains(n.files("shards", ".seg"), first) })
		j.restart()
		must(q.Group("g").Redrive(timeout(t, patience), client.RedriveOptions{All: true}))(t)
		j.receiveUntil(c, "after the fork")
		j.wantShort(true, "before the fork")
		j.wantShort(false, "after the fork")
	})
}
