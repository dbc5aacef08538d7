// SPDX-License-Identifier: Apache-2.0

package quota

import (
	"fmt"
	"time"

	"margay.dev/wire/code"
)

// refusalMemory is how long the quota of a rate or of connections counts as refusing after a refusal.
const refusalMemory = time.Minute

// refused is a log's latest refusal by a quota.
type refused struct {
	scope string
	kind  kind
	at    time.Time
}

// refuse is like [Set.refuse], and remembers the refusal for [Set.Refusing].
func (a Account) refuse(sc *scope, k kind, retryAfter time.Duration) *code.Error {
	a.traffic.refused.Store(&refused{sc.name, k, time.Now()})
	return a.set.refuse(sc, k, retryAfter)
}

// Refusing describes a quota that refuses a log's requests, or returns "". A tenant's quota counts only for the logs
// that it has refused, because a tenant may have thousands of idle ones.
func (s *Set) Refusing(log string) string {
	scopes := *s.scopes.Load()
	if reason := scopes[log].refusing(storedBytes, time.Time{}); reason != "" {
		return reason
	}
	t, found := s.traffic.Load(log)
	if !found {
		return ""
	}
	r := t.(*logTraffic).refused.Load()
	if r == nil {
		return ""
	}
	return scopes[r.scope].refusing(r.kind, r.at)
}

// RefusingConnections describes the quotas that have lately refused a connection, by tenant.
func (s *Set) RefusingConnections() map[string]string {
	all := map[string]string{}
	for name, sc := range *s.scopes.Load() {
		if at := sc.refusedConnection.Load(); at != nil {
			if reason := sc.refusing(connections, *at); reason != "" {
				all[name] = reason
			}
		}
	}
	return all
}

// refusing describes a limit that has last refused at the given time, or returns "" if that is over. s may be nil.
func (s *scope) refusing(k kind, at time.Time) string {
	if s == nil {
		return ""
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	lasts, remedy := s.limits[k] > 0 && time.Since(at) < refusalMemory, "use less"
	if k == storedBytes {
		lasts, remedy = s.full(), "delete records"
	}
	if !lasts {
		return ""
	}
	return fmt.Sprintf("%s; %s, or raise it with `margay quota set`", s.refusal(k, 0).Message, remedy)
}
