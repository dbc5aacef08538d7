// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"margay.dev/controlplane/identity"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// oneKey returns an API key with one role, and the changes that add both.
func oneKey() (string, brokerapi.KeyChanges) {
	plain, row := identity.NewAPIKey("d1", "acme", nil, time.Now())
	grant := token.Grant{Actions: []token.Action{token.Publish}, Resource: "acme/prod/t", Keys: []string{"{id}/#"}}
	return plain, brokerapi.KeyChanges{
		Head:  brokerapi.Head{Version: 1},
		Keys:  map[string]brokerapi.Key{row.ID: {Hash: row.Hash, Tenant: "acme", Name: "d1", Roles: []string{"device"}}},
		Roles: map[string]brokerapi.Role{"acme/device": {Grants: []token.Grant{grant}, Source: "role/1"}},
	}
}

func TestRevocationsOverrideAnOlderKeyDirectory(t *testing.T) {
	plain, changes := oneKey()
	d := newKeyDirectory()
	d.apply(brokerapi.Head{}, &changes, time.Now())
	c, ok := d.claims(plain, nil)
	if !ok || !c.AllowsKey(token.Publish, "acme/prod/t", []byte("d1/x")) || c.AllowsKey(token.Publish, "acme/prod/t", []byte("d2/x")) {
		t.Fatalf("claims %+v, %v", c, ok)
	}
	if narrowed, ok := d.claims(plain, &brokerapi.Access{Revoked: []string{"role/1"}}); !ok || len(narrowed.Grants) > 0 {
		t.Errorf("revoked role: %+v, %v", narrowed, ok)
	}
	if _, ok := d.claims(plain, &brokerapi.Access{Revoked: []string{c.Subject}}); ok {
		t.Error("a revoked key was verified")
	}
	for _, wrong := range []string{"", "mgk_", plain + "a", plain[:len(plain)-1] + "0"} {
		if _, ok := d.claims(wrong, nil); ok {
			t.Errorf("%q was verified", wrong)
		}
	}
	changes.Head.Version++
	d.apply(d.request().Head, &changes, time.Now())
	if edits, _ := d.state(); edits != 1 {
		t.Errorf("%d edits, although the second response changed nothing", edits)
	}
}

func TestSavedKeysMustBeAboutAsRecentAsTheCatalog(t *testing.T) {
	plain, changes := oneKey()
	for name, c := range map[string]struct {
		keysAge, outage time.Duration
		cluster         string
		want            bool
	}{
		"saved before a long outage":         {5 * time.Hour, 5 * time.Hour, "lab", true},
		"control plane stopped sending keys": {5 * time.Hour, time.Minute, "lab", false},
		"another cluster":                    {0, 0, "other", false},
	} {
		a := &Agent{
			cfg: Config{Dir: t.TempDir(), Cluster: "lab", FollowKeys: true, Wall: time.Now}, log: (&lab{TB: t}).logger(name),
			catalog: newCatalog(), keys: newKeyDirectory(), earlierContact: time.Now().Add(-c.outage),
		}
		must(0, a.keysFile.replace(filepath.Join(a.cfg.Dir, KeysFileName), keysFormat, savedKeys{c.cluster, changes}, func(path string) {
			must(0, os.Chtimes(path, time.Time{}, time.Now().Add(-c.keysAge)))
		}))
		a.loadKeys()
		if _, ok := a.KeyClaims(plain); ok != c.want {
			t.Errorf("%s: verified: %v", name, ok)
		}
	}
}

func TestProvidersAreFetchedIfTheSavedKeysLackThem(t *testing.T) {
	t.Parallel()
	l := newLab(t, "")
	cfg := l.config("b1")
	cfg.FollowKeys = true
	b := l.start(cfg)
	known := func() bool {
		_, ok := b.keys.provider(control.DefaultTenant, "sso")
		return ok
	}
	spec := control.ProviderSpec{Name: "sso", Issuer: l.urls[0], Audience: "margay"}
	must(l.api.Tenancy().Providers(control.DefaultTenant).Create(t.Context(), spec))
	l.await("the provider", known)
	b.stop()

	// A stored file may be current, and yet have no providers.
	d := newKeyDirectory()
	d.apply(brokerapi.Head{}, &brokerapi.KeyChanges{Head: b.keys.request().Head, Full: true}, time.Now())
	if !d.request().NeedProviders {
		t.Fatal("the broker takes unknown providers for none")
	}
	must(0, new(savedFile).replace(filepath.Join(cfg.Dir, KeysFileName), keysFormat, savedKeys{"lab", d.takeWhole()}, func(string) {}))
	b = l.start(b.cfg)
	l.await("the provider that the broker has missed", known)
}
