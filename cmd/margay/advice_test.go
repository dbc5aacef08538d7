// SPDX-License-Identifier: Apache-2.0

package main

import (
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"margay.dev/cluster/local"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// until repeats a command line until its output contains want, and returns the last result. If that
// never happens, the test fails but continues.
func (h *home) until(line, want string) result {
	h.t.Helper()
	for end := time.Now().Add(patience); ; time.Sleep(100 * time.Millisecond) {
		r := h.run("", strings.Fields(line)...)
		if strings.Contains(r.out+r.err, want) {
			return r
		}
		if time.Now().After(end) {
			h.t.Errorf("margay %s never wrote %q: %+v", line, want, r)
			return r
		}
	}
}

// startPair starts a cluster of two brokers, and returns a function that runs a command line in it.
func startPair(t *testing.T) (*home, func(line string) string) {
	t.Helper()
	h := newHome(t)
	h.env = append(h.env, "MARGAY_TIMEOUT=1m")
	down := exec.Command(h.command().Path, "cluster", "down") // runs after the test's context ends
	down.Env = h.env
	t.Cleanup(func() { down.Run() })
	run := func(line string) string { return h.ok(strings.Fields(line)...) }
	run("cluster up --brokers 2 --store embedded")
	return h, run
}

func TestStatusReportsWhatALostCatalogCost(t *testing.T) {
	t.Parallel()
	h, run := startPair(t)
	run("cluster stop b1") // it misses the first stream
	h.until("node list -o json", `"state":"down"`)
	run("stream create s --replicas 1")
	run("cluster stop b2")
	run("cluster wipe cp1")
	for _, line := range []string{"status", "stream list", "pub s x --timeout 1s"} {
		r := h.run("", strings.Fields(line)...)
		if r.code != 3 || !strings.Contains(r.err, "margay controlplane") {
			t.Errorf("%s without the control plane: %+v", line, r)
		}
	}

	run("cluster start cp1")
	run("cluster start b1")
	h.until("node list -o json", `"state":"up"`)
	orphan := objects[control.Stream](t, run("stream create s --replicas 1 -o json"))[0].ID
	run("pub s x")
	run("cluster start b2")
	if h.until("shard orphans", orphan); t.Failed() {
		t.Fatalf("status: %+v", h.run("", "status"))
	}
	h.until("status", "not in the catalog")
	run("shard drop --yes " + orphan)

	if r := h.until("status", "brokers ok"); r.code != 4 || !strings.Contains(r.err, "API keys") {
		t.Errorf("status after the loss: %+v", r)
	}
	run("cluster stop cp1")
	run("cluster start cp1")
	h.until("status", "margay catalog confirm")
	run("catalog confirm")
	run("catalog confirm")
	h.until("status -o json", `"verdict":"healthy"`)
}

func TestAdviceOnBrokersThatMayStillRun(t *testing.T) {
	t.Parallel()
	h, run := startPair(t)
	run("stream create s --replicas 2")
	run("pub s x")
	run("backup saved")
	run("cluster partition b2 b1 cp1")
	const warning = "stop b2"
	if r := h.until("shard promote s", "nothing was promoted"); !strings.Contains(r.err, warning) {
		t.Errorf("promote: %+v", r)
	}
	if r := h.until("shard promote s --force", "promoted b1"); !strings.Contains(r.err, warning) {
		t.Errorf("promote --force: %+v", r)
	}

	plane := objects[local.Process](t, run("cluster wipe cp1 -o json"))[0]
	h.ok("restore", "saved", "--catalog", "--brokers", "b1,b2", "--data", plane.Data,
		"--certs", filepath.Join(filepath.Dir(plane.Log), "certs"))
	run("cluster start cp1")
	h.until("node list", "b1 is from before the cluster was restored")
	for end := time.Now().Add(patience); ; time.Sleep(100 * time.Millisecond) {
		log, err := os.ReadFile(filepath.Join(filepath.Dir(plane.Log), "b1.log"))
		if strings.Contains(string(log), "rejects this broker") {
			break
		}
		if err != nil || time.Now().After(end) {
			t.Fatalf("the log of b1 gives no reason: %v\n%s", err, log)
		}
	}
}

func TestAdviceFitsTheFailure(t *testing.T) {
	t.Parallel()
	h := newHome(t)
	waiting := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", control.ProblemType)
		w.WriteHeader(http.StatusServiceUnavailable)
		w.Write([]byte(`{"code":"unavailable","detail":"the control plane is waiting for its database"}`))
	}))
	defer waiting.Close()
	frozen := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	defer frozen.Close()
	foreign := httptest.NewTLSServer(http.NotFoundHandler())
	defer foreign.Close()
	stopped := httptest.NewServer(http.NotFoundHandler())
	stopped.Close()
	status := "status --token t --timeout 1m --address "
	for _, c := range []struct {
		line         string
		code         int
		want, refuse string
	}{
		{status + stopped.URL, 3, "margay serve", "joined node"},
		{status + stopped.URL + "," + stopped.URL, 3, "joined node", "margay serve"},
		{status + waiting.URL, 3, "waiting for its database", "cannot reach"},
		{"node invite --token t --address " + waiting.URL, 3, "waiting for its database", "no request was made"},
		{status + frozen.URL + " --timeout 200ms", 3, "--timeout", "producer"},
		{status + foreign.URL, 4, "--ca", code.Unauthenticated.Remedy()},
		{status + foreign.URL + "," + stopped.URL, 3, "margay ca finish", "is running"},
		{"probe " + stopped.URL, 3, "is running", "margay serve"},
	} {
		r := h.run("", strings.Fields(c.line)...)
		if r.code != c.code || !strings.Contains(r.err, c.want) || strings.Contains(r.err, c.refuse) {
			t.Errorf("%s: got %+v, want exit code %d with %q and without %q", c.line, r, c.code, c.want, c.refuse)
		}
	}
}

func TestOversizedInputIsRefused(t *testing.T) {
	t.Parallel()
	h := newHome(t)
	server := httptest.NewTLSServer(http.NotFoundHandler())
	defer server.Close()
	aliases := "[&a " + strings.Repeat("a", 10_000) + strings.Repeat(", *a", 500) + "]"
	for name, text := range map[string]string{
		"config.yaml":  "tls:\n  names: " + aliases,
		"context.yaml": "addresses: " + aliases,
		"keys.yaml":    strings.Repeat("name: a\n", 500),
		"ca.crt":       strings.Repeat("a", 5<<20),
	} {
		if err := os.WriteFile(h.path(name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for line, want := range map[string]string{
		"config check --config config.yaml": "aliases are expanded",
		"status --context context.yaml":     "aliases are expanded",
		"status --context keys.yaml":        "more than 200 keys",
		"probe --ca ca.crt " + server.URL:   "larger than",
	} {
		if r := h.run("", strings.Fields(line)...); r.code != 2 || !strings.Contains(r.err, want) {
			t.Errorf("%s: exit code %d and %.300q, want 2 and %q", line, r.code, r.err, want)
		}
	}
}
