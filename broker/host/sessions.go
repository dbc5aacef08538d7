// SPDX-License-Identifier: Apache-2.0

package host

import (
	"maps"
	"slices"
	"sync"

	"margay.dev/broker/shard"
)

// Sessions knows which sessions with a last record are connected here, and by whom. A shard that is opened anew under its
// clients asks it: they have noticed nothing and will not show themselves again.
type Sessions struct {
	mu      sync.Mutex
	byShard map[Ref]map[uint64]any
}

// Claim makes owner the one who answers for a session; the newest who spoke for it does.
func (s *Sessions) Claim(ref Ref, id uint64, owner any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byShard == nil {
		s.byShard = map[Ref]map[uint64]any{}
	}
	if s.byShard[ref] == nil {
		s.byShard[ref] = map[uint64]any{}
	}
	s.byShard[ref][id] = owner
}

// Release ends what Claim began and says whether the session was still the owner's: what has moved to another connection
// does not end with this one.
func (s *Sessions) Release(ref Ref, id uint64, owner any) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byShard[ref][id] != owner {
		return false
	}
	delete(s.byShard[ref], id)
	if len(s.byShard[ref]) == 0 {
		delete(s.byShard, ref)
	}
	return true
}

// greet tells a shard that is about to serve which of its sessions are connected. The events go
// through the inbox, so that their effects are performed.
func (s *Sessions) greet(to *Shard) {
	s.mu.Lock()
	ids := slices.Sorted(maps.Keys(s.byShard[to.Ref]))
	s.mu.Unlock()
	to.mu.Lock()
	defer to.mu.Unlock()
	for _, id := range ids {
		to.events = append(to.events, posted{event: shard.LastAlive{ID: id}})
	}
}
