// SPDX-License-Identifier: Apache-2.0

package logs_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"margay.dev/cmd/internal/cli/clitest"
	"margay.dev/cmd/internal/exit"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func TestQueueCommands(t *testing.T) {
	const path = "/v1/tenants/default/namespaces/default/queues"
	const there = "queue default/default/emails is ready: 1 shard, ack quorum, fsync always, storage disk, kept until settled, at most 7d\n"
	tests := []struct{ args, sent, out string }{
		{"create emails --shards 4 --max-age 7d", "POST " + path + ` {"max_age":"7d","name":"emails","shards":4}`, there},
		{"add emails --fsync never -o raw", "POST " + path + ` {"fsync":"never","name":"emails"}`, "emails\n"},
		{"create emails --storage memory -o raw", "POST " + path + ` {"name":"emails","storage":"memory"}`, "emails\n"}, // the server must refuse it
		{"list -o raw", "GET " + path + " ", "emails\n"},
		{"ls acme/shop -o raw", "GET /v1/tenants/acme/namespaces/shop/queues ", "emails\n"},
		{"info shop/emails -o raw", "GET /v1/tenants/default/namespaces/shop/queues/emails ", "emails\n"},
		{"update emails --max-age 0s -o raw", "PATCH " + path + `/emails {"max_age":"0s"}`, "emails\n"},
		{"update emails --unmatched Refuse -o raw", "PATCH " + path + `/emails {"unmatched":"refuse"}`, "emails\n"},
		{"rm emails -o raw --yes", "DELETE " + path + "/emails ", "emails\n"},
		{"delete emails --yes", "DELETE " + path + "/emails ", "queue default/default/emails and all of its records were deleted\n"},
	}
	for _, test := range tests {
		var plane clitest.Plane
		got := clitest.PlaneShell(t, &plane).Run(t.Context(), append([]string{"queue"}, strings.Fields(test.args)...)...)
		if got.Code != 0 || got.Out != test.out || got.Err != "" {
			t.Errorf("%s: %+v", test.args, got)
		}
		if !plane.BeganWith(test.sent) {
			t.Errorf("%s: sent %q, want %q", test.args, plane.Bodies, test.sent)
		}
	}
}

func TestQueueTextOutput(t *testing.T) {
	for args, want := range map[string][]string{
		"info emails": {"queue default/default/emails", "keep unsettled", "max age 7d", "max bytes no limit", "on full refuse"},
		"list":        {"emails 1 quorum always disk unsettled 7d no limit"},
	} {
		got := clitest.PlaneShell(t, &clitest.Plane{}).Run(t.Context(), append([]string{"queue"}, strings.Fields(args)...)...)
		words := strings.Join(strings.Fields(got.Out), " ")
		for _, w := range want {
			if got.Code != 0 || !strings.Contains(words, w) {
				t.Errorf("%s: %+v, want %q", args, got, w)
			}
		}
		if strings.Contains(words, " ttl ") || strings.Contains(words, "max keys") {
			t.Errorf("%s shows settings that do not apply to a queue: %s", args, got.Out)
		}
	}
}

func TestQueueFailures(t *testing.T) {
	tests := []struct {
		args    string
		problem *code.Error
		exit    int
		says    string
	}{
		{"info emails", code.New(code.NotFound, "nothing of that name"), 5, "margay queue create emails"},
		{"create emails", code.New(code.AlreadyExists, "differs"), 4, "was not applied"},
		{"create emails --replicas 3", code.New(code.BadRequest, "too few brokers"), 4, "too few brokers"},
		{"update emails", nil, 2, "nothing to change"},
		{"create NO", nil, 2, control.NameRule},
		{"create emails --max-age 30", nil, 2, "max-age"},
		{"list a/b/c", nil, 2, "NAMESPACE"},
	}
	for _, test := range tests {
		got := clitest.PlaneShell(t, &clitest.Plane{Problem: test.problem}).Run(t.Context(), append([]string{"queue"}, strings.Fields(test.args)...)...)
		if got.Code != test.exit || got.Out != "" || !strings.Contains(got.Err, test.says) {
			t.Errorf("%s: %+v, want exit %d and %q", test.args, got, test.exit, test.says)
		}
	}
}

// A shard that is still closed responds to no query of groups.
func TestGrowthOfAQueueSucceedsOnlyOnceItsShardsAreOpen(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/groups") {
			(&clitest.Plane{Problem: code.New(code.Timeout, "shard 3 is opening")}).ServeHTTP(w, r)
			return
		}
		json.NewEncoder(w).Encode(control.Queue{Name: "emails", Shards: 4, FirstShards: 1, Keep: control.KeepUnsettled})
	}))
	defer server.Close()
	shell := clitest.Shell{Env: map[string]string{"MARGAY_ADDRESS": server.URL, "MARGAY_TOKEN": "secret"}}
	got := shell.Run(t.Context(), "queue", "update", "emails", "--shards=4", "--move-keys")
	if got.Code != exit.Unknown || !strings.Contains(got.Err, "shard 3 is opening") || !strings.Contains(got.Err, "the shards were added") {
		t.Errorf("got %+v", got)
	}
}
