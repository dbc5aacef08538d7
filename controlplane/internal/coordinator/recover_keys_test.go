// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"testing"
	"time"

	"margay.dev/controlplane/identity"
	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

func TestRestoreDoesNotReviveASigningKey(t *testing.T) {
	r := &rig{t: t, ctx: t.Context()}
	leaked, err := identity.NewSigningKey(time.Now())
	r.must(err)
	next, err := identity.NewSigningKey(time.Now())
	r.must(err)
	openBackup := func() {
		s, err := store.Open(r.ctx, noBackend{}, store.Options{})
		r.must(err)
		r.must(s.AddSigningKey(r.ctx, leaked))
		r.use(s)
	}
	openBackup()
	r.must(r.store.Transact(r.ctx, func(tx *store.Tx) error {
		tx.PutSigningKey(next)
		tx.RemoveSigningKey(leaked.ID)
		return nil
	}))
	broker, seen := caller{head: r.store.Head()}, brokerapi.Recovery{Formats: control.SupportedFormats(0), Snapshot: r.snapshot()}

	openBackup()
	for range 2 { // each broker sends its copy
		_, err = r.recover(r.ctx, broker, seen)
		r.must(err)
		if keys := r.snapshot().SigningKeys; len(keys) != 1 || keys[0].ID == leaked.ID {
			t.Fatalf("got signing keys %+v, want one other than %s", keys, leaked.ID)
		}
	}
}
