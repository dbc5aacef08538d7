// SPDX-License-Identifier: Apache-2.0

package wire

import "margay.dev/wire/batch"

// MaxCompactionReason bounds the text of a [Compaction] or an [Erased], in bytes.
const MaxCompactionReason = 1024

// Compact asks the leader of a cache's or a queue's shard to compact all the garbage that it has now. The
// response is [Compaction]. The work continues after it, and a repeat of the request reports the progress.
type Compact struct {
	Log   batch.LogID
	Shard uint32
	// ID is random and not 0. A leader that does not know it begins again.
	ID uint64
}

func (f *Compact) fields(c *codec) *codec {
	c.logID(&f.Log)
	c.u32(&f.Shard)
	c.nonzero(&f.ID)
	return c
}

// CompactionState is the progress of a [Compact] on the shard's leader.
type CompactionState uint8

// The states of a compaction.
const (
	CompactionRunning CompactionState = iota
	CompactionDone                    // the leader's segments have none of the garbage
	CompactionHeld                    // it has ended, and a setting or a transaction keeps some garbage
)

// CopyExtent describes the files of a compacted shard. A copy is as clean as the leader's if it begins at or
// after Start, and has reached Length and Generation.
type CopyExtent struct {
	Shard      uint32
	Start      uint64 // sequence at which the oldest segment begins
	Length     uint64 // committed batches
	Generation uint64 // generation of the last committed batch
}

const copyExtentSize = 4 + 3*8

func (x *CopyExtent) fields(c *codec) {
	c.u32(&x.Shard)
	c.u64(&x.Start)
	c.u64(&x.Length)
	c.u64(&x.Generation)
}

// Kept counts what a compaction leaves in a shard.
type Kept struct {
	Records     uint64 // keys of a cache, or unsettled messages and dead letters of a queue
	DeadLetters uint64 // counted once for each group
	Replies     uint64
	Tombstones  uint64
	DedupIDs    uint64
	Schedules   uint64
	LastRecords uint64
}

// Compaction is the response to [Compact]. Extent and Kept are zero while it is running.
type Compaction struct {
	State  CompactionState
	Reason string // what it waits for, or what holds the garbage; may be empty
	Extent CopyExtent
	Kept   Kept
}

func (f *Compaction) fields(c *codec) *codec {
	enum(c, &f.State, CompactionHeld)
	c.text(&f.Reason, MaxCompactionReason)
	f.Extent.fields(c)
	c.u64(&f.Kept.Records)
	c.u64(&f.Kept.DeadLetters)
	c.u64(&f.Kept.Replies)
	c.u64(&f.Kept.Tombstones)
	c.u64(&f.Kept.DedupIDs)
	c.u64(&f.Kept.Schedules)
	c.u64(&f.Kept.LastRecords)
	return c
}

// Erase asks one broker to check its copies of a compacted log, and to remove the garbage from its other
// files. The broker need not hold any copy. The response is [Erased].
type Erase struct {
	Log     batch.LogID
	Broker  string // any other broker refuses the request
	Extents []CopyExtent
}

func (f *Erase) fields(c *codec) *codec {
	c.logID(&f.Log)
	c.string(&f.Broker)
	for i := range list(c, &f.Extents, copyExtentSize, unbounded) {
		f.Extents[i].fields(c)
	}
	return c
}

// Erased is the response to [Erase].
type Erased struct {
	// Pending is why the broker may still have garbage. If it is empty, the broker has none outside lost/.
	Pending string
	// Lost is set if the broker's lost/ has an entry that may hold records of the log.
	Lost bool
}

func (f *Erased) fields(c *codec) *codec {
	c.text(&f.Pending, MaxCompactionReason)
	c.bool(&f.Lost)
	return c
}
