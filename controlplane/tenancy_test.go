// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/identity"
	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

func TestKeyIsHashedExpiresAndRecordsUse(t *testing.T) {
	s, ctx := newSite(t), t.Context()
	spec := control.APIKeySpec{Name: "app", ExpiresIn: new(control.Duration(10 * time.Minute))}
	created := value(s.Keys("acme").Create(ctx, spec))
	s.expect(code.AlreadyExists, errOf(s.Keys("acme").Create(ctx, spec)))
	s.expect(nil, errOf(s.Keys("default").Create(ctx, spec)))
	s.expect(code.NotFound, errOf(s.Keys("nobody").Create(ctx, spec)))
	c := s.client(created.Secret)
	tok := s.token(c)
	s.restart()
	if k := value(s.Keys("acme").Get(ctx, "app")); k.Secret != "" || !k.LastUsedAt.Equal(s.now()) || k.Version != created.Version {
		t.Errorf("after a use and a restart: %+v", k)
	}
	if bytes.Contains(value(os.ReadFile(filepath.Join(s.dir, CatalogName))), []byte(strings.Split(created.Secret, "_")[2])) {
		t.Error("the catalog contains the secret")
	}
	s.expect(code.PermissionDenied, errOf(c.Streams(ctx, "acme", "prod", "", 0)))
	s.advance(10 * time.Minute)
	s.expect(token.ErrExpired, errOf(s.verify(tok)))
	s.expect(code.Unauthenticated, errOf(c.Exchange(ctx)))
}

func TestRevocationSurvivesRestartAndReuseOfName(t *testing.T) {
	s, ctx := newSite(t), t.Context()
	c := s.key("acme", "app")
	tok := s.token(c)
	claims := value(s.verify(tok))
	s.expect(code.Conflict, s.Keys("acme").Delete(ctx, "app", 1))
	before := s.server.Load().store.Head().Version
	s.expect(nil, s.Keys("acme").Delete(ctx, "app", 0))
	if change := value(s.server.Load().Changes(ctx, before)); change.Full || !change.Access.Revokes(claims) {
		t.Errorf("brokers receive %+v", change)
	}
	s.restart()
	s.expect(nil, errOf(s.verify(s.token(s.key("acme", "app")))))
	s.expect(token.ErrRevoked, errOf(s.verify(tok)))
	s.expect(code.Unauthenticated, errOf(c.Exchange(ctx)))

	s.expect(code.Conflict, s.Keys("default").Delete(ctx, "local", 0))
	s.key("default", "successor", "*:*/*/*")
	s.expect(nil, s.Keys("default").Delete(ctx, "local", 0))
	s.expect(code.Unauthenticated, errOf(s.SigningKeys(ctx)))
}

func TestKeysDoNotEnlargeTheFeed(t *testing.T) {
	s, ctx := newSite(t), t.Context()
	db, count := s.server.Load().store, 100_000
	if testing.Short() {
		count = 1100
	}
	var subjects []string
	s.expect(nil, db.Transact(ctx, func(tx *store.Tx) error {
		for i := range count {
			_, k := identity.NewAPIKey(fmt.Sprint("device-", i), "acme", nil, s.now())
			tx.PutKey(k)
			subjects = append(subjects, k.Subject())
		}
		return nil
	}))
	if size := len(value(json.Marshal(value(db.Snapshot(ctx))))); size > 1000 {
		t.Errorf("the snapshot has %d bytes", size)
	}
	if n := len(collect(s.Keys("acme").All(ctx))); n != count {
		t.Errorf("listed %d keys, want %d", n, count)
	}
	s.expect(nil, db.Transact(ctx, func(tx *store.Tx) error {
		tx.Revoke(subjects[:1100]...)
		return nil
	}))
	for _, want := range []int{1100, 1000} {
		if s.advance(45 * time.Minute); len(db.Access().Revoked) != want {
			t.Errorf("%d revocations are listed, want %d", len(db.Access().Revoked), want)
		}
	}
	before := db.Head().Version
	s.key("acme", "one-more")
	if value(db.Changes(ctx, before)).Access != nil {
		t.Error("an unrelated change repeats the revocations")
	}
}

