// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"errors"
	"slices"
	"testing"
	"time"

	"margay.dev/controlplane/internal/migrate"
	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func TestElectionIsShownAtOnceAndRecordedAfterAnOutage(t *testing.T) {
	withRig(t, 3, control.Log{Replicas: 3}, func(r *rig) {
		l, backend := r.snapshot().Logs[0], &switchedBackend{}
		s, err := store.Open(r.ctx, backend, store.Options{Shared: true})
		r.must(err)
		r.must(migrate.Run(r.ctx, s, ""))
		r.use(s)
		for node := range r.nodes {
			r.wipe(node)
		}
		l.ID = batch.LogID{2}
		_, err = s.CreatePlaced(r.ctx, l, func(tx *store.Tx) error { return r.placeFrom(tx, &l, 0) })
		r.must(err)
		r.run(10)
		old := r.shard().Leader

		backend.down, r.nodes[old].down = true, true
		time.Sleep(3 * time.Second)
		r.beat()
		_, _ = r.round(r.ctx, elector{})
		d := r.shard()
		if d.Leader == old || d.Generation != 2 || d.State != control.ShardUnderReplicated {
			r.t.Errorf("during the outage: %+v", d)
		}
		backend.down = false
		r.run(1)
		var got []string
		for _, e := range r.Events(r.ctx, 3) {
			got = append(got, e.Kind, e.Node)
		}
		if want := []string{control.EventElection, old, control.EventElected, d.Leader}; !slices.Equal(got, want) || r.Elected.Load() != 1 {
			r.t.Errorf("events %q, want %q; %d elections counted", got, want, r.Elected.Load())
		}
	})
}

func TestPromotionIsRefusedWhileABrokerReachesAMajority(t *testing.T) {
	withRig(t, 5, control.Log{Replicas: 5}, func(r *rig) {
		r.nodes["b1"].down, r.nodes["b2"].down, r.nodes["b3"].down = true, true, true
		r.wipe("b6")
		r.run(5)
		beat := r.reports["b6"]
		beat.Unreachable = nil
		r.receive(beat)
		_, err := r.PromoteShard(r.ctx, orders, 0, control.PromoteRequest{Node: "b5", Force: true})
		r.refused(err, code.Conflict, "majority")

		r.beat()
		_, err = r.PromoteShard(r.ctx, orders, 0, control.PromoteRequest{Node: "b5", Force: true})
		if r.must(err); r.shard().Generation < uint64(time.Now().UnixMicro()) {
			r.t.Errorf("the abandoned replicas could reach generation %d", r.shard().Generation)
		}
	})
}

func TestWipedBrokerRestartsItsOnlyMemoryCopy(t *testing.T) {
	withRig(t, 1, control.Log{Storage: control.StorageMemory}, func(r *rig) {
		r.wipe("b1")
		r.run(8)
		a := r.snapshot().Assignments[0]
		if r.shard().State != control.ShardOnline || a.Single.Copy.Disk != r.nodes["b1"].incarnation.Disk {
			r.t.Errorf("%+v: %+v", r.shard(), a)
		}
	})
}

func TestMemoryShardIsNotRestartedFromAnOutdatedSet(t *testing.T) {
	withRig(t, 3, control.Log{Replicas: 3, Storage: control.StorageMemory}, func(r *rig) {
		a := r.snapshot().Assignments[0]
		r.must(errors.Join(r.restart("b1"), r.restart("b2")))
		set := *a.Replication
		set.Version, set.Members, set.Copies = set.Version+4, set.Members[2:], set.Copies[2:]
		a.Leader, a.Generation, a.Replication = "b3", a.Generation+1, &set
		r.known[a.Ref()] = a
		if r.run(3); r.Forced.Load() > 0 {
			r.t.Errorf("a promotion was forced: %+v", r.shard())
		}
	})
}
