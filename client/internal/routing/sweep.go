// SPDX-License-Identifier: Apache-2.0

package routing

import (
	"maps"
	"slices"
	"time"

	"margay.dev/client/internal/link"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
	"margay.dev/wire/wait"
)

// After a route has changed, the router looks for unused connections sweepRounds times.
const (
	sweepInterval = 250 * time.Millisecond
	sweepRounds   = 40
)

// Sweep closes the connections that fall out of use during the next ten seconds, so that they do not
// count against a quota. The router calls it whenever a leader changes. Connections are not closed
// merely for being idle: a new one needs a valid token, which the control plane may be unable to issue.
func (r *Router) Sweep() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.startSweep()
}

// startSweep is [Router.Sweep] with r.mu held.
func (r *Router) startSweep() {
	if r.links == nil {
		return
	}
	if r.sweeps == 0 {
		r.wg.Go(r.sweep)
	}
	r.sweeps = sweepRounds
}

func (r *Router) sweep() {
	for more := true; more && wait.Sleep(r.ctx, sweepInterval); {
		for _, c := range r.conns() {
			c.CloseIfUnused()
		}
		r.mu.Lock()
		r.sweeps--
		more = r.sweeps > 0
		r.mu.Unlock()
	}
}

func (r *Router) conns() (all []*link.Conn) {
	r.mu.Lock()
	links := slices.AppendSeq(slices.Clone(r.closing), maps.Values(r.links))
	r.mu.Unlock()
	for _, l := range links {
		all = append(all, l.Conns()...)
	}
	return all
}

// retire makes further lanes to address use new connections. The caller holds r.mu.
func (r *Router) retire(address string) {
	for _, l := range r.links {
		if c := l.Current(); c != nil && c.Address == r.scheme+address {
			c.Retire()
		}
	}
	r.startSweep()
}

// PathNarrowed replaces the client's other connections after one has found that the MTU has fallen. They
// probably share the path, and each would stall for seconds at its next large packet.
func (r *Router) PathNarrowed() {
	r.mu.Lock()
	links := maps.Clone(r.links)
	r.startSweep()
	r.mu.Unlock()
	for key, l := range links {
		c := l.Current()
		if c == nil || key.class == link.Consuming { // its claims end with the connection
			continue
		}
		c.Retire() // requests and publishes finish, and claims and last wills stay where they are
		switch {
		case !c.Draining(): // it is too young to have raised its packet size
		case c.Shared():
			c.Evict(link.Subscribing, link.Watching)
		case key.class == link.Subscribing || key.class == link.Watching:
			c.Drop(code.Unavailable, "the path MTU of another connection has fallen")
		}
	}
}

// Ping pings on every connection. The returned function reports whether any broker has responded.
func (r *Router) Ping() (responded func() bool) {
	conns := r.conns()
	for _, c := range conns {
		c.Ping()
	}
	return func() bool {
		return slices.ContainsFunc(conns, func(c *link.Conn) bool { return c.Silence() == 0 })
	}
}

// AbandonSilent ends the connections that have left a ping unanswered, so that [Router.Close] does not wait
// for their brokers.
func (r *Router) AbandonSilent() {
	for _, c := range r.conns() {
		if c.Silence() > 0 {
			session.Abandon(c.Conn, code.Closed, "the client is closed")
		}
	}
}
