// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"sync/atomic"
	"time"
)

// dedupWarningPause is the least time between two warnings that a shard's dedup ids near their limit.
const dedupWarningPause = 10 * time.Minute

// dedupUse is a shard's use of the node's memory for dedup ids.
type dedupUse struct {
	bytes        int64        // as counted in the budget
	warnAt       int64        // shard time (us) from which the loop may warn again
	crowdedUntil atomic.Int64 // shard time (us) until which the ids are near their limit
}

// countDedups counts the core's dedup ids in the node's budget, and warns if they near their limit.
func (s *Shard) countDedups(now int64) {
	u, bytes := &s.dedups, s.core.DedupBytes()
	if bytes == 0 && u.bytes == 0 {
		return // most shards have no ids, and need not touch the shared counter
	}
	s.core.SetDedupMemory(s.keys.Memory.ResizeDedups(u.bytes, bytes))
	u.bytes = bytes
	until := s.core.DedupsCrowdedUntil()
	u.crowdedUntil.Store(until)
	if until > now && now >= u.warnAt {
		u.warnAt = now + dedupWarningPause.Microseconds()
		s.logger.Warn("the shard's dedup ids are near their limit; raise max_dedup_ids, or shorten dedup_window")
	}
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
