// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"encoding/binary"

	"margay.dev/wire/batch"
)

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

// Type returns TypeCompact.
func (*Compact) Type() Type { return TypeCompact }

// Size returns the size of the body.
func (*Compact) Size() int { return 16 + 4 + 8 }

// Append appends the body.
func (f *Compact) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(append(dst, f.Log[:]...), f.Shard)
	return binary.LittleEndian.AppendUint64(dst, f.ID)
}

// Parse reads the body.
func (f *Compact) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeCompact}
	*f = Compact{Log: c.logID(), Shard: c.u32(), ID: c.id()}
	return c.done()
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

func (x CopyExtent) append(dst []byte) []byte {
	le := binary.LittleEndian
	dst = le.AppendUint64(le.AppendUint32(dst, x.Shard), x.Start)
	return le.AppendUint64(le.AppendUint64(dst, x.Length), x.Generation)
}

func (c *cursor) copyExtent() CopyExtent {
	return CopyExtent{Shard: c.u32(), Start: c.u64(), Length: c.u64(), Generation: c.u64()}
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

// Type returns TypeCompaction.
func (*Compaction) Type() Type { return TypeCompaction }

// Size returns the size of the body.
func (f *Compaction) Size() int { return 1 + stringSize(f.Reason) + copyExtentSize + 7*8 }

// Append appends the body.
func (f *Compaction) Append(dst []byte) []byte {
	dst = appendString(append(dst, byte(f.State)), f.Reason)
	dst = f.Extent.append(dst)
	k := &f.Kept
	for _, n := range [...]uint64{k.Records, k.DeadLetters, k.Replies, k.Tombstones, k.DedupIDs, k.Schedules, k.LastRecords} {
		dst = binary.LittleEndian.AppendUint64(dst, n)
	}
	return dst
}

// Parse reads the body.
func (f *Compaction) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeCompaction}
	f.State = CompactionState(c.enum(uint8(CompactionHeld)))
	f.Reason = c.text(MaxCompactionReason)
	f.Extent = c.copyExtent()
	f.Kept = Kept{
		Records: c.u64(), DeadLetters: c.u64(), Replies: c.u64(), Tombstones: c.u64(),
		DedupIDs: c.u64(), Schedules: c.u64(), LastRecords: c.u64(),
	}
	return c.done()
}

// Erase asks one broker to check its copies of a compacted log, and to remove the garbage from its other
// files. The broker need not hold any copy. The response is [Erased].
type Erase struct {
	Log     batch.LogID
	Broker  string // any other broker refuses the request
	Extents []CopyExtent
}

// Type returns TypeErase.
func (*Erase) Type() Type { return TypeErase }

// Size returns the size of the body.
func (f *Erase) Size() int { return 16 + stringSize(f.Broker) + 4 + len(f.Extents)*copyExtentSize }

// Append appends the body.
func (f *Erase) Append(dst []byte) []byte {
	dst = appendString(append(dst, f.Log[:]...), f.Broker)
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(f.Extents)))
	for _, x := range f.Extents {
		dst = x.append(dst)
	}
	return dst
}

// Parse reads the body.
func (f *Erase) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeErase}
	*f = Erase{Log: c.logID(), Broker: c.string()}
	for range c.count(copyExtentSize) {
		f.Extents = append(f.Extents, c.copyExtent())
	}
	return c.done()
}

// Erased is the response to [Erase].
type Erased struct {
	// Pending is why the broker may still have garbage. If it is empty, the broker has none outside lost/.
	Pending string
	// Lost is set if the broker's lost/ has an entry that may hold records of the log.
	Lost bool
}

// Type returns TypeErased.
func (*Erased) Type() Type { return TypeErased }

// Size returns the size of the body.
func (f *Erased) Size() int { return stringSize(f.Pending) + 1 }

// Append appends the body.
func (f *Erased) Append(dst []byte) []byte { return appendBool(appendString(dst, f.Pending), f.Lost) }

// Parse reads the body.
func (f *Erased) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeErased}
	*f = Erased{Pending: c.text(MaxCompactionReason), Lost: c.bool()}
	return c.done()
}
