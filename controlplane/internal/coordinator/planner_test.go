// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func TestRebalanceSurvivesRestartAndEnds(t *testing.T) {
	withRig(t, 3, control.Log{Shards: 31, Replicas: 3}, func(r *rig) {
		r.wipe("b4")
		r.run(20)
		moved := r.Moved.Load()
		r.use(r.store)
		r.settle()
		if moved += r.Moved.Load(); moved > 25 {
			t.Errorf("%d moves, want at most 25", moved)
		}
		check := func() {
			for _, n := range r.Nodes(r.ctx) {
				if n.Copies < 23 || n.Leads < 7 || n.Leads > 8 {
					t.Errorf("unbalanced: %+v", n)
				}
			}
		}
		check()
		r.run(10)
		head := r.store.Head()
		if r.run(30); r.store.Head() != head {
			t.Error("an idle cluster changed its catalog")
		}
		r.nodes["b1"].down = true
		r.run(10)
		r.nodes["b1"].down = false
		r.settle()
		check()
	})
}

func TestRebalanceCanBeTurnedOff(t *testing.T) {
	withRig(t, 3, control.Log{Shards: 4, Replicas: 3}, func(r *rig) {
		r.Policy.RebalanceAfter = 0
		r.wipe("b4")
		r.settle(4, 4, 4, 0)
		r.must(r.Rebalance(r.ctx))
		r.settle(3, 3, 3, 3)
	})
}

func TestHealingWaitsForConfirmedAbsence(t *testing.T) {
	withRig(t, 3, control.Log{Replicas: 3}, func(r *rig) {
		r.wipe("b4")
		r.wipe("b2")
		r.settle(1, 1, 1, 0)
		r.nodes["b3"].mute = true
		r.run(90)
		r.settle(1, 1, 1, 0)
		r.nodes["b3"].mute = false
		r.run(1)
		r.nodes["b3"].down = true
		r.run(50)
		r.settle(1, 1, 1, 0)
		r.run(10)
		r.settle(1, 1, 0, 1)
	})
}

func TestStalledPlanIsDropped(t *testing.T) {
	withRig(t, 1, control.Log{Shards: 2}, func(r *rig) {
		r.Policy.MaxMoves = 1
		r.wipe("b2")
		r.beat()
		r.must(r.DrainNode(r.ctx, "b1"))
		stalled, _ := r.plan(nil)
		ref := stalled.changes[0].Assignment.Ref()
		dropped := func(after string) {
			head := r.store.Head()
			if r.must(r.commit(r.ctx, stalled)); r.store.Head() != head {
				t.Errorf("a plan was stored after %s", after)
			}
		}
		r.must(r.store.Transact(r.ctx, func(tx *store.Tx) error {
			a := tx.Shards[ref].Assignment
			a.Generation++
			tx.Assign(a)
			return nil
		}))
		dropped("its shard changed")

		stalled, _ = r.plan(nil)
		_, err := r.MoveShard(r.ctx, orders, 1-ref.Shard, control.MoveRequest{To: "b2"})
		r.must(err)
		dropped("another move reached the limit")
		_, err = r.MoveShard(r.ctx, orders, ref.Shard, control.MoveRequest{To: "b2"})
		r.refused(err, code.Conflict, "limit")
		r.settle(0, 2)
	})
}

func TestDrainAndRemove(t *testing.T) {
	withRig(t, 3, control.Log{Replicas: 3}, func(r *rig) {
		r.refused(r.DrainNode(r.ctx, "b1"), code.Conflict, "orders shard 0")
		r.refused(r.RemoveNode(r.ctx, "b1"), code.Conflict, "orders shard 0")
		unknown := r.DrainNode(r.ctx, "b9")
		r.refused(unknown, code.NotFound, "b9")
		r.wantSubcode(unknown, code.UnscopedName)
		r.wipe("b4")
		r.wipe("b5")
		r.slow = true
		r.must(r.DrainNode(r.ctx, "b1"))
		r.run(5)
		if d, _ := r.DrainProgress(r.ctx, "b1"); d.Remaining != 1 || d.Moves[0].Waiting != "b4 is copying" || d.Moves[0].Total != 2 {
			t.Errorf("progress: %+v", d)
		}
		r.refused(r.CancelMove(r.ctx, orders, 0), code.Conflict, "--cancel")
		r.must(r.CancelDrain(r.ctx, "b1"))
		r.settle(1, 1, 1, 0, 0)

		r.must(r.DrainNode(r.ctx, "b1"))
		r.must(r.restart("b1"))
		r.run(8)
		r.nodes["b4"].down, r.slow = true, false
		r.settle(0, 1, 1, 0, 1)
		r.must(errors.Join(r.RemoveNode(r.ctx, "b1"), r.RemoveNode(r.ctx, "b4")))
		if err := r.restart("b1"); !errors.Is(err, refusalError(brokerapi.Removed)) {
			t.Errorf("a removed directory registered: %v", err)
		}
		r.settle(1, 1, 1)
		if retired := r.snapshot().Assignments[0].Replication.Retired; len(retired) > 0 {
			t.Errorf("still waiting for %v", retired)
		}

		r.nodes["b2"].down, r.nodes["b3"].down = true, true
		r.run(5)
		r.refused(r.RemoveNode(r.ctx, "b2"), code.Conflict, "last copy of default/default/orders shard 0")
		r.must(r.restart("b3"))
		r.run(5)
		r.must(r.RemoveNode(r.ctx, "b2"))
		if r.run(10); r.shard().State != control.ShardUnderReplicated || r.shard().Reason != "2 of 3 replicas" {
			t.Errorf("without a spare: %+v", r.shard())
		}
		r.wipe("b1")
		r.settle(1, 1, 1)
	})
}

