// SPDX-License-Identifier: Apache-2.0

package main

import (
	"strings"
	"testing"
)

func TestPubFollowsTheRulesOfACache(t *testing.T) {
	h := newHome(t)
	h.serve()
	h.ok("cache", "create", "sessions", "--ttl", "1h")
	h.ok("pub", "sessions", "v", "--key", "default")
	h.ok("pub", "sessions", "v", "--key", "forever", "--ttl", "0s")
	for key, expires := range map[string]bool{"default": true, "forever": false} {
		if got := h.ok("get", "sessions", key); strings.Contains(got, " left)") != expires {
			t.Errorf("get %s printed %q", key, got)
		}
	}
	for _, key := range [][]string{nil, {"--key", ""}} {
		if got := h.run("", append([]string{"pub", "sessions", "v"}, key...)...); !strings.Contains(got.err, "key is empty or missing") {
			t.Errorf("pub %q: %+v, want a refusal", key, got)
		}
	}
	h.ok("del", "sessions", "--all", "--yes")
}
