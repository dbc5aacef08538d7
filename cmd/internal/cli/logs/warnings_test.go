// SPDX-License-Identifier: Apache-2.0

package logs_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"margay.dev/cmd/internal/cli/clitest"
	"margay.dev/wire/control"
)

func TestCreateReportsReplicasInACluster(t *testing.T) {
	for _, c := range []struct {
		brokers      int
		args, ending string
		warns        bool
	}{
		{0, "", "kept indefinitely", false},
		{2, "", ", 1 replica", true},
		{2, "-o raw", "orders", true},
		{2, "--replicas 1", ", 1 replica", false},
		{3, "", ", 3 replicas", false},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			nodes := []control.NodeDocument{{Name: "single"}}
			for range c.brokers {
				nodes = append(nodes, control.NodeDocument{PeerAddress: "b:1"})
			}
			if r.URL.Path == "/v1/nodes" {
				_ = json.NewEncoder(w).Encode(map[string]any{"items": nodes})
				return
			}
			spec := control.LogSpec{Name: "orders"}
			l, _ := spec.LogFor(control.PresetStream, "default", "default", c.brokers)
			_ = json.NewEncoder(w).Encode(control.NewLogDocument(&l))
		}))
		s := clitest.Shell{Env: map[string]string{"MARGAY_ADDRESS": server.URL, "MARGAY_TOKEN": "secret"}}
		got := s.Run(t.Context(), strings.Fields("stream create orders "+c.args)...)
		server.Close()
		if got.Code != 0 || !strings.HasSuffix(got.Out, c.ending+"\n") || strings.Contains(got.Err, "has 1 replica") != c.warns {
			t.Errorf("with %d brokers and %q: got %+v", c.brokers, c.args, got)
		}
	}
}
