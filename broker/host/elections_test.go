// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"testing"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/hosttest"
	"margay.dev/broker/replica"
	"margay.dev/router"
	"margay.dev/storage"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/control"
)

// newElectingTrio returns a trio whose shard is on the given members and led by a. The catalog does
// not change unless the test changes it.
func newElectingTrio(t *testing.T, edit func(*control.Log), members ...string) *trio {
	t.Helper()
	x := &trio{t: t, now: time.Second, answers: hosttest.NewAnswers()}
	x.catalog.Logs = []control.Log{hosttest.Log(edit)}
	x.a, x.b, x.c = x.add("a"), x.add("b"), x.add("c")
	set := &control.Replication{Members: members, LeaderStart: "a"}
	for _, m := range x.all() {
		if slices.Contains(members, m.node.ID) {
			set.Copies = append(set.Copies, control.Copy{Node: m.node.ID, Disk: m.dir.Disk(), Generation: 1})
		}
	}
	x.list(control.Assignment{Log: x.catalog.Logs[0].ID, Leader: "a", Generation: 1, Replication: set}.Collapse())
	x.run(2 * time.Second)
	return x
}

// list publishes a catalog with the given assignment.
func (x *trio) list(a control.Assignment) {
	x.catalog.Version++
	x.catalog.Assignments = []control.Assignment{a}
	x.run(0)
}

// plan changes the catalog's part of the assignment.
func (x *trio) plan(edit func(*control.Replication)) {
	a := x.catalog.Assignments[0].Expand()
	a.Replication = new(*a.Replication)
	edit(a.Replication)
	x.list(a)
}

// mergeReports does what the control plane does with heartbeats, for a second.
func (x *trio) mergeReports() {
	for range 10 {
		a := x.catalog.Assignments[0]
		for _, m := range x.all() {
			for _, seen := range m.Host().Heartbeat().Assignments {
				a, _ = a.Merge(seen)
			}
		}
		x.list(a)
		x.run(host.TickInterval)
	}
}

// propose asks the leader for another set, and waits for the catalog to learn the result.
func (x *trio) propose(learner *member, members ...string) {
	a := x.catalog.Assignments[0].Expand()
	p := &control.Proposal{Generation: a.Generation, Version: a.Replication.Version, Members: members}
	if learner != nil {
		p.Learner, p.Disk = learner.node.ID, learner.dir.Disk()
	}
	x.plan(func(r *control.Replication) { r.Proposal = p })
	x.mergeReports()
}

// restart kills a broker and starts it on disk, or on its own after a power loss if disk is nil.
// The control plane does not learn of the new process.
func (x *trio) restart(m **member, disk *memfs.FS) {
	old := *m
	if old.cutOff = true; disk == nil {
		disk = old.disk.Crash(rand.New(rand.NewPCG(1, 1)))
	}
	*m = &member{table: router.NewTable(old.node.ID), disk: disk}
	x.boot(*m, old.node.ID, func(dir *storage.Dir) control.Incarnation {
		run, err := host.NewIncarnation(dir, fmt.Sprint(int64(x.now)))
		x.want(err == nil, "restart: %v", err)
		return run
	})
}

// await runs until done holds, for at most limit.
func (x *trio) await(limit time.Duration, what string, done func() bool) {
	x.t.Helper()
	for end := x.now + limit; !done(); x.run(host.TickInterval) {
		x.want(x.now < end, "%s: not within %v", what, limit)
	}
}

// awaitLeader returns the first of the given brokers that serves.
func (x *trio) awaitLeader(limit time.Duration, among ...*member) (leader *member) {
	x.t.Helper()
	x.await(limit, "an election", func() bool {
		i := slices.IndexFunc(among, func(m *member) bool { return x.shard(m) != nil && x.shard(m).CheckLease() == nil })
		if i >= 0 {
			leader = among[i]
		}
		return i >= 0
	})
	return leader
}

func (x *trio) route(m *member) router.Route {
	return m.table.Load().Resolve(router.LogID(x.catalog.Logs[0].ID), 0)
}

func (x *trio) wantRecords(m *member, n int) {
	x.t.Helper()
	got := len(hosttest.Records(x.t, x.shard(m)))
	x.want(got == n, "%s serves %d records, want %d", m.node.ID, got, n)
}

func TestFailoverNeedsNoControlPlane(t *testing.T) {
	for _, storage := range []string{control.StorageDisk, control.StorageMemory} {
		x := newElectingTrio(t, func(l *control.Log) { l.Storage = storage }, "a", "b", "c")
		x.want(x.acked(x.publish(x.a)), "no ack")
		x.a.cutOff = true
		leader := x.awaitLeader(2*time.Second, x.b, x.c)
		x.want(x.acked(x.publish(leader)), "the new leader does not acknowledge")
		x.wantRecords(leader, 2)

		x.a.cutOff = false
		x.run(3 * time.Second)
		for _, m := range x.all() {
			r := x.route(m)
			x.want((r.Shard != nil) == (m == leader) && r.Generation == 2, "%s routes to %+v", m.node.ID, r)
		}
		x.wantSameLogs()
		x.want(len(leader.Host().Heartbeat().Assignments) == 1, "the leader does not report its assignment")
		x.mergeReports()
		x.want(len(leader.Host().Heartbeat().Assignments) == 0, "the leader repeats what the catalog has")
	}
}

