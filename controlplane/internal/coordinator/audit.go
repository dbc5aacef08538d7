// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"net/http"
	"time"

	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

const (
	// auditWait bounds a removal's wait for the audit entries of a draining broker.
	auditWait = 3 * time.Second
	auditPoll = 100 * time.Millisecond
)

// AuditHandler is like [ForBrokers] for a broker's audit entries. It passes the name in the broker's
// certificate to record, so that no broker can write another's entries.
func (c *Coordinator) AuditHandler(cluster string, record func(ctx context.Context, node string, entries []control.AuditEntry) error) http.Handler {
	return handle(cluster, func(ctx context.Context, from caller, entries []control.AuditEntry) (none struct{}, _ error) {
		if err := c.admit(ctx, from, func(*store.State) {}); err != nil {
			return none, err
		}
		return none, record(ctx, from.node, entries)
	})
}

// forwardsAudit reports whether a draining broker is running, and has audit entries left to forward.
func (s *clusterState) forwardsAudit(node string) bool {
	r, running := s.live[node]
	return running && s.Nodes[node].Draining && r.AuditEntries > 0
}

// awaitAudit delays a removal that has not waited for its drain. A removed broker can forward nothing.
func (c *Coordinator) awaitAudit(ctx context.Context, node string) {
	for until := time.Now().Add(auditWait); time.Now().Before(until); {
		var forwards bool
		c.withClusterState(ctx, func(s *clusterState) { forwards = s.forwardsAudit(node) })
		if !forwards || !wait.Sleep(ctx, auditPoll) {
			return
		}
	}
}
