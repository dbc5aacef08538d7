// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"slices"
	"testing"

	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

// assign replaces the assignment of the only shard behind the coordinator's back.
func (r *rig) assign(a brokerapi.Assignment) {
	a.Log = r.snapshot().Logs[0].ID
	clear(r.known)
	r.must(r.store.Transact(r.ctx, func(tx *store.Tx) error {
		tx.Assign(a)
		return nil
	}))
}

func (r *rig) assignment() brokerapi.Assignment { return r.snapshot().Assignments[0] }

func TestFoundedClusterSwitchesTheShardsOfItsFirstNode(t *testing.T) {
	withRig(t, 1, control.Log{}, func(r *rig) {
		// A single node's row has no incarnation, and its shards have no copies.
		r.must(r.store.SetNode(r.ctx, brokerapi.Node{ID: "b1"}))
		r.assign(brokerapi.Assignment{Leader: "b1", Generation: 7})
		r.use(r.store)
		if r.run(1); !r.assignment().Elects() {
			r.t.Fatalf("before the broker has registered: %+v", r.assignment())
		}
		r.must(r.restart("b1"))
		if a := r.assignment(); a.Single.Copy.Disk != r.nodes["b1"].incarnation.Disk || a.Leader != "b1" || a.Generation != 7 {
			r.t.Errorf("after that: %+v", a)
		}
	})
}

func TestShardThatMovesBeforeItsSwitchElects(t *testing.T) {
	for name, begin := range map[string]func(*rig){
		"operator": func(r *rig) { r.must(r.move(control.MoveRequest{To: "b2"})) },
		"planner": func(r *rig) {
			r.must(r.DrainNode(r.ctx, "b1"))
			p, _ := r.planWith(nil, false)
			r.must(r.commit(r.ctx, p))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, 2, control.Log{Replicas: 1}, func(r *rig) {
				r.assign(brokerapi.Assignment{Leader: "b1", Generation: 7})
				begin(r)
				if a := r.assignment(); !a.Elects() || a.Replication == nil || a.Replication.Move == nil {
					r.t.Fatalf("%+v: %+v", a, a.Replication)
				}
				r.settle(0, 1)
			})
		})
	}
}

// An instance of the previous release may store such a set during a rolling upgrade.
func TestAppointedSetIsConvertedAndMovesAgain(t *testing.T) {
	withRig(t, 3, control.Log{Replicas: 3}, func(r *rig) {
		move := &brokerapi.Move{From: []string{"b1"}, To: []string{"b1", "b2", "b3"}, Reason: control.MoveReplicas}
		r.assign(brokerapi.Assignment{Generation: 7, Replication: &brokerapi.Replication{Members: []string{"b1"}, Learner: "b2", Version: 1, Move: move}})
		r.run(10)
		r.settle(1, 1, 1)
		if d := r.shard(); d.State != control.ShardOnline || !r.assignment().Elects() {
			r.t.Errorf("%+v", d)
		}
	})
}

// The catalog was restored from a backup and then converted, while the brokers had gone further.
func TestRecoveryPrefersALaterAppointedSetToAConvertedOne(t *testing.T) {
	for generation, want := range map[uint64][]string{4: {"b1", "b2", "b3"}, 6: {"b3", "b4", "b5"}} {
		withRig(t, 5, control.Log{Replicas: 3}, func(r *rig) {
			r.assign(brokerapi.Assignment{Leader: "b1", Generation: 5, Replication: &brokerapi.Replication{Members: []string{"b1", "b2", "b3"}}})
			var err error
			r.elector, err = r.round(r.ctx, r.elector)
			r.must(err)

			snap, head := r.snapshot(), r.store.Head()
			seen := r.assignment()
			seen.Leader, seen.Generation, seen.Replication = "b3", generation, &brokerapi.Replication{Members: []string{"b3", "b4", "b5"}}
			snap.Assignments = []brokerapi.Assignment{seen}
			head.Version, head.Tag = head.Version+10, "lost"
			_, err = r.recover(r.ctx, caller{head: head}, brokerapi.Recovery{Formats: control.SupportedFormats(0), Snapshot: snap})
			r.must(err)
			if a := r.assignment(); !a.Elects() || !slices.Equal(a.Replication.Members, want) {
				r.t.Errorf("with a snapshot of generation %d: %+v", generation, a.Replication)
			}
		})
	}
}