func TestOperatorMoves(t *testing.T) {
	withRig(t, 3, control.Log{Shards: 3, Replicas: 3}, func(r *rig) {
		r.must(r.Rebalance(r.ctx))
		other := map[bool]string{true: "b2", false: "b1"}[r.shard().Leader == "b1"]
		r.must(r.move(control.MoveRequest{Leader: other}))
		if r.settle(); r.shard().Leader != other {
			t.Errorf("the rebalance undid the move: %+v", r.shard())
		}
		r.Policy.RebalanceAfter = 0
		r.run(1)
		r.wipe("b4")
		r.beat()
		r.refused(r.move(control.MoveRequest{To: "b4"}), code.BadRequest, "b1,b2,b3")
		r.refused(r.move(control.MoveRequest{From: "b1", To: "b2"}), code.Conflict, "already has")
		r.refused(r.move(control.MoveRequest{From: "b4", To: "b4"}), code.Conflict, "no copy")
		r.refused(r.move(control.MoveRequest{Leader: "b4"}), code.Conflict, "without a copy")
		r.refused(r.CancelMove(r.ctx, orders, 3), code.NotFound, "0 to 2")
		for steps := range 4 {
			r.must(r.move(control.MoveRequest{From: other, To: "b4"}))
			if state := r.shard().State; state != control.ShardOnline {
				t.Errorf("a move made the shard %s", state)
			}
			r.run(steps)
			r.must(r.CancelMove(r.ctx, orders, 0))
			r.settle(3, 3, 3, 0)
		}

		r.slow = true
		r.must(r.move(control.MoveRequest{From: "b1", To: "b4"}))
		r.run(3)
		r.must(r.store.Delete(r.ctx, orders, 0, nil))
		id := r.snapshot().Logs[0].ID
		r.store.Cached(func(st *store.State) {
			if holders := st.Logs[id].Holders; !slices.Contains(holders, "b4") {
				t.Errorf("the deletion waits for %v, but not for the learner", holders)
			}
		})
	})
}

func TestStoppingBrokerHandsOver(t *testing.T) {
	withRig(t, 3, control.Log{Replicas: 3}, func(r *rig) {
		leader := r.shard().Leader
		r.nodes[leader].stopping = true
		if r.run(4); r.shard().Leader == leader || r.shard().State != control.ShardOnline {
			t.Errorf("got %+v", r.shard())
		}
	})
}

func TestForcedPromotionChoosesLongestLog(t *testing.T) {
	withRig(t, 5, control.Log{Replicas: 5}, func(r *rig) {
		r.nodes["b1"].down, r.nodes["b2"].down, r.nodes["b3"].mute = true, true, true
		r.run(5)
		_, err := r.PromoteShard(r.ctx, orders, 0, control.PromoteRequest{Force: true})
		r.refused(err, code.Conflict, "majority")

		r.nodes["b3"].down, r.nodes["b5"].length = true, 7
		r.beat()
		_, _ = r.PromoteShard(r.ctx, orders, 0, control.PromoteRequest{}) // asks for votes, which come below
		r.run(1)
		for _, force := range []bool{false, true} {
			p, err := r.PromoteShard(r.ctx, orders, 0, control.PromoteRequest{Force: force})
			if err != nil || p.Node != "b5" || !strings.Contains(p.Loses, "but not b5") || (r.Forced.Load() == 1) != force {
				t.Errorf("force %v: %+v, %v", force, p, err)
			}
		}
		r.must(errors.Join(r.restart("b1"), r.restart("b2"), r.restart("b3")))
		r.nodes["b3"].mute = false
		r.settle(1, 1, 1, 1, 1)
	})
}

