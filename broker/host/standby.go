// SPDX-License-Identifier: Apache-2.0

package host

import (
	"time"

	"margay.dev/broker/internal/hot"
	"margay.dev/storage/keyindex"
)

const (
	standbyInterval = 50 * time.Millisecond // between updates of an index that has caught up
	standbyRetry    = time.Minute           // after a read error, or when key memory is exhausted
	standbyChunk    = 256 << 10             // bytes of the log applied in one turn
)

// standby is a follower's key index of a cache. It holds committed batches only, so truncation never
// affects it. With it, a promoted follower serves reads without first reading its whole log.
type standby struct {
	index  *keyindex.Index
	next   uint64 // sequence of the first batch not in index
	bytes  int64  // counted in hot.KeyMemory
	due    time.Time
	behind bool
}

// catchUp applies the next chunk of batches below mark.
func (s *standby) catchUp(l *replicaLog, memory *hot.KeyMemory, mark uint64) {
	now, start := l.store.clock(), l.State().Start
	s.next = l.PastGap(s.next)
	s.behind = l.disk != nil && l.damaged == nil && max(s.next, start) < mark
	if !s.behind || now.Before(s.due) {
		return
	}
	if s.index == nil || s.next < start { // the dropped batches may have held tombstones
		s.index, s.next = keyindex.New(), start
	}
	batches, err := l.read(s.next, mark, standbyChunk)
	for i := 0; i < len(batches) && err == nil; i++ {
		err = s.index.Apply(batches[i])
	}
	s.index.DropRelocated(start)
	s.next += uint64(len(batches))
	if s.next == mark {
		s.behind, s.due = false, now.Add(standbyInterval)
	}
	used := s.count(memory)
	if used > memory.Limit() || err != nil { // the shards that this broker leads come first
		s.take(memory)
		s.due = now.Add(standbyRetry)
	}
}

// count updates and returns the memory used by all key indexes.
func (s *standby) count(memory *hot.KeyMemory) int64 {
	grown := s.index.Bytes() - s.bytes
	s.bytes += grown
	return memory.Grow(grown)
}

// take returns the standby and leaves s empty.
func (s *standby) take(memory *hot.KeyMemory) standby {
	memory.Release(s.bytes)
	taken := standby{index: s.index, next: s.next}
	*s = standby{}
	return taken
}
