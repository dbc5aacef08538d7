// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"strings"
	"testing"
	"time"

	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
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
	withRig(t, 3, control.Log{Shards: 1, Replicas: 3}, func(r *rig) {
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
	r.must(r.store.Transact(r.ctx, func(tx *store.Tx) error { return tx.HandOver(control.HandoverRequest{ID: "b"}) }))
	broker, seen := caller{head: r.store.Head()}, brokerapi.Recovery{Formats: control.SupportedFormats(0), Snapshot: r.snapshot()}
	openEmpty()
	merged, err := r.recover(r.ctx, broker, seen)
	r.must(err)
	if order := merged.Change.ReadOnly; order.NewSite != "site-b" || order.Handover.ID != "b" {
		t.Errorf("the broker gets the order %+v", order)
	}
}

func TestSiteIsHandedOverOnceUntilTheModeIsLifted(t *testing.T) {
	withRig(t, 1, control.Log{Shards: 1, Replicas: 1}, func(r *rig) {
		handOver := func(request control.HandoverRequest) error {
			_, err := r.HandOver(r.ctx, request)
			return err
		}
		r.refused(handOver(control.HandoverRequest{ID: "b1", Directory: "\x1b"}), code.BadRequest, "unprintable")
		r.must(handOver(control.HandoverRequest{ID: "b1", Standby: "b", NewSite: "site-b"}))
		first := r.snapshot().ReadOnly
		time.Sleep(time.Second)

		r.orderReadOnly() // as `read-only on` does
		r.refused(handOver(control.HandoverRequest{ID: "c1", Standby: "b", NewSite: "site-c"}), code.AlreadyExists, "standby b")
		for range 2 { // the response may be lost
			r.must(handOver(control.HandoverRequest{ID: "b2", Replaces: "b1", Standby: "b", Version: first.Version}))
		}
		r.refused(handOver(control.HandoverRequest{ID: "copy", Replaces: "b1"}), code.AlreadyExists, "standby b")
		first.Handover.ID = "b2"
		if order := r.snapshot().ReadOnly; order != first {
			t.Errorf("got %+v, want %+v", order, first)
		}
		var status control.Status
		r.DescribeSite(&status, time.Now())
		if !strings.Contains(status.Warnings[0].Reason, "handed over to standby b") {
			t.Errorf("the warnings are %+v", status.Warnings)
		}

		r.must(r.LiftReadOnly(r.ctx))
		r.refused(handOver(control.HandoverRequest{ID: "b2", Version: first.Version}), code.Conflict, "lifted")
		r.must(handOver(control.HandoverRequest{ID: "c1"}))
	})
}
