// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"strings"
	"testing"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
	"margay.dev/wire/control/brokerapi"
)

// switchedBackend refuses commits while it is down.
type switchedBackend struct {
	noBackend
	down bool
}

func (b *switchedBackend) Commit(context.Context, store.Head, store.Head, []store.Row) error {
	if b.down {
		return catalog.ErrUnavailable
	}
	return nil
}

func TestShardIsUnavailableWhileItsElectionCannotBeStored(t *testing.T) {
	runRig(t, false, 3, control.Log{Shards: 1, Replicas: 3}, func(r *rig) {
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

func TestInstanceThatHasJustStartedPlacesNoLogOnADownBroker(t *testing.T) {
	runRig(t, true, 2, control.Log{Shards: 1, Replicas: 1}, func(r *rig) {
		r.use(r.store)
		created := make(chan error)
		l := control.Log{ID: batch.LogID{2}, Name: "new", Shards: 4, Replicas: 1}
		l.SetDefaults()
		go func() {
			_, err := clusterLogs{r.store, r.Coordinator}.Create(r.ctx, l, "")
			created <- err
		}()
		for range 6 {
			r.receive(report{Report: brokerapi.Report{Heartbeat: control.Heartbeat{Node: "b1", Incarnation: r.nodes["b1"].incarnation}}, received: time.Now()})
			time.Sleep(time.Second)
		}
		r.must(<-created)
		for _, a := range r.snapshot().Assignments {
			if a.Log == l.ID && a.Leader != "b1" {
				t.Errorf("shard %d is placed on %s", a.Shard, a.Leader)
			}
		}
	})
}
