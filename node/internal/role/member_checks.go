// SPDX-License-Identifier: Apache-2.0

package role

import (
	"sync"
	"time"

	"margay.dev/wire/control"
)

// maxCatalogLag is how long a broker may stay behind the catalog before the status reports it.
const maxCatalogLag = 10 * time.Second

// Checks only advise: a broker keeps serving without the control plane, so it must stay ready.
func (m *Member) Checks() []control.StatusCheck {
	contact := control.StatusCheck{Name: "control_plane", OK: m.cluster.Agent.InContact(), Advisory: true}
	switch {
	case contact.OK:
	case m.cluster.Agent.Rejected():
		contact.Reason = "the control plane rejects this broker; the broker's log gives the reason"
	default:
		contact.Reason = "the control plane is unreachable: lost copies are not rebuilt, and a shard is served only while most of its replicas are up"
	}
	stale := m.stale.observe(contact.OK && !m.cluster.Agent.CatalogCurrent(), time.Now()) > maxCatalogLag
	current := control.StatusCheck{Name: "catalog_current", OK: !stale, Advisory: true}
	if stale {
		current.Reason = "the broker receives no catalog changes, so it may refuse new tokens and logs; see its log"
	}
	return []control.StatusCheck{contact, current}
}

// sustained measures how long a condition has held in consecutive observations.
type sustained struct {
	mu    sync.Mutex
	since time.Time // the first of those observations; zero if the condition does not hold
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