func TestMemoryLogSurvivesRestarts(t *testing.T) {
	withRig(t, 3, control.Log{Replicas: 3, Storage: control.StorageMemory}, func(r *rig) {
		for forced, nodes := range [][]string{{"b1"}, {"b1", "b2"}, {"b1", "b2", "b3"}} {
			for _, node := range nodes {
				r.must(r.restart(node))
			}
			if lost := r.shard().Lost; !slices.Equal(lost, nodes) {
				t.Errorf("lost %v after restarting %v", lost, nodes)
			}
			if r.settle(1, 1, 1); r.Forced.Load() != uint64(forced) || (forced == 1 && r.shard().Leader != "b3") {
				t.Errorf("after restarting %v: %d promotions, %+v", nodes, r.Forced.Load(), r.shard())
			}
		}
	})
}

func TestRecoveryKeepsLatestReplicaSet(t *testing.T) {
	withRig(t, 3, control.Log{Replicas: 3}, (*rig).recoverEveryPairOfStates)
}

// recoverEveryPairOfStates merges every two states of a shard's history, in both orders.
func (r *rig) recoverEveryPairOfStates() {
	type state struct {
		head store.Head
		snap brokerapi.Snapshot
	}
	var history []state
	record := func() {
		for moving := true; moving; r.run(1) {
			history, moving = append(history, state{r.store.Head(), r.snapshot()}), len(r.Moves(r.ctx)) > 0
		}
	}
	r.wipe(r.shard().Leader)
	record()
	_, err := r.Logs().Update(r.ctx, control.PresetStream, orders, 0, control.LogPatch{Replicas: new(1)})
	r.must(err)
	record()
	r.must(r.DrainNode(r.ctx, r.shard().Leader))
	record()

	for i, later := range history {
		for _, earlier := range history[:i] {
			for _, order := range [][]state{{earlier, later}, {later, earlier}} {
				s, err := store.Open(r.ctx, noBackend{}, store.Options{})
				r.must(err)
				r.use(s)
				for _, seen := range order {
					_, err := r.recover(r.ctx, caller{head: seen.head}, brokerapi.Recovery{Formats: control.SupportedFormats(0), Snapshot: seen.snap})
					r.must(err)
				}
				got, want := store.Shard{Assignment: r.snapshot().Assignments[0]}, store.Shard{Assignment: later.snap.Assignments[0]}
				if got.Generation < want.Generation || !slices.Equal(got.Members(), want.Members()) || !slices.Equal(got.Lost(), want.Lost()) {
					r.t.Errorf("versions %d, %d: got %d %+v, want %d %+v", order[0].head.Version, order[1].head.Version,
						got.Generation, got.Replication, want.Generation, want.Replication)
				}
			}
		}
	}
}

func TestSecondLossDoesNotLeaveALoneWriter(t *testing.T) {
	withRig(t, 3, control.Log{Replicas: 3}, func(r *rig) {
		leader := r.shard().Leader
		r.slow = true
		for node := range r.nodes {
			if node != leader {
				r.wipe(node)
				r.run(8)
			}
		}
		for node, n := range r.nodes {
			n.down = node != leader
		}
		if r.run(90); r.shard().State != control.ShardUnavailable {
			t.Errorf("served without a forced promotion: %+v", r.shard())
		}
	})
}

func TestCancelledDrainLeavesOtherMovesAlone(t *testing.T) {
	cancel := func(r *rig, node string) {
		r.must(r.DrainNode(r.ctx, node))
		r.run(5)
		r.must(r.DrainNode(r.ctx, "b1"))
		r.must(r.CancelDrain(r.ctx, "b1"))
		if m := r.Moves(r.ctx)[0]; m.Reason != control.MoveDrain || len(m.To) != 3 {
			r.t.Errorf("while %s drained, the move became %+v", node, m)
		}
	}
	withRig(t, 3, control.Log{Replicas: 3}, func(r *rig) {
		r.slow = true
		r.wipe("b4")
		r.wipe("b5")
		cancel(r, "b2")
	})
	// This move began with one copy, so undoing it would delete any new ones.
	withRig(t, 1, control.Log{}, func(r *rig) {
		r.slow = true
		for _, node := range []string{"b2", "b3", "b4"} {
			r.wipe(node)
		}
		_, err := r.Logs().Update(r.ctx, control.PresetStream, orders, 0, control.LogPatch{Replicas: new(3)})
		r.must(err)
		r.run(5)
		cancel(r, "b1")
	})
}
