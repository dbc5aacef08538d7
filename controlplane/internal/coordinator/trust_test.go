// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"errors"
	"log/slog"
	"testing"

	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// joinedRig returns a rig without brokers whose catalog has the members a and b.
func joinedRig(t *testing.T) *rig {
	r := &rig{t: t, ctx: t.Context()}
	s, err := store.Open(r.ctx, noBackend{}, store.Options{})
	r.must(err)
	r.Coordinator = New(s, slog.New(slog.DiscardHandler), nil)
	r.change(func(tx *store.Tx) {
		tx.PutMember("a", store.Member{ID: "id-a"})
		tx.PutMember("b", store.Member{ID: "id-b"})
	})
	return r
}

func (r *rig) change(f func(*store.Tx)) {
	r.must(r.store.Transact(r.ctx, func(tx *store.Tx) error { f(tx); return nil }))
}

func memberCaller(name string) caller {
	return caller{node: name, member: "id-" + name, incarnation: brokerapi.Incarnation{Disk: name, Starts: 1, StartID: name}}
}

func (r *rig) registerAs(from caller) error {
	_, err := r.register(r.ctx, from, brokerapi.Registration{Node: brokerapi.Node{ID: from.node}, Formats: control.SupportedFormats(0)})
	return err
}

func (r *rig) mergeAs(from caller, revoked ...string) error {
	from.head = store.Head{Version: 1000, Tag: "another history"}
	_, err := r.recover(r.ctx, from, brokerapi.Recovery{Formats: control.SupportedFormats(0), Snapshot: brokerapi.Snapshot{Access: &brokerapi.Access{Revoked: revoked}}})
	return err
}

func TestRemovedMemberCannotMergeItsCatalog(t *testing.T) {
	r := joinedRig(t)
	r.must(r.RemoveNode(r.ctx, "b"))
	if err := r.mergeAs(memberCaller("b")); !errors.Is(err, refusalError(brokerapi.Removed)) {
		t.Fatalf("got %v", err)
	}
}

func TestBrokersRestoreARemovalToARecoveredCatalog(t *testing.T) {
	live, recovered := joinedRig(t), joinedRig(t)
	live.must(live.RemoveNode(live.ctx, "b"))
	recovered.must(recovered.mergeAs(memberCaller("a"), live.store.Access().Revoked...))
	if err := recovered.registerAs(memberCaller("b")); !errors.Is(err, refusalError(brokerapi.Removed)) {
		t.Fatalf("got %v", err)
	}
}

func TestCertificateFromTheCAIsNotEnoughToRegister(t *testing.T) {
	r := joinedRig(t)
	r.change(func(tx *store.Tx) { tx.PutMember("a", store.Member{ID: "id-a", Key: "admitted"}) })
	a, outsider := memberCaller("a"), memberCaller("x")
	a.key, outsider.member = "another", ""
	r.refused(r.registerAs(a), code.PermissionDenied, "does not have the key")
	r.refused(r.registerAs(outsider), code.PermissionDenied, "was not invited")
	r.refused(r.mergeAs(outsider), code.PermissionDenied, "was not invited")
	a.key = "admitted"
	r.must(r.registerAs(a))
	if nodes := r.snapshot().Nodes; len(nodes) != 1 || nodes[0].Key != a.key {
		t.Errorf("the brokers receive %+v", nodes)
	}

	r.must(r.store.SetNode(r.ctx, brokerapi.Node{ID: "x"})) // as a stored catalog may list it
	r.must(r.registerAs(outsider))
	r.store.Cached(func(st *store.State) {
		if faults := uninvited(st); len(faults) != 1 {
			t.Errorf("the status reports %q", faults)
		}
	})
}
