// SPDX-License-Identifier: Apache-2.0

package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// servedHome starts a node, and runs command lines that must succeed.
func servedHome(t *testing.T, lines ...string) *home {
	h := newHome(t)
	h.env = append(h.env, "MARGAY_TIMEOUT=1m")
	h.serve()
	for _, line := range lines {
		h.ok(strings.Fields(line)...)
	}
	return h
}

func TestCommandsReportCausesAndHints(t *testing.T) {
	t.Parallel()
	h := servedHome(t, "stream create s", "stream create cold --tiered", "cache create c", "queue create q", "group create q workers",
		"push q job", "key create app --grant publish:default/other --context-out app.yaml")
	for _, c := range []struct {
		line       string
		code       int
		want, omit string
	}{
		{"sub s --end --context app.yaml", 4, "subscribe to read", ""},
		{"get c k --context app.yaml", 4, "read to get", "publish"},
		{"consume q --group g --count 1 --context app.yaml", 4, "consume to join", ""},
		{"sub s --end --context app.yaml", 4, "grants subscribe", ""},
		{"get c k --context app.yaml", 4, "grants read", ""},
		{"consume q --group g --count 1 --context app.yaml", 4, "grants consume", ""},
		{"stream list", 0, "in the store", ""},
		{"stream info cold", 0, "in the store", ""},
		{"get cold k", 4, "tiered", "upgrade"},
		{"stream create s --shards 2", 4, "other settings", "another name"},
		{"schedule create q nightly x --cron 0 3 * * *", 2, "in quotes", ""},
		{"stream create t --partitions 3", 2, "--shards", ""},
		{"queue create emailQueue", 2, "emailqueue", ""},
		{"work q --group wrokers --count 1 -- true", 0, "if you meant workers", ""},
		{"stream delete s", 2, "confirm with --yes", "warning"},
		{"stream delete s --yes", 0, "deleted", "warning"},
		{"cache delete c --yes", 0, "deleted", "warning"},
	} {
		r := h.run("", strings.Fields(c.line)...)
		text := r.out + r.err
		if r.code != c.code || !strings.Contains(text, c.want) || (c.omit != "" && strings.Contains(text, c.omit)) {
			t.Errorf("%s: want exit %d with %q and without %q: %+v", c.line, c.code, c.want, c.omit, r)
		}
	}
}

func TestRESTRefusalsHaveHints(t *testing.T) {
	t.Parallel()
	h := servedHome(t)
	cfg := h.localContext().Client()
	c, err := control.NewClient(cfg)
	h.must(err)
	defer c.Close()
	_, err = c.Logs(control.PresetQueue).Create(t.Context(), "default", "default", control.LogSpec{Name: "emailQueue"})
	if err == nil || !strings.Contains(err.Error(), "emailqueue") {
		t.Errorf("a name with a capital: %v", err)
	}
}

func TestStatusFailsIfATransactionHoldsRetention(t *testing.T) {
	h := newHome(t)
	for name, want := range map[string]int{control.WarningKafkaTransactions: 4, control.WarningTier: 0} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			json.NewEncoder(w).Encode(control.Status{Verdict: control.Healthy, Warnings: []control.StatusWarning{{Name: name, Reason: "held"}}})
		}))
		t.Cleanup(server.Close)
		if r := h.run("", "status", "--token", "t", "--address", server.URL, "-o", "raw"); r.code != want || r.out != "healthy\n" {
			t.Errorf("%s: %+v", name, r)
		}
	}
}

func TestLinesAndLocksReportTheirWaitForSpace(t *testing.T) {
	t.Parallel()
	h := newHome(t)
	h.env = append(h.env, "MARGAY_STORAGE_DISK_RESERVE=1000TiB")
	h.serve()
	h.ok("stream", "create", "s", "--timeout", "1m")
	p := h.start("pub", "s", "--lines")
	p.say("first\n")
	p.await(p.err, "waiting for space")

	h.ok("cache", "create", "locks", "--timeout", "1m")
	lock := h.start("lock", "locks", "k", "--", "true")
	lock.await(lock.err, "waiting for space")
}

func TestStockAdviceSuitsEveryCauseOfItsCode(t *testing.T) {
	for c, wrong := range map[code.Code]string{
		code.Unsupported:   "upgrade",      // tiered and scattered streams refuse some requests in any release
		code.AlreadyExists: "another name", // the caller may only have changed a setting
		code.Timeout:       "producer",     // reads have none
	} {
		if strings.Contains(c.Remedy(), wrong) {
			t.Errorf("%v: %s", c, c.Remedy())
		}
	}
}

func TestVersionIsTheSameEverywhere(t *testing.T) {
	h := newHome(t)
	release, _, _ := strings.Cut(strings.Fields(versionFile)[0], "-")
	if got := h.ok("--version"); got != h.ok("version") || !strings.HasPrefix(got, "margay "+release) {
		t.Errorf("--version prints %q", got)
	}
	for file, want := range map[string]string{
		"CHANGELOG.md":                  "## " + release,
		"client/client.go":              "margay-go/" + release,
		"deploy/helm/margay/Chart.yaml": "version: " + release + "\nappVersion: " + release,
	} {
		text, err := os.ReadFile("../../" + file)
		if !strings.Contains(string(text), want) {
			t.Errorf("%s lacks %q: %v", file, want, err)
		}
	}
}
