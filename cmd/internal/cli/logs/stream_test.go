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

func TestStreamCommands(t *testing.T) {
	const path = "/v1/tenants/default/namespaces/default/streams"
	tests := []struct{ args, sent, out string }{
		{"create orders --shards 4 --max-age 7d -o raw", "POST " + path + ` {"max_age":"7d","name":"orders","shards":4}`, "orders\n"},
		{"add orders --max-bytes 10GiB -o raw", "POST " + path + ` {"max_bytes":10737418240,"name":"orders"}`, "orders\n"},
		{"create orders --partitioner murmur2 -o raw", "POST " + path + ` {"name":"orders","partitioner":"murmur2"}`, "orders\n"},
		{"create orders --shards 0 -o raw", "POST " + path + ` {"name":"orders","shards":0}`, "orders\n"}, // an explicit value is sent
		{"create orders --keep newest --max-keys 5 --ttl 1d -o raw", "POST " + path + ` {"keep":"newest","max_keys":5,"name":"orders","ttl":"1d"}`, "orders\n"},
		{"update orders --keep newest --max-age 0s -o raw --yes", "PATCH " + path + `/orders {"keep":"newest","max_age":"0s"}`, "orders\n"},
		{"list -o raw", "GET " + path + " ", "orders\norders\n"},
		{"ls shop -o raw", "GET /v1/tenants/default/namespaces/shop/streams ", "orders\norders\n"},
		{"ls acme/shop -o raw", "GET /v1/tenants/acme/namespaces/shop/streams ", "orders\norders\n"},
		{"info shop/orders -o raw", "GET /v1/tenants/default/namespaces/shop/streams/orders ", "orders\n"},
		{"update orders --fsync never -o raw --yes", "PATCH " + path + `/orders {"fsync":"never"}`, "orders\n"},
		{"rm orders -o raw --yes", "DELETE " + path + "/orders ", "orders\n"},
		{"delete orders --yes", "DELETE " + path + "/orders ", "stream default/default/orders and all of its records were deleted\n"},
	}
	for _, test := range tests {
		var plane clitest.Plane
		got := clitest.PlaneShell(t, &plane).Run(t.Context(), append([]string{"stream"}, strings.Fields(test.args)...)...)
		if got.Code != 0 || got.Out != test.out || got.Err != "" {
			t.Errorf("%s: %+v", test.args, got)
		}
		if !plane.BeganWith(test.sent) {
			t.Errorf("%s: sent %q, want %q", test.args, plane.Bodies, test.sent)
		}
	}
}

func TestDeletionIsPinnedToTheVersionThatWasRead(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodGet:
			_ = json.NewEncoder(w).Encode(control.Stream{Name: "orders", Version: 7})
		case r.Header.Get("If-Match") == control.ETag(7):
			w.WriteHeader(http.StatusNoContent)
		default:
			w.WriteHeader(http.StatusPreconditionRequired)
		}
	}))
	defer server.Close()
	sh := clitest.Shell{Env: map[string]string{"MARGAY_ADDRESS": server.URL, "MARGAY_TOKEN": "secret"}}
	for _, preset := range []string{"stream", "cache", "queue"} {
		if got := sh.Run(t.Context(), preset, "delete", "orders", "--yes"); got.Code != 0 {
			t.Errorf("%s: %+v", preset, got)
		}
	}
}

func TestStreamJSONIsOneObjectPerLine(t *testing.T) {
	var plane clitest.Plane
	got := clitest.PlaneShell(t, &plane).Run(t.Context(), "stream", "list", "-o", "json")
	rows := strings.Split(strings.TrimSuffix(got.Out, "\n"), "\n")
	if len(rows) != 2 {
		t.Fatalf("%+v", got)
	}
	for _, row := range rows {
		var s control.Stream
		if err := json.Unmarshal([]byte(row), &s); err != nil || s.Name != "orders" || s.Shards != 4 {
			t.Errorf("%s: %v", row, err)
		}
	}
}

func TestStreamFailures(t *testing.T) {
	tests := []struct {
		args    string
		problem *code.Error
		exit    int
		says    string
	}{
		{"info orders", code.New(code.NotFound, "stream orders"), 5, "nothing was changed"},
		{"create orders", code.New(code.AlreadyExists, "differs"), 4, "was not applied"},
		{"create orders", code.New(code.Internal, "oops"), 1, "may or may not"},
		{"create orders --replicas 3", code.New(code.BadRequest, "too few brokers"), 4, "too few brokers"},
		{"update orders", nil, 2, "nothing to change"},
		{"create NO", nil, 2, control.NameRule},
		{"create orders --max-bytes 1x", nil, 2, "10GiB"},
		{"list a/b/c", nil, 2, "NAMESPACE"},
	}
	for _, test := range tests {
		got := clitest.PlaneShell(t, &clitest.Plane{Problem: test.problem}).Run(t.Context(), append([]string{"stream"}, strings.Fields(test.args)...)...)
		if got.Code != test.exit || got.Out != "" || !strings.Contains(got.Err, test.says) {
			t.Errorf("%s: %+v, want exit %d and %q", test.args, got, test.exit, test.says)
		}
	}
	if got := clitest.PlaneShell(t, &clitest.Plane{}).Run(t.Context(), "stream", "list", "--token", "wrong"); got.Code != 4 {
		t.Errorf("a wrong token: %+v, want exit 4", got)
	}
}

func TestUnreachableNode(t *testing.T) {
	server := httptest.NewServer(http.NotFoundHandler())
	server.Close()
	for _, args := range []string{"stream list", "stream create orders"} {
		got := clitest.Shell{}.Run(t.Context(), append(strings.Fields(args), "--address", server.URL, "--token", "x")...)
		if got.Code != 3 || !strings.Contains(got.Err, "margay serve") {
			t.Errorf("%s: %+v, want exit 3 and a remedy", args, got)
		}
	}
}
