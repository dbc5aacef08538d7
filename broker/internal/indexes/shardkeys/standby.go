// SPDX-License-Identifier: Apache-2.0

package shardkeys

import (
	"time"

	"margay.dev/broker/internal/reading/hot"
	"margay.dev/storage/keyindex"
	"margay.dev/wire/batch"
)

const (
	standbyInterval = 50 * time.Millisecond // delay between updates of an index that has caught up
	standbyRetry    = time.Minute           // delay after a read error, or after key memory ran out
	standbyChunk    = 256 << 10             // bytes of the log applied in one turn
)

// Standby is a follower's key index of a cache. It holds committed batches only, so truncation never
// affects it. With it, a promoted follower serves reads without first reading its whole log.
type Standby struct {
	Index  *keyindex.Index // nil until the first batch is read
	Next   uint64          // sequence of the first batch not in Index
	Due    time.Time       // earliest time of the next update
	Behind bool            // the log has committed batches that Index lacks
	bytes  int64           // size of Index, as counted in hot.KeyMemory
}

// FollowerLog is a follower's log at one moment.
type FollowerLog struct {
	Start, Mark uint64 // the committed batches have sequences in [Start, Mark)
	Readable    bool   // the log is open and not damaged
	// PastGap returns the end of the gap that a repair has left at a sequence, or else that sequence.
	PastGap func(sequence uint64) uint64
	// Read returns about limit bytes of the batches in [from, until), and at least one.
	Read func(from, until uint64, limit int) ([]batch.Batch, error)
}

// CatchUp applies the next chunk of committed batches, if an update is due.
func (s *Standby) CatchUp(now time.Time, l FollowerLog, memory *hot.KeyMemory) {
	start, mark := l.Start, l.Mark
	s.Next = l.PastGap(s.Next)
	s.Behind = l.Readable && max(s.Next, start) < mark
	if !s.Behind || now.Before(s.Due) {
		return
	}
	if s.Index == nil || s.Next < start { // the dropped batches may have held tombstones
		s.Index, s.Next = keyindex.New(), start
	}
	batches, err := l.Read(s.Next, mark, standbyChunk)
	for i := 0; i < len(batches) && err == nil; i++ {
		err = s.Index.Apply(batches[i])
	}
	s.Index.DropRelocated(start)
	s.Next += uint64(len(batches))
	if s.Next == mark {
		s.Behind, s.Due = false, now.Add(standbyInterval)
	}
	used := s.Count(memory)
	if used > memory.Limit() || err != nil { // the shards that this broker leads come first
		s.Take(memory)
		s.Due = now.Add(standbyRetry)
	}
}

// Count updates and returns the memory used by all key indexes.
func (s *Standby) Count(memory *hot.KeyMemory) int64 {
	grown := s.Index.Bytes() - s.bytes
	s.bytes += grown
	return memory.Grow(grown)
}

// Take returns the standby and leaves s empty.
func (s *Standby) Take(memory *hot.KeyMemory) Standby {
	memory.Release(s.bytes)
	taken := Standby{Index: s.Index, Next: s.Next}
	*s = Standby{}
	return taken
}
