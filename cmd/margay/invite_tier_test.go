// SPDX-License-Identifier: Apache-2.0

package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"testing"

	"margay.dev/wire/control"
)

func TestInviteNamesTheStoresSettings(t *testing.T) {
	h := newHome(t)
	for store, want := range map[string]string{"s3://history/prod": "tier.endpoint", "file:///mnt/history": "mount"} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			json.NewEncoder(w).Encode(map[string]any{
				"status":      control.Status{Tier: &control.StatusTier{Store: store}},
				"nodes":       map[string]any{"items": []control.NodeDocument{{Voter: true, State: control.NodeUp}}},
				"invitations": control.Invitation{Token: "secret", Addresses: []string{"127.0.0.1:1"}},
			}[path.Base(r.URL.Path)])
		}))
		t.Cleanup(server.Close)
		r := h.run("", "node", "invite", "--token", "t", "--address", server.URL, "--output", "raw")
		if r.code != 0 || r.out != "secret\n" || !strings.Contains(r.err, store) || !strings.Contains(r.err, want) {
			t.Errorf("%s: got %+v", store, r)
		}
	}
}