func TestWipedBrokerReportsALossThatTheCatalogHasForgotten(t *testing.T) {
	x := newElectingTrio(t, nil, "a", "b", "c")
	intact := x.catalog.Assignments[0]
	x.c.cutOff = true
	x.plan(func(r *control.Replication) { r.Lost = []string{"c"} })
	x.restart(&x.c, memfs.New(rand.New(rand.NewPCG(1, 1))))
	x.run(time.Second)
	x.list(intact)
	x.run(time.Second)
	reported := x.c.Host().Heartbeat().Assignments
	x.want(len(reported) == 1 && slices.Contains(reported[0].Replication.Lost, "c"), "c reports %+v", reported)
}

func TestBrokerWithoutACopyLearnsTheLeader(t *testing.T) {
	x := newElectingTrio(t, nil, "a", "b")
	x.restart(&x.a, nil)
	leader := x.awaitLeader(5*time.Second, x.a, x.b)
	want := x.route(leader)
	x.want(want.Generation > 1 && x.route(x.c).Generation == want.Generation, "c routes to %+v", x.route(x.c))
	x.restart(&x.c, nil)
	x.run(time.Second)
	x.want(x.route(x.c).Generation == want.Generation, "after a restart, c routes to %+v", x.route(x.c))
}

func TestColdStartNeedsOnlyTheSavedCatalog(t *testing.T) {
	x := newElectingTrio(t, nil, "a", "b", "c")
	for i, leader := 1, x.a; i <= 3; i++ {
		x.want(x.acked(x.publish(leader)), "no ack")
		x.restart(&x.a, nil)
		x.restart(&x.b, nil)
		x.restart(&x.c, nil)
		leader = x.awaitLeader(5*time.Second, x.all()...)
		x.wantRecords(leader, i)
	}
}

func TestIdleShardSendsNothingAndSetsNoTimer(t *testing.T) {
	x := newElectingTrio(t, nil, "a", "b", "c")
	x.publish(x.a)
	x.run(3 * time.Second)
	clear(x.messages[:])
	x.run(10 * time.Second)
	x.messages[replica.Ping], x.messages[replica.Pong] = 0, 0
	x.want(slices.Max(x.messages[:]) == 0, "messages by kind: %v", x.messages[:20])
	for _, m := range x.all() {
		m.cluster.Tick()
		r := m.Replicas()[0]
		x.want(!r.Busy() && (m == x.a || r.Pause() >= time.Minute), "%s wakes after %v", m.node.ID, r.Pause())
	}
}

func TestLeaderWithAHungDiskIsReplaced(t *testing.T) {
	x := newElectingTrio(t, nil, "a", "b", "c")
	hung := false
	x.a.faults.Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.WriteAt}, Hook: func(faultfs.Call) {
		if hung {
			return
		}
		hung, x.a.slow, x.a.staleCatalog = true, true, true
		x.run(3 * time.Second)
		x.want(x.route(x.b).Generation == 1, "a slow write caused an election")
		x.awaitLeader(6*time.Second, x.b, x.c)
		x.a.slow = false
	}})
	x.want(!x.acked(x.publish(x.a)) && hung, "the replaced leader acknowledged")
}

func TestStoppingLeaderChoosesItsSuccessor(t *testing.T) {
	x := newElectingTrio(t, nil, "a", "b", "c")
	x.publish(x.a)
	x.b.cluster.BeginHandOver()
	x.run(2 * host.TickInterval)
	x.a.cluster.BeginHandOver()
	x.settle()
	x.want(x.shard(x.c) != nil, "c does not lead at once; a routes to %+v", x.route(x.a))
	x.wantRecords(x.c, 1)
}

func TestOnlyCopyElectsItself(t *testing.T) {
	x := newElectingTrio(t, nil, "a")
	for i := 1; i <= 3; i++ {
		before := x.route(x.a).Generation
		x.want(x.acked(x.publish(x.a)), "no ack")
		if i == 3 { // the log alone must keep the generation from being reused
			x.catalog.Assignments[0].Generation = 0
			for _, name := range []string{"promises.0", "promises.1"} {
				x.a.disk.Remove(path.Join("/data", name))
			}
			x.a.disk.SyncDir("/data")
			x.restart(&x.b, nil)
			x.restart(&x.c, nil)
		}
		x.restart(&x.a, nil)
		x.awaitLeader(5*time.Second, x.a)
		x.wantRecords(x.a, i)
		x.want(x.route(x.a).Generation > before && x.route(x.b).Generation == x.route(x.a).Generation,
			"generation %d became %d on a and %d on b", before, x.route(x.a).Generation, x.route(x.b).Generation)
	}
}

