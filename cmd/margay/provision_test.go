// SPDX-License-Identifier: Apache-2.0

package main

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"
)

func TestCertWritesOnlyTheRolesFiles(t *testing.T) {
	h := newHome(t)
	h.ok("cert", "--dir", h.path("ca"))
	for role, want := range map[string]string{
		"broker": "ca.crt n.crt n.key", "gateway": "ca.crt n.crt n.key", "controlplane": "ca.crt controlplane.secret n.crt n.key",
	} {
		h.ok("cert", "--dir", h.path("ca"), "--out", h.path(role), "--role", role, "n")
		if files, _ := fs.Glob(os.DirFS(h.path(role)), "*"); strings.Join(files, " ") != want {
			t.Errorf("%s got %v, want %s", role, files, want)
		}
		pair, err := tls.LoadX509KeyPair(h.path(role+"/n.crt"), h.path(role+"/n.key"))
		if err != nil {
			t.Fatal(err)
		}
		if joins := slices.Contains(pair.Leaf.ExtKeyUsage, x509.ExtKeyUsageClientAuth); joins == (role == "gateway") {
			t.Errorf("%s: client authentication is %v", role, joins)
		}
	}
	if r := h.run("", "cert", "--dir", h.path("other"), "--out", h.path("ca"), "n"); r.code != 4 || !strings.Contains(r.err, "another CA") {
		t.Errorf("overwriting another CA: %+v", r)
	}
	if r := h.run("", "cert", "--dir", h.path("ca"), "--role", "admin", "n"); r.code != 2 {
		t.Errorf("unknown role: %+v", r)
	}
}

func TestKeyFileIsKeptUntilRevoked(t *testing.T) {
	h := newHome(t)
	h.serve()
	create := func() string {
		h.ok("key", "create", "scraper", "--grant", "metrics", "--key-out", h.path("key"))
		key, _ := os.ReadFile(h.path("key"))
		return string(key)
	}
	first := create()
	if !strings.HasPrefix(first, "mgk_") || create() != first {
		t.Error("the key was not kept")
	}
	if r := h.run("", "key", "create", "scraper", "--key-out", h.path("elsewhere")); r.code != 4 {
		t.Errorf("existing key without its file: %+v", r)
	}
	if h.ok("key", "revoke", "scraper"); create() == first {
		t.Error("the revoked key was kept")
	}
	os.WriteFile(h.path("app.yaml"), []byte(h.ok("key", "create", "app", "--grant", "manage:*", "--context-out", "-")), 0o600)
	h.ok("--context", h.path("app.yaml"), "stream", "create", "orders")
}

func TestProbeExitCodes(t *testing.T) {
	h, mux := newHome(t), http.NewServeMux()
	mux.HandleFunc("/readyz", func(http.ResponseWriter, *http.Request) {})
	plain, untrusted := httptest.NewServer(mux), httptest.NewTLSServer(mux)
	defer plain.Close()
	defer untrusted.Close()
	for url, want := range map[string]int{plain.URL + "/readyz": 0, plain.URL + "/missing": 4, untrusted.URL + "/readyz": 3, "readyz": 2} {
		if r := h.run("", "probe", "--timeout", "1m", url); r.code != want {
			t.Errorf("%s: %+v, want exit code %d", url, r, want)
		}
	}
}

func TestAdviceDoesNotPrecedeAJSONError(t *testing.T) {
	h := newHome(t)
	h.serve()
	create := []string{"key", "create", "shop", "--subject", "CN=a, O=b", "-o", "json"}
	if r := h.run("", create...); r.code != 0 || !strings.Contains(r.err, "RFC 2253") {
		t.Errorf("a success must have the advice: %+v", r)
	}
	for _, args := range [][]string{
		create,
		{"key", "update", "missing", "--subject", "CN=a, O=b", "-o", "json"},
		{"key", "create", "unsaved", "--key-out", h.path(""), "-o", "json"},
	} {
		if r := h.run("", args...); r.code == 0 || !json.Valid([]byte(r.err)) {
			t.Errorf("%v: want one JSON object, got %+v", args, r)
		}
	}
}
