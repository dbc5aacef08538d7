// SPDX-License-Identifier: Apache-2.0

package logs_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"margay.dev/cmd/internal/cli/clitest"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func TestCacheCommands(t *testing.T) {
	const path = "/v1/tenants/default/namespaces/default/caches"
	const there = "cache default/default/sessions is ready: 1 shard, ack quorum, fsync always, storage disk, keeps each key's newest value for 30m by default\n"
	tests := []struct{ args, sent, out string }{
		{"create sessions --shards 4 --ttl 30m", "POST " + path + ` {"name":"sessions","shards":4,"ttl":"30m"}`, there},
		{"add sessions --max-keys 10000 --fsync never -o raw", "POST " + path + ` {"fsync":"never","max_keys":10000,"name":"sessions"}`, "sessions\n"},
		{"create sessions --compaction-lag 1h -o raw", "POST " + path + ` {"compaction_lag":"1h","name":"sessions"}`, "sessions\n"},
		{"create sessions --keep all -o raw", "POST " + path + ` {"keep":"all","name":"sessions"}`, "sessions\n"},
		{"create sessions --max-age 1d -o raw", "POST " + path + ` {"max_age":"1d","name":"sessions"}`, "sessions\n"}, // the server must refuse it
		{"list -o raw", "GET " + path + " ", "sessions\n"},
		{"ls acme/shop -o raw", "GET /v1/tenants/acme/namespaces/shop/caches ", "sessions\n"},
		{"info shop/sessions -o raw", "GET /v1/tenants/default/namespaces/shop/caches/sessions ", "sessions\n"},
		{"update sessions --ttl 0s -o raw", "PATCH " + path + `/sessions {"ttl":"0s"}`, "sessions\n"},
		{"rm sessions -o raw --yes", "DELETE " + path + "/sessions ", "sessions\n"},
		{"delete sessions --yes", "DELETE " + path + "/sessions ", "cache default/default/sessions and all of its records were deleted\n"},
	}
	for _, test := range tests {
		var plane clitest.Plane
		got := clitest.PlaneShell(t, &plane).Run(t.Context(), append([]string{"cache"}, strings.Fields(test.args)...)...)
		if got.Code != 0 || got.Out != test.out || got.Err != "" {
			t.Errorf("%s: %+v", test.args, got)
		}
		if !plane.BeganWith(test.sent) {
			t.Errorf("%s: sent %q, want %q", test.args, plane.Bodies, test.sent)
		}
	}
}

func TestCacheTextOutput(t *testing.T) {
	for args, want := range map[string][]string{
		"info sessions": {"cache default/default/sessions", "keep newest", "max keys 10000000 a shard", "ttl 30m"},
		"list":          {"sessions 1 quorum always disk newest 10000000 30m"},
	} {
		got := clitest.PlaneShell(t, &clitest.Plane{}).Run(t.Context(), append([]string{"cache"}, strings.Fields(args)...)...)
		words := strings.Join(strings.Fields(got.Out), " ")
		for _, w := range want {
			if got.Code != 0 || !strings.Contains(words, w) {
				t.Errorf("%s: %+v, want %q", args, got, w)
			}
		}
		for _, no := range []string{"max age", "max bytes", "no limit", "on full"} {
			if strings.Contains(got.Out, no) {
				t.Errorf("%s shows %q, which does not apply to a cache: %s", args, no, got.Out)
			}
		}
	}
}

func TestCacheFailures(t *testing.T) {
	tests := []struct {
		args    string
		problem *code.Error
		exit    int
		says    string
	}{
		{"info sessions", code.New(code.NotFound, "nothing of that name"), 5, "margay cache create sessions"},
		{"create sessions", code.New(code.AlreadyExists, "differs"), 4, "was not applied"},
		{"create sessions --replicas 3", code.New(code.BadRequest, "too few brokers"), 4, "too few brokers"},
		{"update sessions", nil, 2, "nothing to change"},
		{"create NO", nil, 2, control.NameRule},
		{"create sessions --max-keys many", nil, 2, "max-keys"},
		{"create sessions --ttl 30", nil, 2, "ttl"},
		{"list a/b/c", nil, 2, "NAMESPACE"},
	}
	for _, test := range tests {
		got := clitest.PlaneShell(t, &clitest.Plane{Problem: test.problem}).Run(t.Context(), append([]string{"cache"}, strings.Fields(test.args)...)...)
		if got.Code != test.exit || got.Out != "" || !strings.Contains(got.Err, test.says) {
			t.Errorf("%s: %+v, want exit %d and %q", test.args, got, test.exit, test.says)
		}
	}
}

// Using a log with the wrong preset's command names the right commands.
func TestWrongPresetIsNamed(t *testing.T) {
	for _, pair := range [][2]string{{"stream", "cache"}, {"cache", "queue"}, {"queue", "stream"}} {
		preset, other := pair[0], pair[1]
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if strings.Contains(r.URL.Path, "/"+other+"s/") {
				_ = json.NewEncoder(w).Encode(control.LogDocument{Name: "it"})
				return
			}
			w.Header().Set("Content-Type", control.ProblemType)
			w.WriteHeader(http.StatusNotFound)
			_ = json.NewEncoder(w).Encode(control.NewProblem(code.New(code.NotFound, "none"), "r1"))
		}))
		for _, args := range []string{"info it", "update it --fsync never", "delete it --yes"} {
			got := clitest.Shell{}.Run(t.Context(), append([]string{preset, "--address", server.URL, "--token", "x"}, strings.Fields(args)...)...)
			if got.Code != 5 || !strings.Contains(got.Err, "`margay "+other+"`") || strings.Contains(got.Err, "create") {
				t.Errorf("%s %s: %+v", preset, args, got)
			}
		}
		server.Close()
	}
}
