// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"errors"
	"path/filepath"
	"testing"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

func TestReleasedAPIKeyWorksAndCanBeRevoked(t *testing.T) {
	ctx, fixture := within(t), filepath.Join(fixtures, "v0.5.0")
	old, err := control.LoadContext(filepath.Join(fixture, "data", "context.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	n, _ := startFixture(t, fixture)
	if n.Context().APIKey != old.APIKey {
		t.Fatal("the node replaced the released key")
	}
	if _, err := n.Connect().Publisher("versions").Publish(ctx, client.Record{Value: []byte("v")}); err != nil {
		t.Fatal(err)
	}
	api, err := admin.FromContext(n.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer api.Close()
	keys := api.Keys(control.DefaultTenant)
	_, err = keys.Create(ctx, admin.APIKeySpec{Name: "next", Grants: []admin.Grant{{Actions: []token.Action{token.Any}, Resource: "*/*/*"}}})
	if err := errors.Join(err, keys.Delete(ctx, "local", 0)); err != nil {
		t.Fatal(err)
	}
	if _, err := keys.Get(ctx, "next"); !errors.Is(err, code.Unauthenticated) {
		t.Errorf("after the revocation: %v", err)
	}
}
