// SPDX-License-Identifier: Apache-2.0

package api

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"margay.dev/controlplane/identity"
	"margay.dev/wire/token"
)

func TestAPIKeyIsABearerCredential(t *testing.T) {
	l := newLab(t)
	l.do("POST", base, l.key, `{"name":"orders"}`).decode(http.StatusCreated, nil)
	publisher, _ := l.login("publisher", token.Grant{Actions: []token.Action{token.Publish}, Resource: "*"})
	l.do("DELETE", base+"/orders", publisher, "").problem(http.StatusForbidden, "permission_denied")

	brief, row := identity.NewAPIKey("brief", "default", []token.Grant{token.FullGrant()}, l.now)
	row.ExpiresAt = l.now.Add(time.Hour)
	if err := l.store.AddAPIKey(t.Context(), row, false); err != nil {
		t.Fatal(err)
	}
	l.do("GET", base, brief, "").decode(http.StatusOK, nil)
	l.now = row.ExpiresAt
	l.do("GET", base, brief, "").problem(http.StatusUnauthorized, "unauthenticated")
	l.do("GET", base+"/orders", l.key, "").decode(http.StatusOK, nil)
	if log := l.log.String(); strings.Contains(log, l.key) || strings.Contains(log, brief) {
		t.Error("the log has an API key")
	}
}

func TestWrongBearerKeysCountAsFailedLogins(t *testing.T) {
	l := newLab(t)
	for range loginBurst {
		p := l.do("GET", base, "mgk_wrong", "").problem(http.StatusUnauthorized, "unauthenticated")
		if p.Detail != "the API key is not valid" {
			t.Fatalf("detail %q", p.Detail)
		}
	}
	a := l.do("GET", base, "mgk_wrong", "")
	if a.problem(http.StatusTooManyRequests, "overloaded"); a.header.Get("Retry-After") != "3" {
		t.Errorf("Retry-After %q", a.header.Get("Retry-After"))
	}
	l.do("POST", tokenPath, "", `{"api_key":"mgk_wrong"}`).problem(http.StatusTooManyRequests, "overloaded")
	l.do("GET", base, l.key, "").decode(http.StatusOK, nil)
}
