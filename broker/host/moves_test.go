// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"slices"
	"testing"
	"time"

	"margay.dev/broker/internal/hosttest"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// change publishes the next version of the replica set.
func (x *trio) change(edit func(*control.Replication)) {
	a := x.catalog.Assignments[0]
	a.Replication = new(*a.Replication)
	a.Replication.Version++
	edit(a.Replication)
	x.catalog.Version++
	x.catalog.Assignments = []control.Assignment{a}
	x.run(0)
}

func retireC(r *control.Replication) {
	r.Members, r.Retired, r.Changing = []string{"a", "b"}, []string{"c"}, true
}

func (x *trio) hasFiles(m *member) bool {
	_, err := m.disk.Stat(m.dir.ShardDir(x.catalog.Logs[0].ID, 0))
	return err == nil
}

func TestLearnerCountsOnlyAsAMember(t *testing.T) {
	x := newTrio(t, nil)
	x.change(func(r *control.Replication) { r.Members, r.Learner = []string{"a", "b"}, "c" })
	x.b.slow = true
	id := x.publish(x.a)
	x.want(!x.acked(id), "the learner completed a majority")
	x.change(func(r *control.Replication) { r.Members, r.Learner = []string{"a", "b", "c"}, "" })
	x.want(x.acked(id), "the new member does not count")
}

func TestNewSetIsAdoptedWhenItsMajorityHasFlushedEverything(t *testing.T) {
	for _, fsync := range []string{control.FsyncAlways, control.FsyncNever} {
		x := newTrio(t, func(l *control.Log) { l.Fsync = fsync })
		x.b.slow = true
		x.want(x.acked(x.publish(x.a)), "a and c do not commit")
		x.change(retireC)
		x.want(!x.a.Host().Heartbeat().Progress[0].Adopted, "adopted although b lacks a committed batch")
		x.b.slow = false
		x.settle()
		state := x.b.Host().Copies()[0].Log.State()
		x.want(x.a.Host().Heartbeat().Progress[0].Adopted && state.FlushedOffset == 1, "%s: b has %+v", fsync, state)
	}
}

func TestRetiredCopyIsRemoved(t *testing.T) {
	for _, abandoned := range [][]string{nil, {"c"}} {
		x := newTrio(t, nil)
		x.publish(x.a)
		x.change(retireC)
		x.want(x.hasFiles(x.c), "deleted before the new set was adopted")
		x.change(func(r *control.Replication) { r.Changing, r.Abandoned = false, abandoned })
		kept, _ := x.c.disk.List("/data/lost")
		x.want(!x.hasFiles(x.c) && len(x.c.Host().Heartbeat().Deleted) == 1 && len(kept) == len(abandoned), "set aside: %v", kept)
		x.change(func(r *control.Replication) { r.Retired, r.Learner, r.Changing = nil, "c", true })
		x.run(time.Second)
		x.want(x.a.Host().Heartbeat().Progress[0].CaughtUp && len(x.c.Host().Heartbeat().Deleted) == 0, "c is not rebuilt")
		x.wantSameLogs()
	}
}

func TestSavedCatalogDeletesNothing(t *testing.T) {
	x := newTrio(t, nil)
	d := x.add("d")
	d.disk.MkdirAll(d.dir.ShardDir(x.catalog.Logs[0].ID, 0))
	x.change(func(r *control.Replication) { r.Retired = []string{"d"} })
	for _, start := range []string{"an earlier process", "d"} {
		catalog := x.catalog
		catalog.Nodes = slices.Clone(catalog.Nodes)
		catalog.Nodes[3].Incarnation.StartID = start
		d.Apply(t.Context(), catalog)
		d.Work(t.Context())
		x.want(x.hasFiles(d) == (start != "d"), "with the catalog of %s, files exist: %t", start, x.hasFiles(d))
	}
}

func TestHandoverWaitsForTheSuccessor(t *testing.T) {
	x := newTrio(t, func(l *control.Log) {
		l.Ack, l.MinAck, l.Fsync = control.AckLeader, control.AckLeader, control.FsyncNever
	})
	x.b.slow, x.c.slow = true, true
	x.want(x.acked(x.publish(x.a)), "ack leader waits for followers")
	x.change(func(r *control.Replication) { r.Successor = "b" })
	held := x.publish(x.a)
	x.want(!x.acked(held) && len(x.a.Host().Heartbeat().Resignations) == 0, "the leader does not hold its requests")
	x.b.slow = false
	x.settle()
	x.wantError(held, code.NotLeader)
	began := x.now
	x.elect(x.b, 2)
	x.want(x.now == began && len(hosttest.Records(t, x.shard(x.b))) == 1, "took %v", x.now-began)
}

func TestLeaderResumesIfItsSuccessorStalls(t *testing.T) {
	x := newTrio(t, nil)
	x.b.slow = true
	x.publish(x.a)
	x.change(func(r *control.Replication) { r.Successor = "b" })
	held := x.publish(x.a)
	x.run(time.Second)
	x.want(x.acked(held), "the request is still held")
}

func TestFollowersFlushAtTheLeadersInterval(t *testing.T) {
	x := newTrio(t, func(l *control.Log) { l.Fsync, l.FsyncInterval = control.FsyncInterval, time.Second })
	flushes := &faultfs.Rule{Ops: []faultfs.Op{faultfs.Sync}}
	x.b.faults.Add(flushes)
	for range 10 {
		x.want(x.acked(x.publish(x.a)) && flushes.Seen() == 0, "%d flushes", flushes.Seen())
	}
	x.run(time.Second)
	x.want(flushes.Seen() == 1, "%d flushes after the interval", flushes.Seen())
}

func TestMemoryLogSurvivesItsLeader(t *testing.T) {
	x := newTrio(t, func(l *control.Log) { l.Storage = control.StorageMemory })
	x.want(x.acked(x.publish(x.a)), "no ack")
	x.a.cutOff = true
	x.elect(x.b, 2)
	x.want(len(hosttest.Records(t, x.shard(x.b))) == 1 && !x.hasFiles(x.b), "the record is lost or on disk")
}
