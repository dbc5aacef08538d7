// SPDX-License-Identifier: Apache-2.0

package node

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/controlplane/identity"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
)

// This file checks whether a new client would be admitted.

// maxCatalogLag is how long a broker may stay behind the catalog before the status reports it.
const maxCatalogLag = 10 * time.Second

// health is the state that probes need in addition to the broker's.
type health struct {
	ready          atomic.Bool
	announced      chan struct{} // closed once Config.Ready has returned
	refusedReloads prometheus.Counter
	tcp            *session.Stats // nil without TLS over TCP
	maxSockets     int64          // 0 for no limit
}

func newHealth(r prometheus.Registerer) *health {
	h := &health{announced: make(chan struct{}), refusedReloads: prometheus.NewCounter(prometheus.CounterOpts{
		Name: "margay_certificate_reloads_refused_total", Help: "Reloads that kept the current certificate because the one on disk is unusable.",
	})}
	r.MustRegister(h.refusedReloads)
	return h
}

func (h *health) wasReady() bool {
	select {
	case <-h.announced:
		return true
	default:
		return false
	}
}

func (n *node) certificateCheck() control.StatusCheck {
	end := n.role.certificateExpiry()
	_, clustered := n.member()
	// A single node does not use its generated certificate if it has the operator's.
	if n.own != nil {
		if own := *n.own.expires.Load(); !clustered || own.Before(end) {
			end = own
		}
	}
	return identity.ExpiryCheck(end, n.cfg.Wall())
}

// connectionsCheck only advises: a node that is full still serves the clients that it has.
func (n *node) connectionsCheck() control.StatusCheck {
	c := control.StatusCheck{Name: "connections", Advisory: true}
	if why := n.broker.Refusal(); why != "" {
		c.Reason = "new clients are refused: " + why
	} else if n.health.outOfSockets() {
		c.Reason = "new clients are refused over TCP: the open file limit allows no more sockets; raise it with ulimit -n"
	}
	c.OK = c.Reason == ""
	return c
}

// outOfSockets reports whether the TLS listener lacks the two sockets that a new client needs, one for
// the connection and one for its control lane. The listener reserves an eighth for handshakes.
func (h *health) outOfSockets() bool {
	return h.tcp != nil && h.maxSockets > 0 && h.tcp.OpenConns.Load()+h.tcp.OpenLanes.Load()+2 > h.maxSockets-h.maxSockets/8
}

// sustained measures how long a condition has held in consecutive observations.
type sustained struct {
	mu    sync.Mutex
	since time.Time
}

func (s *sustained) observe(holds bool, now time.Time) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !holds {
		s.since = time.Time{}
		return 0
	}
	if s.since.IsZero() {
		s.since = now
	}
	return now.Sub(s.since)
}
