// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"margay.dev/wire/code"
)

// profilePath is where a node serves the profiles of Go's net/http/pprof.
const profilePath = "/debug/pprof/"

// Profiles returns the kinds of profile that [Client.Profile] accepts.
func Profiles() []string {
	return []string{"cpu", "heap", "allocs", "block", "mutex", "goroutine", "trace"}
}

// Profile profiles the node for d and returns input for `go tool pprof` or `go tool trace`. Heap,
// allocs and goroutine profiles are snapshots if d is 0, and otherwise cover changes during d.
func (c *Client) Profile(ctx context.Context, kind string, d time.Duration) ([]byte, error) {
	if !slices.Contains(Profiles(), kind) {
		return nil, code.New(code.BadRequest, "unknown profile kind %q", kind)
	}
	path := profilePath + kind
	if kind == "cpu" {
		path = profilePath + "profile"
	}
	if d > 0 {
		path += "?" + url.Values{"seconds": {strconv.Itoa(max(1, int(d.Seconds())))}}.Encode()
	}
	// The response arrives after profiling ends, so extend the timeout.
	patient := &Client{cfg: c.cfg, http: c.http, trust: c.trust}
	preferred := c.preferred.Load()
	patient.bases.Store(new(c.instances()[preferred:][:1]))
	patient.cfg.Timeout += d
	patient.cached.Store(c.cached.Load())
	var b []byte
	return b, patient.do(ctx, http.MethodGet, path, "", nil, &b)
}
