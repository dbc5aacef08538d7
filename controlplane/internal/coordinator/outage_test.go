// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"testing"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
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

func TestInstanceThatHasJustStartedPlacesNoLogOnADownBroker(t *testing.T) {
	withRig(t, 2, control.Log{Shards: 1, Replicas: 1}, func(r *rig) {
		r.use(r.store)
		created := make(chan error)
		l := control.Log{ID: batch.LogID{2}, Name: "new", Shards: 4, Replicas: 1}
		l.SetDefaults()
		go func() {
			_, err := clusterLogs{r.store, r.Coordinator}.Create(r.ctx, l, "")
			created <- err
		}()
		for range 6 {
			r.receive(report{Node: "b1", Incarnation: r.nodes["b1"].incarnation, received: time.Now()})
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
