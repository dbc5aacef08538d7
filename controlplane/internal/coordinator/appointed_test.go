// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"strings"
	"testing"
	"time"

	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/control/brokerapi"
)

// This file tests only shards whose leader the control plane appoints, and their switch to elections.

// withAppointedRig is [withRig] with brokers that announce no format version. The tests of a rise from
// the first version start with it too.
func withAppointedRig(t *testing.T, brokers int, l control.Log, f func(*rig)) {
	runRig(t, func(r *rig) { r.elects = false }, brokers, l, f)
}

func TestClusterSwitchesOnceEveryBrokerCan(t *testing.T) {
	for _, replicas := range []int{1, 3} {
		withAppointedRig(t, 3, control.Log{Shards: 3, Replicas: replicas}, func(r *rig) {
			r.nodes["b3"].mute, r.elects = true, true
			if r.run(5); r.Unswitched() != 3 {
				r.t.Fatal("shards switched although b3 has announced nothing")
			}
			before := r.shard()
			r.nodes["b3"].mute = false
			if r.run(2); r.Unswitched() != 0 || r.shard().Generation != before.Generation || r.shard().Leader != before.Leader {
				r.t.Fatalf("%d shards have not switched; %+v was %+v", r.Unswitched(), r.shard(), before)
			}
			r.elects = false
			r.refused(r.restart("b1"), code.PermissionDenied, "upgrade")
			if granted, err := r.store.Lead(r.ctx, before.Leader, []control.ShardRef{r.snapshot().Assignments[0].Ref()}); len(granted) > 0 {
				r.t.Errorf("Lead granted %+v, %v", granted, err)
			}
		})
	}
}

func TestMovingShardSwitchesAfterItsMove(t *testing.T) {
	withAppointedRig(t, 3, control.Log{Replicas: 3}, func(r *rig) {
		r.slow = true
		r.wipe("b4")
		r.beat()
		r.must(r.move(control.MoveRequest{From: "b1", To: "b4"}))
		r.elects = true
		if r.run(5); r.Unswitched() != 1 {
			r.t.Error("the shard switched during a move")
		}
		r.slow = false
		r.settle(0, 1, 1, 1)
		if r.run(3); r.Unswitched() != 0 {
			r.t.Errorf("the shard did not switch: %+v", r.snapshot().Assignments[0].Replication)
		}
	})
}

func TestShardIsUnavailableWhileItsElectionCannotBeStored(t *testing.T) {
	withAppointedRig(t, 3, control.Log{Shards: 1, Replicas: 3}, func(r *rig) {
		l, backend := r.snapshot().Logs[0], &switchedBackend{}
		s, err := store.Open(r.ctx, backend, store.Options{Shared: true})
		r.must(err)
		r.use(s)
		for node := range r.nodes {
			r.wipe(node)
		}
		l.ID = batch.LogID{2}
		_, err = s.CreatePlaced(r.ctx, l, func(tx *store.Tx) error { return r.placeFrom(tx, &l, 0) })
		r.must(err)
		r.run(10)
		a := r.snapshot().Assignments[0]

		backend.down = true
		report := func(resignations ...control.Resignation) control.ShardDocument {
			time.Sleep(brokerapi.HeartbeatLife)
			for name, n := range r.nodes {
				if h := (control.Heartbeat{Node: name, Incarnation: n.incarnation, Resignations: resignations}); name != a.Leader {
					r.receive(report{Report: brokerapi.Report{Heartbeat: h}, received: time.Now()})
				}
			}
			_, _ = r.round(r.ctx, elector{})
			return r.shard()
		}
		if d := report(); d.State != control.ShardUnderReplicated {
			r.t.Errorf("with a leader that is only cut off from the control plane: %+v", d)
		}
		// The restarted leader cannot register. Its followers reach it, but it does not replicate.
		d := report(control.Resignation{Shard: a.Ref(), Generation: a.Generation})
		if d.State != control.ShardUnavailable || !strings.Contains(d.Reason, "catalog") || !strings.Contains(d.Reason, a.Leader) {
			r.t.Errorf("with a restarted leader: %+v", d)
		}
		backend.down = false
		if r.run(5); r.shard().State != control.ShardOnline {
			r.t.Errorf("after the outage: %+v", r.shard())
		}
	})
}

func TestRefusedGrowthLocksNoBrokerOut(t *testing.T) {
	withAppointedRig(t, 3, control.Log{Shards: 2, Replicas: 3}, func(r *rig) {
		r.refused(r.startGrowth(4)(), code.Unsupported, "needs format version 3")
		r.must(r.restart("b1"))
	})
}

func TestRecoveryKeepsLatestAppointedSet(t *testing.T) {
	withAppointedRig(t, 3, control.Log{Replicas: 3}, (*rig).recoverEveryPairOfStates)
}

func TestRecoveryKeepsMemoryLogOfWipedBroker(t *testing.T) {
	if a := recoverWipedBroker(t, control.SingleCopy{}); len(a) != 2 || a[0].Leader != "b1" || a[1].Leader != "" {
		t.Fatalf("assignments = %+v, want the memory log on b1 and the disk log lost", a)
	}
}
