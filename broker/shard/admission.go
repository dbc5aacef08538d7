// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// A compaction writes its copies before it frees their segment, and all shards of a broker may begin at once. So
// each step, the compaction of one segment, is admitted first:
//
//  1. An erasure must fit in [Spare], as if no other shard were erasing. If it does not, a request fails, and
//     [Cleanup.MaxLag] waits. Neither writes anything. If it would relocate records while a follower is absent, both wait.
//  2. The step reserves its [Need]. If the reservations of other shards leave too little, it waits for its turn.
//
// Compaction by size frees space, and must run on a full disk too. It skips the first check.

const (
	// relocatedKeyBytes is the memory that a cache's key index takes for a relocated record.
	relocatedKeyBytes = 32
	// stepOverhead is the disk space for a step's small files, control batches and partly used blocks.
	stepOverhead = 32 << 10
)

// Spare is the disk space and the key memory that a shard's erasure may use, in bytes. It includes what other
// shards have reserved, because they release that again.
type Spare struct {
	Disk, Memory int64
	Absent       string   // a follower that does not respond, so that Disk does not cover it; "" if there is none
	Reserver     Reserver // nil if the shard shares its budgets with no other
}

// Need is the disk space and the key memory of a step, in bytes. A survey needs neither, but still takes a turn.
type Need struct {
	Disk, Memory int64
	BySize       bool // the step is no erasure, and runs alone if it does not fit
}

// Reserver holds one shard's share of a broker's budgets.
type Reserver interface {
	// Reserve replaces the shard's reservation, and does not block. If it returns false, the caller of the core must
	// send another [Tick] soon. The reservation lasts while [Core.Compacting] is true.
	Reserve(Need) bool
}

// reserve reports whether it is the shard's turn. A nil Spare sets no limit.
func (s *Spare) reserve(need Need) bool {
	return s == nil || s.Reserver == nil || s.Reserver.Reserve(need)
}

// Compacting reports whether a survey or a step may be running. A step ends with the move of the log's start.
func (c *Core) Compacting() bool { return c.compactor.busy() }

func (c *compactor) busy() bool { return c.compacting || len(c.log.moves) > 0 }

// Erasing reports whether an erasure has segments left to compact.
func (c *Core) Erasing() bool {
	return c.compactor.erasure.lag.obstacle != nil || c.compactor.erasureEnd(false) > c.log.start.Sequence
}

// LagObstacle returns why the erasure for [Cleanup.MaxLag] does not fit, or nil.
func (c *Core) LagObstacle() *code.Error { return c.compactor.erasure.lag.obstacle }

// needOf returns the disk space of an erasure's largest step, and the memory of all its remaining steps. Each
// segment is deleted before the next one's records are relocated, but their rows stay in memory.
func (c *compactor) needOf(found *Garbage) (need Need) {
	if !c.cfg.Memory {
		// The erasure begins a segment, and its copies may fill that.
		need.Disk = found.RelocatedBytes + c.queue.groups.ReplyBytes() + 2*c.log.segment.checkpoint + stepOverhead
	}
	if c.cfg.KeepNewest {
		need.Memory += found.Unindexed * relocatedKeyBytes
	}
	if c.queue.needsPlaces() {
		need.Memory += found.Unindexed * placeBytes
		if c.queue.places.wantsKeys {
			need.Memory += found.UnindexedKeyBytes
		}
	}
	return need
}

// checkResources returns an error if an erasure would not fit even without those of other shards. The code is
// [code.Unavailable] if only an absent follower is in the way.
func (c *compactor) checkResources(found *Garbage, tick Tick) *code.Error {
	need := c.needOf(found)
	switch spare := tick.Spare; {
	case c.log.full, tick.DiskFull:
		return errCompactOnFullDisk()
	case spare == nil:
	case c.busy(): // a step has used some of the space, and is about to free more
	case need.Disk > max(spare.Disk, 0):
		return code.New(code.StorageFull, "compact: the live records of one segment need up to %d bytes of disk space on each replica, and may take %d "+
			"(3/4 of the free space above the reserve on the fullest replica, which may be a follower, divided by the number of replicas): "+
			"free some space, and compact again; no record was lost", need.Disk, max(spare.Disk, 0))
	case need.Memory > max(spare.Memory, 0):
		return code.New(code.TooMany, "compact: relocating %d records needs %d bytes of memory, and storage.key_memory can spare %d: "+
			"raise it, or let the consumers catch up; no record was lost", found.Unindexed, need.Memory, max(spare.Memory, 0))
	case spare.Absent != "" && found.RelocatedBytes+c.queue.groups.ReplyBytes() > 0:
		// A follower cannot refuse the copies when it returns. An earlier report of its space would not do: a new
		// leader has none, and the disk may have filled since.
		return code.New(code.Unavailable, "broker %s: it is down or does not respond, and may lack the space for relocated records: "+
			"start it, or remove it and wipe its disk", spare.Absent)
	}
	return nil
}

func errCompactOnFullDisk() *code.Error {
	return code.New(code.StorageFull, "compact: the storage of a replica is full, and the live records must be copied first: "+
		"free some space, and compact again; no record was lost")
}

// reserveForErasure reports whether the erasures may write now. One step serves them all.
func (c *compactor) reserveForErasure(tick Tick) bool {
	var most Need
	for found := range c.erasures(tick.StaleLimits) {
		if found.End > tick.Segments[0].BaseSequence {
			need := c.needOf(found)
			most = Need{Disk: max(most.Disk, need.Disk), Memory: max(most.Memory, need.Memory)}
		}
	}
	return tick.Spare.reserve(most)
}

// reserveBySize reports whether a compaction by size may begin now.
func (c *compactor) reserveBySize(tick Tick) bool {
	return c.cfg.Memory || tick.Spare.reserve(Need{Disk: tick.Segments[0].Bytes, BySize: true})
}

// countIndexed takes relocated records off the erasures' needs, because the indexes count them from now on.
func (c *compactor) countIndexed(records []batch.Carried) {
	var n, keyBytes int64
	for i := range records {
		if records[i].Offset >= c.log.start.Offset { // otherwise it was relocated before
			n++
			keyBytes += int64(len(records[i].Key))
		}
	}
	for found := range c.erasures(false) {
		found.Unindexed = max(found.Unindexed-n, 0)
		found.UnindexedKeyBytes = max(found.UnindexedKeyBytes-keyBytes, 0)
	}
}
