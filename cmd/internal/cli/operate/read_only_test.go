// SPDX-License-Identifier: Apache-2.0

package operate_test

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"margay.dev/cmd/internal/cli"
	"margay.dev/cmd/internal/cli/clitest"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire/control"
)

func TestReadOnlyAsksOnATerminal(t *testing.T) {
	for _, c := range []struct {
		args, typed string // a script types nothing
		changes     bool
		stderr      string
	}{
		{"on", "n\n", false, "down: b3"},
		{"on", "y\n", true, "down: b3"},
		{"on --yes", "n\n", true, ""},
		{"on", "", true, ""},
		{"off", "n\n", false, "standby b"},
		{"off", "y\n", true, "standby b"},
		{"off --yes", "", true, ""},
		{"off -o raw", "y\n", true, "standby b"},
		{"off", "", false, "standby b"},
	} {
		var changed atomic.Bool
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			changed.CompareAndSwap(false, r.Method != http.MethodGet)
			order := control.ReadOnly{Version: 1, Handover: control.Handover{ID: "id", Standby: "b"}}
			var body any = control.ReadOnlyStatus{Enabled: true, Complete: true, ReadOnly: order}
			if r.URL.Path == "/v1/nodes" {
				body = map[string]any{"items": []control.NodeDocument{{Name: "b3", State: control.NodeDown}}}
			}
			_ = json.NewEncoder(w).Encode(body)
		}))
		s := clitest.Shell{Env: map[string]string{"MARGAY_ADDRESS": server.URL, "MARGAY_TOKEN": "secret"}}
		var out, errs bytes.Buffer
		person := c.typed != ""
		code := cli.Main(t.Context(), command.Process{
			Args: strings.Fields("read-only " + c.args), Getenv: func(name string) string { return s.Env[name] }, Environ: s.Environ,
			Streams: output.Streams{In: strings.NewReader(c.typed), Out: &out, Err: &errs, InTerminal: person, ErrTerminal: person},
		})
		server.Close()
		warned := strings.Contains(errs.String(), c.stderr) && (c.stderr == "") == (errs.Len() == 0)
		if changed.Load() != c.changes || (code == 0) != c.changes || !warned {
			t.Errorf("%+v: changed is %v, with exit code %d and %q", c, changed.Load(), code, &errs)
		}
	}
}
