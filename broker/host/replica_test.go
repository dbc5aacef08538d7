// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"errors"
	"path"
	"slices"
	"testing"
	"time"

	"margay.dev/broker/internal/hosttest"
	"margay.dev/broker/replica"
	"margay.dev/internal/brokerapi"
	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func (x *trio) wantError(id uint64, c code.Code) {
	x.t.Helper()
	err := x.answers.Errs[id]
	x.want(err != nil && err.Code == c, "publish %d: %v, want %v", id, err, c)
}

func TestAckWaitsForAMajority(t *testing.T) {
	x := newTrio(t, nil)
	x.b.slow, x.c.slow = true, true
	id := x.publish(x.a)
	x.want(!x.acked(id) && len(hosttest.Records(t, x.shard(x.a))) == 0, "acknowledged or visible with one copy")
	x.b.slow = false
	x.settle()
	x.want(x.acked(id) && x.answers.Acks[id].Replicas == 2, "ack with two copies: %+v", x.answers.Acks[id])
}

func TestFailoverReplacesTheUncommittedTail(t *testing.T) {
	x := newTrio(t, nil)
	old, kept := x.shard(x.a), x.publish(x.a)
	x.a.cutOff = true
	lost := x.publish(x.a)
	x.elect(x.b, 2)
	x.want(old.CheckLease() != nil, "two leaders hold a lease")
	x.wantError(lost, code.OutcomeUnknown)
	x.wantError(x.publish(x.a), code.Unavailable)
	next := x.publish(x.b)
	got := hosttest.Records(t, x.shard(x.b))
	x.want(got[0] == string(hosttest.Value(kept)) && got[1] == string(hosttest.Value(next)), "records: %v", got)
	x.a.cutOff = false
	x.run(3 * time.Second)
	x.want(errors.Is(old.CheckLease(), code.NotLeader), "the old leader reports %v", old.CheckLease())
	x.wantSameLogs()
}

func TestNewLeaderServesOnlyAfterItsOpeningCommits(t *testing.T) {
	x := newTrio(t, nil)
	x.a.cutOff = true
	x.publish(x.a)
	x.restart(&x.a, nil)
	x.favored = x.a
	x.sending = func(m *replica.Message) {
		if m.Kind == replica.Probe { // it has won
			x.b.slow, x.c.slow, x.sending = true, true, nil
		}
	}
	x.await(10*time.Second, "the election", func() bool { return x.sending == nil })
	x.want(x.shard(x.a) == nil, "the leader serves a tail that no follower holds")
	x.c.slow = false
	x.settle()
	x.want(x.shard(x.a) != nil && len(hosttest.Records(t, x.shard(x.a))) == 1, "the leader does not serve its log")
}

func TestLeaseIsCheckedAgainBeforeResponding(t *testing.T) {
	x := newTrio(t, nil)
	// The broker freezes inside a write, after it has decided on a response.
	x.a.faults.Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.WriteAt}, Max: 1, Hook: func(faultfs.Call) { x.now += replica.LeaseDuration }})
	refused := hosttest.Request(t, x.answers, 100)
	refused.Publish.Level = 99
	x.shard(x.a).Submit(refused)
	x.wantError(x.publish(x.a), code.OutcomeUnknown)
	x.wantError(100, code.OutcomeUnknown)
	x.run(time.Second)
	x.want(x.acked(x.publish(x.a)) && len(hosttest.Records(t, x.shard(x.a))) == 2, "service does not resume with the lease")
}

func TestFailedWriteIsNotShipped(t *testing.T) {
	x := newTrio(t, nil)
	x.a.faults.Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.WriteAt}, Max: 1, Err: vfs.ErrFull})
	x.wantError(x.publish(x.a), code.StorageFull)
	x.wantSameLogs()
}

func TestStalledMajorityFailsRequestsAndResumes(t *testing.T) {
	x := newTrio(t, nil)
	x.b.slow, x.c.slow = true, true
	id := x.publish(x.a)
	x.run(6 * time.Second)
	x.wantError(id, code.OutcomeUnknown)
	x.wantError(x.publish(x.a), code.Unavailable)
	x.b.slow = false
	x.run(time.Second)
	x.want(x.acked(x.publish(x.a)), "service does not resume")
	degraded := x.a.Host().Heartbeat().Degraded
	x.want(len(degraded) == 1 && slices.Equal(degraded[0].Lagging, []string{"c"}), "degraded: %+v", degraded)
}

func TestLeaderWithAFaultyDiskResigns(t *testing.T) {
	fail := func(op faultfs.Op) func(*member) {
		return func(m *member) {
			m.faults.Add(&faultfs.Rule{Ops: []faultfs.Op{op}, Max: 1, Err: errors.New("I/O error")})
		}
	}
	for name, fault := range map[string]func(*member){
		"flush fails": fail(faultfs.Sync),
		"write fails": fail(faultfs.WriteAt),
		"full":        func(m *member) { m.disk.SetCapacity(m.disk.Used() + 64<<10); m.Host().Report() },
	} {
		t.Run(name, func(t *testing.T) {
			x := newTrio(t, nil)
			s := x.shard(x.a)
			fault(x.a)
			s.Submit(hosttest.Request(t, x.answers, 100))
			x.run(7 * time.Second)
			hb := x.a.Host().Heartbeat()
			x.want(x.answers.Errs[100] != nil && x.shard(x.a) == nil && hb.Unfit != "", "heartbeat: %+v", hb)
			x.want(x.acked(x.publish(x.awaitLeader(time.Second, x.b, x.c))), "the new leader does not acknowledge")
			x.a.disk.SetCapacity(1 << 30)
			x.run(3 * time.Second)
			x.wantSameLogs()
		})
	}
}

