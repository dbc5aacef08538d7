// SPDX-License-Identifier: Apache-2.0

package leader

import "sync/atomic"

// dedupUse is a shard's use of the node's memory for dedup ids.
type dedupUse struct {
	bytes        int64        // as counted in the budget
	crowdedUntil atomic.Int64 // shard time (us) until which the ids are near their limit
}

// countDedups counts the core's dedup ids in the node's budget, and notes whether they near their limit.
func (s *Shard) countDedups() {
	u, bytes := &s.dedups, s.core.DedupBytes()
	if bytes == 0 && u.bytes == 0 {
		return // most shards have no ids, and need not touch the shared counter
	}
	s.core.SetDedupMemory(s.keys.Memory.ResizeDedups(u.bytes, bytes))
	u.bytes = bytes
	u.crowdedUntil.Store(s.core.DedupsCrowdedUntil())
}

// releaseDedups stops counting the ids of a shard that has stopped.
func (s *Shard) releaseDedups() {
	s.keys.Memory.ResizeDedups(s.dedups.bytes, 0)
	s.dedups.bytes = 0
}

// crowdedByDedups counts the shards whose dedup ids are near their limit.
func crowdedByDedups(shards []*Shard) (n int) {
	for _, s := range shards {
		if until := s.dedups.crowdedUntil.Load(); until > 0 && until > s.Now() {
			n++
		}
	}
	return n
}
