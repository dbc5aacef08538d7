// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"margay.dev/broker/shard"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// Sessions tracks the connected clients that have a last will. A reopened shard consults it,
// because those clients keep their connections and do not register again.
type Sessions struct {
	registry WillRegistry // connected clients with a last will; its lock is taken before the inbox's and the cluster's
}

// Claim is [Sessions.Swap] without the result. It is unrelated to a consumer's claim on a message.
func (s *Sessions) Claim(ref control.ShardRef, id uint64, owner any) { s.Swap(ref, id, owner) }

// Swap makes owner the session's connection, and returns the previous owner or nil.
func (s *Sessions) Swap(ref control.ShardRef, id uint64, owner any) (previous any) {
	return s.registry.Swap(ref, id, owner)
}

// Release undoes Swap and reports whether owner still held the session. A session that moved to
// another connection is not affected.
func (s *Sessions) Release(ref control.ShardRef, id uint64, owner any) bool {
	return s.registry.Release(ref, id, owner)
}

// PostIfOwner posts an event if owner still holds the session. A concurrent Swap either prevents
// the event or returns after it is queued.
func (s *Sessions) PostIfOwner(to *Shard, id uint64, owner any, event shard.Event) *code.Error {
	var err *code.Error
	s.registry.IfOwner(to.Ref, id, owner, func() { err = to.Post(event, nil) })
	return err
}