func TestRoleBindsPatternsToEachKey(t *testing.T) {
	s, ctx := newSite(t), t.Context()
	role := control.RoleSpec{Name: "device", Grants: grants("publish:prod/t:device/{id}/#,!device/{id}/command")}
	first := value(s.Roles("acme").Create(ctx, role))
	var c *control.Client
	for _, name := range []string{"d1", "d2"} {
		c = s.client(value(s.Keys("acme").Create(ctx, control.APIKeySpec{Name: name, Roles: []string{"device"}})).Secret)
		claims := value(s.verify(s.token(c)))
		for _, key := range []string{"d1/heat", "d2/heat", "d1/command", "d2/command", "{id}/heat"} {
			if got := claims.AllowsKey(token.Publish, "acme/prod/t", []byte("device/"+key)); got != (key == name+"/heat") {
				t.Errorf("%s may publish to %s: %v", name, key, got)
			}
		}
	}
	tok := s.token(c)
	role.Grants = append(role.Grants, grants("read:prod/settings")...)
	s.expect(code.AlreadyExists, errOf(s.Roles("acme").Create(ctx, role)))
	value(s.Roles("acme").Replace(ctx, "device", first.Version, role))
	role.Grants = role.Grants[1:]
	s.expect(code.Conflict, errOf(s.Roles("acme").Replace(ctx, "device", first.Version, role)))
	s.expect(nil, errOf(s.verify(tok)))
	value(s.Roles("acme").Replace(ctx, "device", 0, role))
	s.expect(token.ErrRevoked, errOf(s.verify(tok)))
	if claims := value(s.verify(s.token(c))); claims.Allows(token.Publish, "acme/prod/t") || !claims.Allows(token.Read, "acme/prod/settings") {
		t.Errorf("after narrowing the role: %+v", claims)
	}
}

func TestAdministratorCannotWidenAccess(t *testing.T) {
	s, ctx := newSite(t), t.Context()
	admin := s.key("acme", "boss", "*:*").Tenancy()
	for _, text := range []string{
		"manage:*/*/*", "read:other/prod/x", "metrics", "manage:_node/_node/node", "admin:prod/*", "fly:prod/x",
		"read:acme/b/c/d", "read:prod/x:a/#", "publish:prod/x:{user}/#", "publish:prod/x:", "publish:prod/x:!a",
		"subscribe:prod/x:#,!a", "publish:prod/x:" + strings.Repeat("abcdefgh,", 500) + "z",
	} {
		s.expect(code.BadRequest, errOf(admin.Keys("acme").Create(ctx, control.APIKeySpec{Name: "k", Grants: grants(text)})))
		s.expect(code.BadRequest, errOf(admin.Roles("acme").Create(ctx, control.RoleSpec{Name: "r", Grants: grants(text)})))
	}
	s.expect(code.BadRequest, errOf(admin.Keys("acme").Create(ctx, control.APIKeySpec{Name: "k", Roles: []string{"r"}})))
	for _, tenant := range []control.TenantManifest{
		{Name: "acme", Quota: &control.Quota{Logs: 9}},
		{Name: "acme", Providers: []control.ProviderSpec{{Name: "sso", Issuer: s.url, Audience: "a"}}},
		{Name: "other"},
	} {
		s.expect(code.PermissionDenied, errOf(admin.Apply(ctx, control.Manifest{Tenants: []control.TenantManifest{tenant}}, "")))
	}
	ofDefault := s.key("default", "boss", "*:*").Tenancy()
	s.expect(code.PermissionDenied, errOf(ofDefault.Keys("default").Create(ctx, control.APIKeySpec{Name: "k"})))
}

func TestResourcesInUseCannotBeDeleted(t *testing.T) {
	s, ctx := newSite(t), t.Context()
	value(s.operator.CreateStream(ctx, "implied", "prod", control.StreamSpec{Name: "orders"}))
	value(s.Roles("implied").Create(ctx, control.RoleSpec{Name: "r"}))
	value(s.Keys("implied").Create(ctx, control.APIKeySpec{Name: "k", Roles: []string{"r"}}))
	value(s.SetQuota(ctx, "implied", 0, control.Quota{BytesIn: 1}))
	s.restart()
	s.expect(code.Conflict, s.Tenants().Delete(ctx, "default", 0))
	s.expect(code.BadRequest, s.Keys("implied").Delete(ctx, "..", 0))
	s.expect(code.Conflict, s.Namespaces("implied").Delete(ctx, "prod", 0))
	s.expect(code.Conflict, s.Roles("implied").Delete(ctx, "r", 0))
	s.expect(nil, s.operator.DeleteStream(ctx, "implied", "prod", "orders", 0))
	s.expect(nil, s.Namespaces("implied").Delete(ctx, "prod", 0))
	s.expect(nil, s.Keys("implied").Delete(ctx, "k", 0))
	s.expect(code.Conflict, s.Tenants().Delete(ctx, "implied", 0))
	s.expect(nil, s.Roles("implied").Delete(ctx, "r", 0))
	s.expect(nil, s.Tenants().Delete(ctx, "implied", 0))
	s.advance(time.Second)
	value(s.Tenants().Create(ctx, control.ScopeSpec{Name: "implied"}))
	if q, entries := value(s.Quota(ctx, "implied")), collect(s.Audit(ctx, "implied", 0)); q.BytesIn != 0 || len(entries) != 0 {
		t.Errorf("a new tenant inherited %+v and %+v", q, entries)
	}
}

