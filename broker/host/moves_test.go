// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"slices"
	"testing"
	"time"

	"margay.dev/broker/internal/hosttest"
	"margay.dev/internal/brokerapi"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func (x *trio) hasFiles(m *member) bool {
	_, err := m.disk.Stat(m.dir.ShardDir(x.catalog.Logs[0].ID, 0))
	return err == nil
}

func TestLearnerCountsOnlyAsAMember(t *testing.T) {
	x := newTrioOn(t, nil, "a", "b")
	x.propose(x.c, "a", "b")
	x.b.slow = true
	id := x.publish(x.a)
	x.want(!x.acked(id), "the learner completed a majority")
	x.propose(nil, "a", "b", "c")
	x.want(x.acked(id), "the new member does not count")
}

func TestNewSetIsAdoptedWhenItsMajorityHasFlushedEverything(t *testing.T) {
	for _, fsync := range []string{control.FsyncAlways, control.FsyncNever} {
		x := newTrio(t, func(l *control.Log) { l.Fsync = fsync })
		x.b.slow = true
		x.want(x.acked(x.publish(x.a)), "a and c do not commit")
		x.propose(nil, "a", "b")
		x.want(!x.a.Host().Heartbeat().Progress[0].Adopted, "adopted although b lacks a committed batch")
		x.b.slow = false
		x.settle()
		state := x.b.Host().Copies()[0].Log.State()
		x.listReported()
		x.want(!x.catalog.Assignments[0].Replication.Changing && state.FlushedOffset == 1, "%s: b has %+v", fsync, state)
	}
}

func TestRetiredCopyIsRemoved(t *testing.T) {
	for _, abandoned := range [][]string{nil, {"c"}} {
		x := newTrio(t, nil)
		x.publish(x.a)
		x.b.slow = true
		x.propose(nil, "a", "b")
		x.want(x.hasFiles(x.c), "deleted before the new set was adopted")
		x.plan(func(r *brokerapi.Replication) { r.Abandoned = abandoned })
		x.b.slow = false
		x.mergeReports()
		kept, _ := x.c.disk.List("/data/lost")
		x.want(!x.hasFiles(x.c) && len(x.c.Host().Heartbeat().Deleted) == 1 && len(kept) == len(abandoned), "set aside: %v", kept)
		x.plan(func(r *brokerapi.Replication) {
			r.Retired, r.Abandoned, r.Move = nil, nil, &brokerapi.Move{From: r.Members, To: []string{"a", "b", "c"}}
		})
		x.propose(x.c, "a", "b")
		x.want(x.a.Host().Heartbeat().Progress[0].CaughtUp && len(x.c.Host().Heartbeat().Deleted) == 0, "c is not rebuilt")
		x.wantSameLogs()
	}
}

func TestSavedCatalogDeletesNothing(t *testing.T) {
	x := newTrio(t, nil)
	d := x.add("d")
	d.disk.MkdirAll(d.dir.ShardDir(x.catalog.Logs[0].ID, 0))
	x.plan(func(r *brokerapi.Replication) { r.Retired = []string{"d"} })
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
	x.plan(func(r *brokerapi.Replication) { r.Successor = "b" })
	held := x.publish(x.a)
	x.want(!x.acked(held) && x.shard(x.a) != nil, "the leader does not hold its requests")
	x.b.slow = false
	x.settle()
	x.wantError(held, code.NotLeader)
	x.c.slow = false // or b would wait for its ballot
	x.settle()
	x.want(x.shard(x.b) != nil, "b does not lead at once")
	x.wantRecords(x.b, 1)
}

func TestLeaderResumesIfItsSuccessorStalls(t *testing.T) {
	x := newTrio(t, nil)
	x.b.slow = true
	x.publish(x.a)
	x.plan(func(r *brokerapi.Replication) { r.Successor = "b" })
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
