// SPDX-License-Identifier: Apache-2.0

package peer

import (
	"sync/atomic"

	"margay.dev/broker/replica"
)

// shardChanges detects whether several shards use a link. If so, their messages share writes. A lone
// shard has nothing to wait for, and writes at once.
type shardChanges struct{ last atomic.Uint64 }

// note records a message, and reports whether the previous one was for another shard.
func (c *shardChanges) note(m *replica.Message) bool {
	if m.Kind == replica.Ping || m.Kind == replica.Pong {
		return false
	}
	id := le.Uint64(m.Shard.Log[8:]) + uint64(m.Shard.Shard) // a collision only skips the gathering
	return c.last.Swap(id) != id
}
