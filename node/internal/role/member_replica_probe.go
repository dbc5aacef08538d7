// SPDX-License-Identifier: Apache-2.0

package role

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"time"

	"margay.dev/node/internal/status"
	"margay.dev/wire/control"
)

// replicaProbeLife is how long a result is reused. The probe needs no credential, so its callers
// must not be able to load the control plane.
const replicaProbeLife = 500 * time.Millisecond

// replicaProbe is a stricter /readyz for rolling restarts. It passes only if this broker's copies
// are in sync, so that another broker can stop.
type replicaProbe struct {
	member  *Member
	catalog func(context.Context) error // checks a joined node's copy of the catalog; otherwise nil

	mu      sync.Mutex
	checked time.Time // when reason was computed
	reason  string    // why the last check failed; empty if it passed
}

// ReplicaProbe returns the handler of /readyz/replicas. If checkCatalog is not nil, it must pass too.
func (m *Member) ReplicaProbe(checkCatalog func(context.Context) error) http.Handler {
	return &replicaProbe{member: m, catalog: checkCatalog}
}

func (p *replicaProbe) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c := p.check(context.WithoutCancel(r.Context())) // other callers share the result
	if c.OK {
		p.member.node.Readyz(w, r)
		return
	}
	status.WriteReadiness(w, false, c)
}

func (p *replicaProbe) check(ctx context.Context) control.StatusCheck {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.checked) > replicaProbeLife {
		p.reason = p.fault(ctx)
		p.checked = time.Now()
	}
	return control.StatusCheck{Name: "replicas_in_sync", OK: p.reason == "", Reason: p.reason}
}

// fault returns why another node must not stop yet, or an empty string.
func (p *replicaProbe) fault(ctx context.Context) string {
	if p.catalog != nil {
		if err := p.catalog(ctx); err != nil {
			return err.Error()
		}
	}
	switch n, err := p.member.cluster.Agent.Lagging(ctx); {
	case err != nil && p.catalog != nil:
		return "the catalog is unavailable"
	case err != nil:
		return "the control plane or its database is unavailable"
	case n > 0:
		return fmt.Sprintf("%d copies are catching up or waiting for a leader", n)
	}
	return ""
}
