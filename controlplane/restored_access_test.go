// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"fmt"
	"testing"
	"time"

	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// revoke lists ids as revoked, as a broker does in a catalog that was restored.
func (s *site) revoke(ids ...string) {
	s.expect(nil, s.server.Load().store.Transact(s.t.Context(), func(tx *store.Tx) error {
		tx.Revoke(ids...)
		return nil
	}))
}

func TestRestoredRoleStaysRevokedUntilCreatedAgain(t *testing.T) {
	for _, later := range []int{0, 1000} {
		s, ctx := newSite(t), t.Context()
		role := control.RoleSpec{Name: "reader", Grants: grants("read:prod/*")}
		value(s.Roles("acme").Create(ctx, role))
		key := control.APIKeySpec{Name: "app", Roles: []string{role.Name}}
		c := s.client(value(s.Keys("acme").Create(ctx, key)).Secret)
		claims := func() *token.Claims { return value(s.verify(s.token(c))) }
		s.revoke(claims().Sources...)
		s.advance(2 * time.Hour)
		var others []string
		for i := range later {
			others = append(others, fmt.Sprint("key/", i))
		}
		s.revoke(others...)
		if s.advance(time.Second); claims().Allows(token.Read, "acme/prod/state") {
			t.Errorf("the role applies again after %d later revocations", later)
		}
		value(s.Roles("acme").Create(ctx, role))
		if !claims().Allows(token.Read, "acme/prod/state") {
			t.Error("creating the role again had no effect")
		}
	}
}
