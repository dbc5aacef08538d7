// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"margay.dev/wire/control"
)

func TestControlPlaneCommand(t *testing.T) {
	h := newHome(t)
	run := []string{"controlplane", "--certs", h.path("certs"), "--listen", "127.0.0.1:0", "--write-context", h.path("admin.yaml")}
	if r := h.run("", append(run, "--postgres", "postgres://u:hunter2@127.0.0.1:port/db")...); r.code != 2 || strings.Contains(r.err, "hunter2") {
		t.Errorf("with a malformed URL: %+v", r)
	}
	run = append(run, "--data", h.path("data"))
	if r := h.run("", run...); r.code != 4 || !strings.Contains(r.err, "margay cert") {
		t.Errorf("without certificates: %+v", r)
	}
	h.ok("cert", "--dir", h.path("certs"), "cp1")
	p := h.start(run...)
	p.await(p.out, "is ready")
	p.signal(syscall.SIGHUP)
	if r := h.run("", "status", "--context", h.path("admin.yaml")); r.code != 4 || !strings.Contains(r.out, "no broker has registered") {
		t.Errorf("status: %+v", r)
	}

	k, err := control.LoadContext(h.path("admin.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	api, err := control.NewClient(k.Client())
	if err != nil {
		t.Fatal(err)
	}
	defer api.Close()
	token, err := api.Token(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(k.CA))
	web := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}
	for _, tc := range [][3]string{
		{"/readyz", "", `"ready":true`},
		{"/metrics", "", "unauthenticated"},
		{"/v1/nodes", "", "unauthenticated"},
		{"/metrics", token.Token, "margay_controlplane_catalog_writable 1"},
		{"/v1/nodes", token.Token, `{"items":[]}`},
	} {
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, k.HTTP+tc[0], nil)
		req.Header.Set("Authorization", "bearer "+tc[1])
		res, err := web.RoundTrip(req)
		if err != nil {
			t.Fatal(err)
		}
		if body, _ := io.ReadAll(res.Body); !bytes.Contains(body, []byte(tc[2])) {
			t.Errorf("%s lacks %s: %.200s", tc[0], tc[2], body)
		}
		res.Body.Close()
	}
	if p.signal(syscall.SIGTERM); p.exit(time.Minute) != 0 {
		t.Errorf("stop: %s", p.err)
	}
}

func TestDamagedCatalogIsRestoredAndOrphansAreAttached(t *testing.T) {
	h := newHome(t)
	file := h.path(".local/share/margay/control/catalog.db")
	serve := h.serve()
	h.ok("stream", "create", "old", "--max-age", "1h")
	backup, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	ids := map[string]string{}
	for _, name := range []string{"wanted", "unwanted"} {
		ids[name] = objects[control.Stream](t, h.ok("stream", "create", name, "-o", "json"))[0].ID
		h.ok("pub", name, "first")
	}
	ids["cache"] = objects[control.Stream](t, h.ok("cache", "create", "cache", "-o", "json"))[0].ID
	h.ok("put", "cache", "k", "first")
	serve.signal(syscall.SIGTERM)
	serve.exit(time.Minute)

	restore := func(content []byte) {
		if err := os.WriteFile(file, content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, damaged := range [][]byte{bytes.ReplaceAll(backup, []byte(":3600"), []byte(":2600")), backup[:3*4096]} {
		restore(damaged)
		if p := h.start("serve", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"); p.exit(time.Minute) != 4 || !strings.Contains(p.err.String(), file) {
			t.Errorf("serve with a damaged catalog: %s", p.err)
		}
	}
	restore(backup)
	serve = h.serve()
	for _, text := range []string{ids["wanted"], ids["unwanted"], "margay shard attach"} {
		serve.await(serve.err, text)
	}
	if r := h.run("", "shard", "drop", ids["unwanted"]); r.code != 2 {
		t.Errorf("dropping without --yes: %+v", r)
	}
	if out := h.ok("shard", "orphans"); !strings.Contains(out, ids["wanted"]) || !strings.Contains(out, ids["unwanted"]) {
		t.Fatalf("orphans: %s", out)
	}
	if r := h.run("", "shard", "attach", ids["unwanted"], "guessed", "--as", "stream", "--shards", "2"); !strings.Contains(r.err, "--partitioner") {
		t.Errorf("attaching several shards without their hash: %+v", r)
	}
	h.ok("shard", "attach", ids["wanted"], "found", "--as", "stream", "--shards", "1", "--partitioner", "murmur2")
	h.ok("pub", "found", "second")
	if got := h.ok("sub", "found", "--from", "earliest", "--count", "2", "-o", "raw"); got != "first\nsecond\n" {
		t.Errorf("the attached stream has %q", got)
	}
	if shards := objects[control.ShardDocument](t, h.ok("shard", "list", "found", "-o", "json")); shards[0].State != control.ShardOnline {
		t.Errorf("shards: %+v", shards)
	}
	h.ok("shard", "attach", ids["cache"], "cache", "--as", "cache", "--shards", "1") // its generation is a time
	h.ok("put", "cache", "k", "second")
	if r := h.run("", "shard", "drop", ids["wanted"], "--yes"); r.code != 5 {
		t.Errorf("dropping an attached log: %+v", r)
	}
	h.ok("shard", "drop", ids["unwanted"], "--yes")
	for start := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		if _, err := os.Stat(h.path(".local/share/margay/shards/" + ids["unwanted"])); err != nil {
			break
		}
		if time.Since(start) > time.Minute {
			t.Fatal("the dropped log is still on disk")
		}
	}
}

func TestWriteContextKeepsTheRegistry(t *testing.T) {
	h := newHome(t)
	h.ok("cert", "cp1")
	startAndStop := func() {
		p := h.start("controlplane", "--listen", "127.0.0.1:0", "--data", "catalog", "--write-context", "admin.yaml")
		p.await(p.out, "is ready")
		p.signal(syscall.SIGTERM)
		p.exit(patience)
	}
	startAndStop()
	const registry = "https://127.0.0.1:8081"
	h.ok("--context", h.path("admin.yaml"), "context", "registry", registry, "--builtin")
	startAndStop()
	k, err := control.LoadContext(h.path("admin.yaml"))
	h.must(err)
	if k.SchemaRegistry == nil || k.SchemaRegistry.URL != registry {
		t.Errorf("after a restart, the registry is %+v", k.SchemaRegistry)
	}
}
