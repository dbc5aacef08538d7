// SPDX-License-Identifier: Apache-2.0

package host

import (
	"maps"
	"slices"
	"sync"

	"margay.dev/broker/shard"
	"margay.dev/wire/code"
)

// Sessions tracks the connected clients that have a last will. A reopened shard consults it,
// because those clients keep their connections and do not register again.
type Sessions struct {
	mu      sync.Mutex // taken before inbox.mu and Cluster.mu
	byShard map[Ref]map[uint64]any
}

// Claim makes owner the session's connection, replacing any earlier one.
func (s *Sessions) Claim(ref Ref, id uint64, owner any) { s.Swap(ref, id, owner) }

// Swap is like [Sessions.Claim], and returns the previous owner or nil.
func (s *Sessions) Swap(ref Ref, id uint64, owner any) (previous any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byShard == nil {
		s.byShard = map[Ref]map[uint64]any{}
	}
	if s.byShard[ref] == nil {
		s.byShard[ref] = map[uint64]any{}
	}
	previous, s.byShard[ref][id] = s.byShard[ref][id], owner
	return previous
}

// Release undoes Claim and reports whether owner still held the session. A session that moved to
// another connection is not affected.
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

// PostIfOwner posts an event if owner still holds the session. A concurrent Claim either prevents
// the event or returns after it is queued.
func (s *Sessions) PostIfOwner(to *Shard, id uint64, owner any, event shard.Event) *code.Error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byShard[to.Ref][id] != owner {
		return nil
	}
	return to.Post(event, nil)
}

// greet tells a shard that is about to serve which of its sessions are connected. The events go
// through the inbox, so that their effects are performed.
func (s *Sessions) greet(to *Shard) {
	s.mu.Lock()
	ids := slices.Sorted(maps.Keys(s.byShard[to.Ref]))
	s.mu.Unlock()
	to.inbox.addSessions(ids)
}
