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

// compactingShell returns a shell whose control plane passes requests for a compaction to compact.
func compactingShell(t *testing.T, compact http.Handler) clitest.Shell {
	t.Helper()
	mux := http.NewServeMux()
	mux.Handle("/", &clitest.Plane{})
	mux.Handle("POST /v1/tenants/default/namespaces/default/logs/sessions/compact", compact)
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return clitest.Shell{Env: map[string]string{"MARGAY_ADDRESS": server.URL, "MARGAY_TOKEN": "secret"}}
}

func TestCompactPrintsWhatStaysOnSeparateLines(t *testing.T) {
	shell := compactingShell(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(control.Compaction{
			State: control.CompactionErased, Kept: control.Kept{Records: 2, Tombstones: 1}, Lost: []string{"b2"},
		})
	}))
	const want = `sessions: replaced, deleted and expired values are erased from all brokers
still stored: 2 keys, 1 tombstone (each names a deleted key)
not erased: the directory lost/ of b2, which may hold records of this log
a standby follows after its lag; backups keep the data
`
	if got := shell.Run(t.Context(), "cache", "compact", "sessions"); got.Code != 0 || got.Out != want {
		t.Errorf("got %+v, want the output\n%s", got, want)
	}
}

func TestCompactOnAFullDiskAsksForARepeat(t *testing.T) {
	shell := compactingShell(t, &clitest.Plane{Problem: code.New(code.StorageFull, "compact: no space").WithClass(code.ClassFatal)})
	got := shell.Run(t.Context(), "cache", "compact", "sessions")
	if got.Code != 4 || !strings.Contains(got.Err, "add space, and run the command again") {
		t.Errorf("got %+v, want exit code 4 and the advice to repeat the command", got)
	}
}