func TestFullMajorityRefusesRecords(t *testing.T) {
	x := newTrio(t, nil)
	resize := func(m *member, free int64) {
		m.disk.SetCapacity(m.disk.Used() + free)
		m.Host().Report()
		x.run(2 * time.Second)
	}
	resize(x.b, 0)
	x.want(x.acked(x.publish(x.a)), "one full follower blocks the shard")
	resize(x.c, 0)
	x.wantError(x.publish(x.a), code.StorageFull)
	resize(x.b, 1<<30)
	x.want(x.acked(x.publish(x.a)), "service does not resume")
}

func TestFollowerOvertakenByRetentionIsRebuilt(t *testing.T) {
	x := newTrio(t, func(l *control.Log) { l.SegmentBytes, l.MaxBytes = 4<<10, 8<<10 })
	x.publish(x.a)
	x.c.cutOff = true
	for range 200 {
		x.publish(x.a)
	}
	x.want(x.shard(x.a).View().Start.Offset > 1, "retention has deleted nothing")
	x.c.cutOff = false
	x.run(3 * time.Second)
	x.wantSameLogs()
	x.a.cutOff = true
	x.elect(x.c, 2)
	x.want(x.answers.Acks[x.publish(x.c)].BaseOffset == 201, "the rebuilt replica does not continue the log")
}

func TestCatchUpSharesFlushes(t *testing.T) {
	x := newTrio(t, nil)
	x.c.slow = true
	for range 100 {
		x.publish(x.a)
	}
	flushes := &faultfs.Rule{Ops: []faultfs.Op{faultfs.Sync}}
	x.c.faults.Add(flushes)
	x.c.slow = false
	x.settle()
	x.wantSameLogs()
	x.want(flushes.Seen() == 1, "%d flushes for 100 missed rounds", flushes.Seen())
}

func TestPromotedFollowerKeepsItsKeyIndex(t *testing.T) {
	x := newTrio(t, func(l *control.Log) { l.Keep, l.SegmentBytes = control.KeepNewest, 16<<10 })
	for range 200 {
		x.publish(x.a)
	}
	x.run(time.Second)
	log, _ := x.b.Replicas()[0].Inspect()
	x.want(log.State().Segments > 1, "the log has one segment")
	oldest := &faultfs.Rule{Ops: []faultfs.Op{faultfs.ReadAt}, Path: func(name string) bool { return path.Base(name) == segment.Name(0) }}
	x.b.faults.Add(oldest)
	x.elect(x.b, 2)
	keys := x.shard(x.b).View().Keys
	x.want(keys != nil && keys.Len() == 200 && oldest.Seen() == 0, "index %v after %d reads of the oldest segment", keys, oldest.Seen())
}

func TestPeerWithAnotherDiskIsRefused(t *testing.T) {
	x := newTrio(t, nil)
	disk := x.b.node.Incarnation.Disk
	for _, c := range []struct {
		brokerapi.Incarnation
		accepted bool
	}{
		{brokerapi.Incarnation{Disk: "other", Starts: 2, StartID: "wiped"}, false},
		{brokerapi.Incarnation{Disk: disk, Starts: 2, StartID: "restarted"}, true},
		{brokerapi.Incarnation{Disk: disk, Starts: 2, StartID: "restored"}, false},
	} {
		_, err := x.a.cluster.Connect("b", c.Incarnation, false, &pipe{broken: true})
		x.want((err == nil) == c.accepted, "%s: %v", c.StartID, err)
	}
}

func TestDamagedLeaderReportsItAndKeepsServing(t *testing.T) {
	x := newTrio(t, nil)
	x.makeUnfit(x.b, x.c)
	x.publish(x.a)
	f, err := x.a.disk.OpenFile(path.Join(x.a.dir.ShardDir(x.catalog.Logs[0].ID, 0), segment.Name(0)))
	x.want(err == nil, "open: %v", err)
	f.WriteAt([]byte("damage"), segment.HeaderSize+20)
	for _, final := range []bool{false, true} {
		_, byTime := x.shard(x.a).FindTime(1)
		_, bySequence := x.shard(x.a).Read(nil, 0, 1)
		for _, err := range []error{byTime, bySequence} {
			_, corrupt := errors.AsType[*storage.CorruptError](err)
			x.want(err != nil && corrupt == final, "read: %v", err)
		}
		x.run(11 * time.Second)
	}
	hb := x.a.Host().Heartbeat()
	x.want(len(hb.Damaged) == 1 && len(hb.Losses) == 0 && x.acked(x.publish(x.a)), "heartbeat: %+v", hb)
}