func TestOnlyCopyGainsAReplica(t *testing.T) {
	x := newElectingTrio(t, nil, "a")
	x.publish(x.a)
	x.plan(func(r *control.Replication) { r.Move = &control.Move{From: []string{"a"}, To: []string{"a", "b"}} })
	x.mergeReports()
	x.propose(x.b, "a")
	x.propose(nil, "a", "b")
	set := x.catalog.Assignments[0].Replication
	x.want(len(set.Members) == 2 && !set.Changing && x.acked(x.publish(x.a)), "the set is %+v", set)
	x.want(x.b.Host().Copies()[0].Log.State().FlushedOffset == 2, "b lacks records")
}

func TestRestoredCatalogKeepsACopyRebuiltInTheSameGeneration(t *testing.T) {
	x := newElectingTrio(t, nil, "a", "b", "c")
	x.publish(x.a)
	x.propose(nil, "a", "b")
	dump := x.catalog.Assignments[0]
	x.want(!x.hasFiles(x.c) && len(x.c.Host().Heartbeat().Deleted) == 1, "c keeps its retired copy: %+v", dump.Replication)
	x.plan(func(r *control.Replication) { r.Retired = nil })
	x.propose(x.c, "a", "b")
	x.propose(nil, "a", "b", "c")
	x.want(x.hasFiles(x.c) && x.catalog.Assignments[0].Generation == dump.Generation, "c was not rebuilt in the same generation")

	x.a.cutOff, x.b.cutOff = true, true
	x.restart(&x.c, nil)
	x.catalog.Nodes[2] = x.c.node
	x.list(dump)
	x.run(time.Second)
	x.want(x.hasFiles(x.c) && len(x.c.Replicas()) == 1, "the restored catalog removed the copy")
}

func TestLostCopyDoesNotVoteAfterARestartWithAnOlderCatalog(t *testing.T) {
	x := newElectingTrio(t, nil, "a", "b", "c")
	x.publish(x.a)
	old := x.catalog.Assignments[0]
	x.a.cutOff, x.b.cutOff = true, true
	x.plan(func(r *control.Replication) { r.Lost = []string{"c"} })
	x.restart(&x.c, nil)
	x.list(old)
	x.b.cutOff = false
	x.run(10 * time.Second)
	x.want(x.shard(x.b) == nil && x.shard(x.c) == nil, "the lost copy completed a majority")
}

func TestForcedPromotionIsRelayed(t *testing.T) {
	x := newElectingTrio(t, nil, "a", "b")
	x.a.staleCatalog, x.b.staleCatalog = true, true
	a := x.catalog.Assignments[0]
	a.Leader, a.Generation = "", 1<<40
	a.Replication = &control.Replication{
		Members: []string{"d"}, Copies: []control.Copy{{Node: "d", Disk: "d", Generation: a.Generation, Version: 1}}, Version: 1, Changing: true, Forced: true,
	}
	x.list(a)
	x.want(x.shard(x.a) == nil && x.hasFiles(x.a), "the old leader still serves, or lost its files")
}

func TestRolledBackDiskTakesANewID(t *testing.T) {
	x := newElectingTrio(t, nil, "a", "b", "c")
	write := func() {
		x.publish(x.a)
		for range 2 {
			for _, m := range x.all() {
				m.CheckSpace()
			}
			x.run(3 * host.TickInterval)
		}
	}
	write()
	x.restart(&x.c, nil)
	x.run(time.Second)
	write()
	x.want(x.c.Disown() == nil, "a restart counts as a rollback")

	snapshot, disk := x.c.disk.Crash(rand.New(rand.NewPCG(1, 1))), x.c.dir.Disk()
	write()
	x.a.cutOff = true
	x.restart(&x.b, nil) // the witness remembers across its own restart
	x.restart(&x.c, snapshot)
	x.run(5 * time.Second)
	x.want(x.shard(x.b) == nil && x.shard(x.c) == nil, "the restored copy completed a majority")
	x.want(errors.Is(x.c.Disown(), host.ErrRolledBack), "the rollback went unnoticed")
	x.restart(&x.c, nil)
	x.want(x.c.dir.Disk() != disk && x.hasFiles(x.c), "the disk id is unchanged, or the files are gone")
}

func TestDamagedWriteCounterIsNotARollback(t *testing.T) {
	x := newElectingTrio(t, nil, "a", "b", "c")
	for range 3 {
		x.publish(x.a)
		x.c.CheckSpace()
		x.run(time.Second)
	}
	x.want(vfs.WriteFile(x.c.disk, "/data/writes.json", []byte("{")) == nil, "write failed")
	for _, x.b.cutOff = range []bool{true, false} { // b misses the run that replaces the file
		x.restart(&x.c, nil)
		x.run(3 * time.Second)
		x.want(x.c.Disown() == nil && x.acked(x.publish(x.a)), "c counts as rolled back")
		x.c.CheckSpace()
		x.run(time.Second)
	}
	x.wantSameLogs()
}
