// SPDX-License-Identifier: Apache-2.0

package control

import (
	"net/url"
	"slices"
	"strings"
)

// LocalHeader is set on a joined node's response to /livez, if the caller is on the node's host. It
// holds the URL of the node's plain HTTP port.
const LocalHeader = "Margay-Local"

// GatewaysHeader is set on a separate control plane's response to a path that it does not serve. It
// holds the HTTPS URLs of the cluster's gateways, with commas between them. Contexts do not list
// those, because clients refuse a context with an unknown field.
const GatewaysHeader = "Margay-Gateways"

// maxInstances bounds the instances that a client knows, unless it was configured with more.
const maxInstances = 16

// instances returns the base URLs. The list only grows, so an index stays valid.
func (c *Client) instances() []*url.URL { return *c.bases.Load() }

// learn adds the instances that a cluster of joined nodes lists with each token.
func (c *Client) learn(t TokenResponse) {
	// Instances present certificates from the cluster's CA, each for its own host.
	verifiable := len(c.cfg.CA) > 0 || c.cfg.TLS != nil && c.cfg.TLS.RootCAs != nil
	if t.Instances == "" || !verifiable || c.cfg.TLS != nil && c.cfg.TLS.ServerName != "" {
		return
	}
	known := c.bases.Load()
	all := slices.Clone(*known)
	for address := range strings.SplitSeq(t.Instances, ",") {
		u, err := url.Parse(address)
		if err != nil || u.Scheme != "https" || u.Host == "" || len(all) >= maxInstances {
			continue
		}
		if !slices.ContainsFunc(all, func(have *url.URL) bool { return have.String() == u.String() }) {
			all = append(all, u)
		}
	}
	c.bases.CompareAndSwap(known, &all) // otherwise a concurrent exchange has added them
	if c.cfg.OnMembers != nil {
		c.cfg.OnMembers(strings.Split(t.Instances, ","), strings.FieldsFunc(t.Brokers, func(r rune) bool { return r == ',' }))
	}
}
