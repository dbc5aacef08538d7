// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"maps"
	"slices"
	"sync"

	"margay.dev/wire/control"
)

// WillRegistry maps the client sessions that have a last will to their connections, which it calls owners. It is
// safe for concurrent use, and the zero value is empty.
//
// The will itself is in the shard's log. A reopened shard consults the registry, because its clients
// keep their connections and do not register again.
type WillRegistry struct {
	mu      sync.Mutex
	byShard map[control.ShardRef]map[uint64]any
}

// Swap makes owner the session's connection, and returns the previous one or nil.
func (r *WillRegistry) Swap(ref control.ShardRef, id uint64, owner any) (previous any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byShard == nil {
		r.byShard = map[control.ShardRef]map[uint64]any{}
	}
	if r.byShard[ref] == nil {
		r.byShard[ref] = map[uint64]any{}
	}
	previous = r.byShard[ref][id]
	r.byShard[ref][id] = owner
	return previous
}

// Release ends a session and reports whether owner still held it.
func (r *WillRegistry) Release(ref control.ShardRef, id uint64, owner any) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byShard[ref][id] != owner {
		return false // the client has reconnected, so its will must not be published
	}
	delete(r.byShard[ref], id)
	if len(r.byShard[ref]) == 0 {
		delete(r.byShard, ref)
	}
	return true
}

// IfOwner calls f if owner holds the session. A concurrent Swap either prevents the call or returns
// after it. f must not block or use the registry.
func (r *WillRegistry) IfOwner(ref control.ShardRef, id uint64, owner any, f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byShard[ref][id] == owner {
		f()
	}
}

// Connected returns the ids of a shard's sessions, in order.
func (r *WillRegistry) Connected(ref control.ShardRef) []uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Sorted(maps.Keys(r.byShard[ref]))
}
