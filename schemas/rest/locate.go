// SPDX-License-Identifier: Apache-2.0

package rest

import (
	"context"
	"encoding/json"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"time"
)

// LocationPath is the route at which a node names its schema registry. A client asks the other nodes
// if the registry in its context is down. Each node of a cluster serves the route on the control
// plane's port. It needs no credential.
const LocationPath = "/v1/schema-registry"

// Location is the body of the response at [LocationPath].
type Location struct {
	URL string `json:"url"` // the registry's advertised base URL
}

// locateGrace is how long the other nodes may take once one has named a registry. One of them may be dead.
const locateGrace = 200 * time.Millisecond

// all returns the known servers, beginning with the last that has responded.
func (c *Client) all() []*server {
	all := c.named
	if located := c.located.Load(); located != nil {
		all = slices.Concat(all, *located)
	}
	first := max(slices.Index(all, c.preferred.Load()), 0)
	return slices.Concat(all[first:], all[:first])
}

// locate asks the cluster's nodes for their registries, and returns those that were not known.
func (c *Client) locate(ctx context.Context) (added []*server) {
	if !c.cfg.Builtin {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, c.attemptTimeout())
	defer cancel()
	replies := make(chan *server)
	for _, node := range c.cfg.Nodes {
		go func() { replies <- c.registryOf(ctx, node) }()
	}
	known := c.all()
	for range c.cfg.Nodes {
		s := <-replies
		if s == nil || slices.ContainsFunc(known, func(k *server) bool { return k.base == s.base }) {
			continue
		}
		if added == nil {
			defer time.AfterFunc(locateGrace, cancel).Stop()
		}
		known, added = append(known, s), append(added, s)
	}
	if added != nil {
		c.located.Store(&added) // the earlier ones have just failed
	}
	return added
}

// registryOf returns nil if a node does not name a registry that this machine can use.
func (c *Client) registryOf(ctx context.Context, nodeURL string) *server {
	node, err := parseServer(nodeURL, true)
	if err != nil || !node.usesTLS() { // only the cluster's CA can vouch for a URL
		return nil
	}
	res, body, err := c.exchange(ctx, node, request{method: http.MethodGet, path: LocationPath}, false)
	var at Location
	if err != nil || res.status != http.StatusOK || json.Unmarshal(body, &at) != nil {
		return nil
	}
	s, err := parseServer(at.URL, true)
	// Another machine's loopback address would lead to a program on this one.
	if err != nil || (s.isLoopback() && !node.isLoopback()) {
		return nil
	}
	return s
}

func (s *server) isLoopback() bool {
	u, _ := url.Parse(s.base) // parseServer has checked it
	address, err := netip.ParseAddr(u.Hostname())
	return u.Hostname() == "localhost" || (err == nil && address.IsLoopback())
}
