// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// runTiered tiers the rig's log once the format version permits that.
func runTiered(t *testing.T, l control.Log, f func(*rig)) {
	l.Tiered = false
	withRig(t, 3, l, func(r *rig) {
		_, err := r.store.Update(r.ctx, orders, 0, func(l *control.Log) error {
			l.Tiered = true
			return nil
		})
		r.must(err)
		f(r)
	})
}

func TestJoinedBrokerGetsTieredShardsOnlyWithTheStore(t *testing.T) {
	for _, replicas := range []int{1, 3} {
		l := control.Log{Shards: 8, Replicas: replicas, Tiered: true}
		runTiered(t, l, func(r *rig) {
			leads := func() int { return r.Nodes(r.ctx)[3].Leads }
			for _, n := range r.nodes {
				n.tier = &brokerapi.TierReport{}
			}
			r.wipe("b4")
			r.run(30)
			l.ID, l.Name = batch.LogID{2}, "added"
			l.SetDefaults()
			_, err := r.store.CreatePlaced(r.ctx, l, func(tx *store.Tx) error { return r.placeFrom(tx, &l, 0) })
			r.must(err)
			if n := leads(); n != 0 || len(r.Moves(r.ctx)) > 0 {
				r.t.Errorf("without the store, b4 leads %d shards; moves: %v", n, r.Moves(r.ctx))
			}
			r.nodes["b4"].tier = &brokerapi.TierReport{}
			r.settle()
			if n := leads(); n != 4 {
				r.t.Errorf("with the store, b4 leads %d of 16 shards", n)
			}
		})
	}
}

func TestStoppingLeaderGetsASuccessorWithTheStore(t *testing.T) {
	for _, with := range []string{"b2", "b3"} {
		runTiered(t, control.Log{Shards: 1, Replicas: 3, Tiered: true}, func(r *rig) {
			r.must(r.move(control.MoveRequest{Leader: "b1"}))
			r.settle()
			r.nodes[with].tier = &brokerapi.TierReport{}
			r.nodes["b1"].stopping = true
			r.run(3)
			if got := r.shard().Leader; got != with {
				r.t.Errorf("%s leads, and only %s has the store", got, with)
			}
		})
	}
}

// A script may start a broker and move a shard to it at once.
func TestMoveWaitsForABrokersFirstCheckOfTheStore(t *testing.T) {
	runTiered(t, control.Log{Shards: 1, Replicas: 1, Tiered: true}, func(r *rig) {
		for _, n := range r.nodes {
			n.tier = &brokerapi.TierReport{}
		}
		r.wipe("b4")
		r.nodes["b4"].tier = &brokerapi.TierReport{Access: brokerapi.StoreDoubtful}
		r.beat()
		moved := make(chan error, 1)
		go func() { moved <- r.move(control.MoveRequest{To: "b4"}) }()
		synctest.Wait()
		r.nodes["b4"].tier = &brokerapi.TierReport{}
		r.beat()
		r.must(<-moved)
	})
}

// runWithDoubtfulFollower runs f on a tiered shard that b1 leads, and whose follower b2 has yet to check the store.
func runWithDoubtfulFollower(t *testing.T, f func(*rig)) {
	runTiered(t, control.Log{Shards: 1, Replicas: 3, Tiered: true}, func(r *rig) {
		r.must(r.move(control.MoveRequest{Leader: "b1"}))
		r.settle()
		for _, n := range r.nodes {
			n.tier = &brokerapi.TierReport{}
		}
		r.nodes["b2"].tier = &brokerapi.TierReport{Access: brokerapi.StoreDoubtful}
		r.beat()
		f(r)
	})
}

func TestMoveOutlastsASlowCheckOfTheStore(t *testing.T) {
	for leader, outcome := range map[string]*brokerapi.TierReport{
		"b2": {},
		"b1": {Access: brokerapi.StoreDoubtful, Failing: true},
	} {
		runWithDoubtfulFollower(t, func(r *rig) {
			moved := make(chan error, 1)
			go func() { moved <- r.move(control.MoveRequest{Leader: "b2"}) }()
			r.run(15)
			r.must(<-moved)
			if got, moves := r.shard().Leader, r.Moves(r.ctx); got != "b1" || len(moves) != 1 {
				r.t.Fatalf("during the check, %s leads; moves: %v", got, moves)
			}
			r.nodes["b2"].tier = outcome
			r.settle()
			if got := r.shard().Leader; got != leader {
				r.t.Errorf("after the report %+v, %s leads, want %s", outcome, got, leader)
			}
			events := fmt.Sprint(r.Events(r.ctx, 0))
			if strings.Contains(events, "b2 did not take the lead") != outcome.Failing {
				r.t.Errorf("after the report %+v, the events are %s", outcome, events)
			}
		})
	}
}

func TestMoveToABrokerWithAFailingStoreIsRefused(t *testing.T) {
	runWithDoubtfulFollower(t, func(r *rig) {
		moved := make(chan error, 1)
		go func() { moved <- r.move(control.MoveRequest{Leader: "b2"}) }()
		synctest.Wait()
		r.nodes["b2"].tier = &brokerapi.TierReport{Access: brokerapi.StoreDoubtful, Failing: true}
		r.run(15)
		r.refused(<-moved, code.Conflict, "cannot use the store")
	})
}

func TestOnlyCopyKeepsItsLeaderUntilTheTargetHasTheStore(t *testing.T) {
	runTiered(t, control.Log{Shards: 1, Replicas: 1, Tiered: true}, func(r *rig) {
		for _, n := range r.nodes {
			n.tier = &brokerapi.TierReport{}
		}
		source := r.shard().Leader
		r.wipe("b4")
		r.nodes["b4"].tier = &brokerapi.TierReport{Access: brokerapi.StoreDoubtful}
		r.beat()
		moved := make(chan error, 1)
		go func() { moved <- r.move(control.MoveRequest{To: "b4"}) }()
		r.run(15)
		r.must(<-moved)
		r.nodes["b4"].tier = &brokerapi.TierReport{Access: brokerapi.StoreDoubtful, Failing: true}
		r.run(30)
		// The source's own state must not end the wait.
		r.nodes[source].stopping = true
		r.run(3)
		r.nodes[source].stopping = false
		for _, name := range []string{"b1", "b2", "b3"} {
			r.nodes[name].tier = &brokerapi.TierReport{Access: brokerapi.StoreDoubtful}
		}
		r.run(10)
		if got := r.shard().Leader; got != source {
			r.t.Fatalf("%s leads without the store", got)
		}
		if members := r.snapshot().Assignments[0].Replication.Members; len(members) != 1 {
			r.t.Errorf("commits depend on %v, so a restart of b4 would stop them", members)
		}
		r.nodes["b4"].tier = &brokerapi.TierReport{}
		r.settle()
		if got := r.shard().Leader; got != "b4" {
			r.t.Errorf("%s leads, although b4 has the store", got)
		}
	})
}
