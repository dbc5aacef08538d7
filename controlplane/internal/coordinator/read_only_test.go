// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"strings"
	"testing"

	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/control"
	"margay.dev/wire/control/brokerapi"
)

func (r *rig) orderReadOnly() (version uint64) {
	r.must(r.store.Transact(r.ctx, func(tx *store.Tx) error {
		tx.SetReadOnly("site-b")
		return nil
	}))
	return r.snapshot().ReadOnly.Version
}

func (r *rig) expectPending(want string) {
	r.t.Helper()
	r.run(30)
	status, err := r.ReadOnly(r.ctx)
	r.must(err)
	if status.Complete != (want == "") || !strings.HasPrefix(strings.Join(status.Pending, "; "), want) {
		r.t.Errorf("got %+v, want pending %q", status, want)
	}
}

func TestReadOnlyIsCompleteOnlyOnceEveryBrokerHasSavedAndDrained(t *testing.T) {
	runRig(t, true, 3, control.Log{Shards: 1, Replicas: 3}, func(r *rig) {
		version, b3 := r.orderReadOnly(), r.nodes["b3"]
		r.nodes["b1"].drained, r.nodes["b2"].drained = version, version
		r.expectPending("b3 has shards")
		b3.drained, b3.saved = version, version-1
		r.expectPending("b3 has not saved")
		b3.saved, b3.mute = 0, true
		r.expectPending("b3 sends no heartbeats")
		b3.mute = false
		r.orderReadOnly() // a repetition keeps the version
		r.expectPending("")

		r.must(r.LiftReadOnly(r.ctx))
		r.orderReadOnly() // the reports are of the earlier order
		r.expectPending("b1 has shards")
	})
}

func TestRolledBackCatalogLearnsTheReadOnlyModeFromABroker(t *testing.T) {
	r := &rig{t: t, ctx: t.Context()}
	openEmpty := func() {
		s, err := store.Open(r.ctx, noBackend{}, store.Options{})
		r.must(err)
		r.use(s)
	}
	openEmpty()
	r.orderReadOnly()
	broker, seen := caller{head: r.store.Head()}, brokerapi.Recovery{Snapshot: r.snapshot()}
	openEmpty()
	merged, err := r.recover(r.ctx, broker, seen)
	r.must(err)
	if order := merged.Change.ReadOnly; order.NewSite != "site-b" {
		t.Errorf("the broker gets the order %+v", order)
	}
}
