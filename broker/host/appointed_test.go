// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"testing"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/hosttest"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// This file tests only shards whose leader the control plane appoints. No other test uses its helpers.

// newAppointedTrio is [newTrio] before the switch to elections among replicas.
func newAppointedTrio(t *testing.T, edit func(*control.Log)) *trio {
	t.Helper()
	x := newBrokers(t, edit)
	x.catalog.Format = control.FormatBase
	x.appoint("a", 1)
	x.run(2 * time.Second)
	return x
}

// appoint publishes an assignment of the control plane. Without a leader, it opens an election.
func (x *trio) appoint(leader string, generation uint64) {
	x.catalog.Version++
	x.catalog.Assignments = []control.Assignment{{
		Log: x.catalog.Logs[0].ID, Leader: leader, Generation: generation,
		Replication: &control.Replication{Members: []string{"a", "b", "c"}, LeaderStart: leader},
	}}
	x.run(0)
}

// appointAfterVote waits for m's vote and names it.
func (x *trio) appointAfterVote(m *member, generation uint64) {
	x.appoint("", generation)
	for i := 0; len(m.Host().Heartbeat().Votes) == 0; i++ {
		x.want(i < 100, "%s does not vote", m.node.ID)
		x.run(host.TickInterval)
	}
	x.appoint(m.node.ID, generation)
}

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

func TestAppointedLeaderAdoptsASetWhoseMajorityHasFlushedEverything(t *testing.T) {
	for _, fsync := range []string{control.FsyncAlways, control.FsyncNever} {
		x := newAppointedTrio(t, func(l *control.Log) { l.Fsync = fsync })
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

func TestRetiredCopyOfAnAppointedSetIsRemoved(t *testing.T) {
	for _, abandoned := range [][]string{nil, {"c"}} {
		x := newAppointedTrio(t, nil)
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

func TestAppointedLeaderResignsOnceItsSuccessorHasEverything(t *testing.T) {
	x := newAppointedTrio(t, func(l *control.Log) {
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
	x.appointAfterVote(x.b, 2)
	x.want(x.now == began && len(hosttest.Records(t, x.shard(x.b))) == 1, "took %v", x.now-began)
}

func TestLeaderBlockedOnItsDiskResigns(t *testing.T) {
	for _, op := range []faultfs.Op{faultfs.WriteAt, faultfs.Sync} {
		x := newAppointedTrio(t, nil)
		var hb control.Heartbeat
		x.a.faults.Add(&faultfs.Rule{Ops: []faultfs.Op{op}, Max: 1, Hook: func(faultfs.Call) {
			x.now += 5 * time.Second
			hb = x.a.Host().Heartbeat()
		}})
		x.publish(x.a)
		x.want(len(hb.Resignations) == 1 && hb.Unfit != "", "heartbeat during a hung %s: %+v", op, hb)
	}
}

func TestFollowersReportALeaderThatDoesNotLead(t *testing.T) {
	x := newAppointedTrio(t, nil)
	x.run(5 * time.Second)
	x.want(len(x.b.Host().Heartbeat().Resignations) == 0, "an idle leader is reported")
	x.a.slow = true // it responds to pings but does not learn of its election
	x.appoint("a", 2)
	x.run(5 * time.Second)
	got := x.b.Host().Heartbeat().Resignations
	x.want(len(got) == 1 && got[0].Generation == 2, "reported: %+v", got)
}

func TestAppointedLeaderWaitsForOtherClocks(t *testing.T) {
	for _, step := range clockSteps {
		x := newBrokers(t, keepsAMinute)
		x.catalog.Format, x.a.ahead = control.FormatBase, step
		x.appoint("a", 1)
		x.run(2 * time.Second)
		x.wantTrueTime(x.a)
	}
}
