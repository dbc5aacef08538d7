// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"errors"
	"math/rand/v2"
	"path"
	"slices"
	"testing"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/replica"
	"margay.dev/internal/brokerapi"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/control"
)

func TestFailoverNeedsNoControlPlane(t *testing.T) {
	for _, storage := range []string{control.StorageDisk, control.StorageMemory} {
		x := newTrio(t, func(l *control.Log) { l.Storage = storage })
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
	x := newTrio(t, nil)
	intact := x.catalog.Assignments[0]
	x.c.cutOff = true
	x.plan(func(r *brokerapi.Replication) { r.Lost = []string{"c"} })
	x.restart(&x.c, memfs.New(rand.New(rand.NewPCG(1, 1))))
	x.run(time.Second)
	x.list(intact)
	x.run(time.Second)
	reported := x.c.Host().Heartbeat().Assignments
	x.want(len(reported) == 1 && slices.Contains(reported[0].Replication.Lost, "c"), "c reports %+v", reported)
}

func TestBrokerWithoutACopyLearnsTheLeader(t *testing.T) {
	x := newTrioOn(t, nil, "a", "b")
	x.restart(&x.a, nil)
	leader := x.awaitLeader(5*time.Second, x.a, x.b)
	want := x.route(leader)
	x.want(want.Generation > 1 && x.route(x.c).Generation == want.Generation, "c routes to %+v", x.route(x.c))
	x.restart(&x.c, nil)
	x.run(time.Second)
	x.want(x.route(x.c).Generation == want.Generation, "after a restart, c routes to %+v", x.route(x.c))
}

func TestColdStartNeedsOnlyTheSavedCatalog(t *testing.T) {
	x := newTrio(t, nil)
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
	x := newTrio(t, nil)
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
	for _, op := range []faultfs.Op{faultfs.WriteAt, faultfs.Sync} {
		x := newTrio(t, nil)
		hung := false
		x.a.faults.Add(&faultfs.Rule{Ops: []faultfs.Op{op}, Hook: func(faultfs.Call) {
			if hung {
				return
			}
			hung, x.a.slow, x.a.staleCatalog = true, true, true
			x.run(3 * time.Second)
			x.want(x.route(x.b).Generation == 1, "a slow %s caused an election", op)
			x.awaitLeader(6*time.Second, x.b, x.c)
			x.want(x.a.Host().Heartbeat().Unfit != "", "the broker is fit during a hung %s", op)
			x.a.slow = false
		}})
		x.want(!x.acked(x.publish(x.a)) && hung, "the leader that was replaced during a %s acknowledged", op)
	}
}

func TestStoppingLeaderChoosesItsSuccessor(t *testing.T) {
	x := newTrio(t, nil)
	x.publish(x.a)
	x.b.cluster.BeginHandOver()
	x.run(2 * host.TickInterval)
	x.a.cluster.BeginHandOver()
	x.settle()
	x.want(x.shard(x.c) != nil, "c does not lead at once; a routes to %+v", x.route(x.a))
	x.wantRecords(x.c, 1)
}

func TestOnlyCopyElectsItself(t *testing.T) {
	x := newTrioOn(t, nil, "a")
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
	x := newTrioOn(t, nil, "a")
	x.publish(x.a)
	x.plan(func(r *brokerapi.Replication) { r.Move = &brokerapi.Move{From: []string{"a"}, To: []string{"a", "b"}} })
	x.mergeReports()
	x.propose(x.b, "a")
	x.propose(nil, "a", "b")
	set := x.catalog.Assignments[0].Replication
	x.want(len(set.Members) == 2 && !set.Changing && x.acked(x.publish(x.a)), "the set is %+v", set)
	x.want(x.b.Host().Copies()[0].Log.State().FlushedOffset == 2, "b lacks records")
}

func TestRestoredCatalogKeepsACopyRebuiltInTheSameGeneration(t *testing.T) {
	x := newTrio(t, nil)
	x.publish(x.a)
	x.propose(nil, "a", "b")
	dump := x.catalog.Assignments[0]
	x.want(!x.hasFiles(x.c) && len(x.c.Host().Heartbeat().Deleted) == 1, "c keeps its retired copy: %+v", dump.Replication)
	x.plan(func(r *brokerapi.Replication) { r.Retired = nil })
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
	x := newTrio(t, nil)
	x.publish(x.a)
	old := x.catalog.Assignments[0]
	x.a.cutOff, x.b.cutOff = true, true
	x.plan(func(r *brokerapi.Replication) { r.Lost = []string{"c"} })
	x.restart(&x.c, nil)
	x.list(old)
	x.b.cutOff = false
	x.run(10 * time.Second)
	x.want(x.shard(x.b) == nil && x.shard(x.c) == nil, "the lost copy completed a majority")
}

func TestForcedPromotionIsRelayed(t *testing.T) {
	x := newTrioOn(t, nil, "a", "b")
	x.a.staleCatalog, x.b.staleCatalog = true, true
	a := x.catalog.Assignments[0]
	a.Leader, a.Generation = "", 1<<40
	a.Replication = &brokerapi.Replication{
		Members: []string{"d"}, Copies: []brokerapi.Copy{{Node: "d", Disk: "d", Generation: a.Generation, Version: 1}}, Version: 1, Changing: true, Forced: true,
	}
	x.list(a)
	x.want(x.shard(x.a) == nil && x.hasFiles(x.a), "the old leader still serves, or lost its files")
}

func TestRolledBackDiskTakesANewID(t *testing.T) {
	x := newTrio(t, nil)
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
	x := newTrio(t, nil)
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
