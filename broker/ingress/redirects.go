// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"strings"
	"time"

	"margay.dev/broker/host"
	"margay.dev/wire"
	"margay.dev/wire/code"
)

// Go clients before FeatureGrowth decide at their first connection whether they follow routes. If that
// was to a single node which has since become a cluster, they still offer FeatureRouting, but repeat a
// redirected request here forever. Only that behavior tells them from clients that do route.
const (
	// A client that routes never needs the same redirect this often and for this long.
	ignoredRedirects  = 4
	redirectsPatience = 2 * time.Second
	// maxRedirects bounds the shards whose redirects a connection counts.
	maxRedirects = 64
)

// redirects counts the repetitions of one shard's redirect.
type redirects struct {
	generation   uint64
	count        int
	first, final time.Time
}

// ignored notes a redirect, and reports whether the client evidently does not follow it.
func (r *redirects) ignored(generation uint64, now time.Time) bool {
	if generation != r.generation || now.Sub(r.final) > 5*redirectsPatience {
		*r = redirects{generation: generation, first: now}
	}
	r.count++
	r.final = now
	return r.count >= ignoredRedirects && now.Sub(r.first) >= redirectsPatience
}

// mayIgnoreRedirects reports whether f comes from such a release of the Go client.
func mayIgnoreRedirects(f *wire.Hello) bool {
	return strings.HasPrefix(f.Client, "margay-go/") && !f.Features.Has(wire.FeatureGrowth)
}

// noteRefusal makes a client that ignores redirects count as one that cannot route. Its publishes are
// then forwarded, and its other requests fail with the remedy.
func (c *conn) noteRefusal(ref host.Ref, refused *code.Error) {
	if refused == nil || refused.Code != code.NotLeader || !c.oldRouter.Load() || c.cannotRoute() {
		return
	}
	if !c.srv.catalogCurrent() { // the client may know better than this broker
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	r, known := c.redirected[ref]
	if !known && len(c.redirected) >= maxRedirects {
		return
	}
	if c.redirected == nil {
		c.redirected = map[host.Ref]redirects{}
	}
	if r.ignored(refused.Generation, c.srv.cfg.Wall()) {
		c.ignoresRedirects.Store(true)
		c.log.Load().Warn("the client connected before this node became a cluster, and cannot follow leaders; restart it")
	}
	c.redirected[ref] = r
}