func TestQuotasAreStoredAndLimitLogs(t *testing.T) {
	s, ctx := newSite(t), t.Context()
	create := func(name string) error {
		return errOf(s.operator.CreateStream(ctx, "acme", "prod", control.StreamSpec{Name: name}))
	}
	empty := value(s.Quota(ctx, "acme"))
	value(s.SetQuota(ctx, "acme", empty.Version, control.Quota{Logs: 1}))
	s.expect(code.Conflict, errOf(s.SetQuota(ctx, "acme", empty.Version, control.Quota{})))
	s.expect(code.BadRequest, errOf(s.SetQuota(ctx, "acme", 0, control.Quota{Logs: -1})))
	s.expect(code.NotFound, errOf(s.SetQuota(ctx, "acme/prod/a", 0, control.Quota{})))
	s.expect(nil, create("a"))
	s.expect(nil, create("a"))
	s.expect(code.BadRequest, errOf(s.SetQuota(ctx, "acme/prod/a", 0, control.Quota{Connections: 1})))
	value(s.SetQuota(ctx, "acme/prod/a", 0, control.Quota{BytesIn: 7}))
	s.restart()
	s.expect(code.TooMany, create("b"))
	if q := value(s.server.Load().Watch(ctx, 0)).Access.Quotas; q["acme"].Logs != 1 || q["acme/prod/a"].BytesIn != 7 {
		t.Errorf("brokers receive %+v", q)
	}
	s.expect(nil, s.operator.DeleteStream(ctx, "acme", "prod", "a", 0))
	s.expect(nil, create("a"))
	if q := value(s.Quota(ctx, "acme/prod/a")); q.BytesIn != 0 {
		t.Errorf("a new log inherited %+v", q)
	}
}

func TestSigningKeyIsPublishedBeforeItSigns(t *testing.T) {
	s, ctx := newSite(t), t.Context()
	next := value(s.RotateSigningKey(ctx, control.Rotation{}))
	w := httptest.NewRecorder()
	s.server.Load().Handler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/.well-known/jwks.json", nil))
	var set struct{ Keys []struct{ Kid, X string } }
	s.expect(nil, json.Unmarshal(w.Body.Bytes(), &set))
	keys := map[string]ed25519.PublicKey{}
	for _, k := range set.Keys {
		keys[k.Kid] = value(base64.RawURLEncoding.DecodeString(k.X))
	}
	outside := token.Verifier{
		Issuer: catalog.Issuer(s.server.Load().Cluster()), Wall: s.now, Keys: func(id string) ed25519.PublicKey { return keys[id] },
	}
	early := s.token(s.operator)
	s.advance(time.Minute)
	if value(outside.Verify(early)).KeyID == next.ID || value(outside.Verify(s.token(s.operator))).KeyID != next.ID {
		t.Error("the new key did not start to sign after the delay")
	}
	s.expect(nil, errOf(s.verify(early)))
	s.advance(time.Hour)
	if all := value(s.SigningKeys(ctx)); len(all) != 1 || all[0].ID != next.ID {
		t.Errorf("an hour later: %+v", all)
	}

	tok := s.token(s.operator)
	s.expect(code.Conflict, s.RevokeSigningKey(ctx, next.ID))
	service := s.server.Load().tenancy
	var published []control.SigningKey
	service.AwaitBrokers = func(ctx context.Context, _ uint64) { published = value(service.SigningKeys(ctx)) }
	urgent := value(service.Rotate(ctx, control.Rotation{Delay: new(control.Duration(0))}))
	if service.AwaitBrokers = nil; len(published) != 2 || published[1].State != "pending" || urgent.State != "active" {
		t.Errorf("brokers were awaited with %+v, and the result is %+v", published, urgent)
	}
	s.expect(nil, s.RevokeSigningKey(ctx, next.ID))
	s.expect(token.ErrInvalid, errOf(s.verify(tok)))
	s.expect(nil, errOf(s.SigningKeys(ctx)))
}
