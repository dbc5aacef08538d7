// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"maps"
	"slices"
	"sync"

	"margay.dev/broker/shard"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// Sessions maps the client sessions that have a last will to their connections, which it calls owners. It is
// safe for concurrent use, and the zero value is empty.
//
// The will itself is in the shard's log. A reopened shard consults Sessions, because its clients
// keep their connections and do not register again.
type Sessions struct {
	mu      sync.Mutex // taken before the inbox's and the cluster's locks
	byShard map[control.ShardRef]map[uint64]any
}

// Claim is [Sessions.Swap] without the result. It is unrelated to a consumer's claim on a message.
func (s *Sessions) Claim(ref control.ShardRef, id uint64, owner any) { s.Swap(ref, id, owner) }

// Swap makes owner the session's connection, and returns the previous one or nil.
func (s *Sessions) Swap(ref control.ShardRef, id uint64, owner any) (previous any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byShard == nil {
		s.byShard = map[control.ShardRef]map[uint64]any{}
	}
	if s.byShard[ref] == nil {
		s.byShard[ref] = map[uint64]any{}
	}
	previous = s.byShard[ref][id]
	s.byShard[ref][id] = owner
	return previous
}

// Release ends a session and reports whether owner still held it.
func (s *Sessions) Release(ref control.ShardRef, id uint64, owner any) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byShard[ref][id] != owner {
		return false // the client has reconnected, so its will must not be published
	}
	delete(s.byShard[ref], id)
	if len(s.byShard[ref]) == 0 {
		delete(s.byShard, ref)
	}
	return true
}

// PostIfOwner posts an event if owner still holds the session. A concurrent Swap either prevents
// the event or returns after it is queued.
func (s *Sessions) PostIfOwner(to *Shard, id uint64, owner any, event shard.Event) (err *code.Error) {
	s.ifOwner(to.Ref, id, owner, func() { err = to.Post(event, nil) })
	return err
}

// ifOwner calls f if owner holds the session. A concurrent Swap either prevents the call or returns
// after it. f must not block or use s.
func (s *Sessions) ifOwner(ref control.ShardRef, id uint64, owner any, f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byShard[ref][id] == owner {
		f()
	}
}

// Connected returns the ids of a shard's sessions, in order.
func (s *Sessions) Connected(ref control.ShardRef) []uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(maps.Keys(s.byShard[ref]))
}
