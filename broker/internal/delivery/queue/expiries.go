// SPDX-License-Identifier: Apache-2.0

package queue

import (
	"margay.dev/broker/group"
	"margay.dev/wire"
)

// A message can expire after it was assigned: here, on the link or in the consumer's buffer. Only the consumer
// knows when it would start, so the lane sends each message's expiry, and the shard's time to judge it by.

// appendTime appends the shard's time.
func (m *member) appendTime(dst []byte) []byte {
	return wire.AppendFrame(dst, 0, &wire.ShardTime{Shard: m.id, Now: m.shard.Now()})
}

// appendExpiries appends an entry for each message whose expiry differs from its predecessor's.
func appendExpiries(dst []wire.MessageExpiry, items []group.Handed) []wire.MessageExpiry {
	var last int64
	for i := range items {
		if at := items[i].Expires; at != last {
			dst = append(dst, wire.MessageExpiry{Index: uint32(i), At: at})
			last = at
		}
	}
	return dst
}
