// SPDX-License-Identifier: Apache-2.0

package host

import (
	"margay.dev/broker/internal/lastwill"
	"margay.dev/broker/shard"
	"margay.dev/wire/code"
)

// Sessions tracks the connected clients that have a last will. A reopened shard consults it,
// because those clients keep their connections and do not register again.
type Sessions struct {
	registry lastwill.Registry // its lock is taken before inbox.mu and Cluster.mu
}

// Claim makes owner the session's connection, replacing any earlier one.
func (s *Sessions) Claim(ref Ref, id uint64, owner any) { s.Swap(ref, id, owner) }

// Swap is like [Sessions.Claim], and returns the previous owner or nil.
func (s *Sessions) Swap(ref Ref, id uint64, owner any) (previous any) {
	return s.registry.Swap(ref, id, owner)
}

// Release undoes Claim and reports whether owner still held the session. A session that moved to
// another connection is not affected.
func (s *Sessions) Release(ref Ref, id uint64, owner any) bool {
	return s.registry.Release(ref, id, owner)
}

// PostIfOwner posts an event if owner still holds the session. A concurrent Claim either prevents
// the event or returns after it is queued.
func (s *Sessions) PostIfOwner(to *Shard, id uint64, owner any, event shard.Event) *code.Error {
	var err *code.Error
	s.registry.IfOwner(to.Ref, id, owner, func() { err = to.Post(event, nil) })
	return err
}

// greet tells a shard that is about to serve which of its sessions are connected. The events go
// through the inbox, so that their effects are performed.
func (s *Sessions) greet(to *Shard) {
	ids := s.registry.Connected(to.Ref)
	to.inbox.addSessions(ids)
}
