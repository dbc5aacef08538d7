// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"encoding/binary"

	"margay.dev/wire/batch"
)

// MaxPlacementShards bounds the shards that a [Scatter], [Survey] or [Placement] lists.
const MaxPlacementShards = 1024

// Scatter declares that a log's keys are scattered: a key may have records outside its home shard,
// which the log's partitioner selects. A writer must send it before the first such record. Each
// shard commits the declaration, which is permanent. The response is [Placement].
type Scatter struct {
	Log batch.LogID
	// Shards lists shards that the broker leads. If it is empty, the request covers the whole log,
	// and the broker relays it to the other leaders.
	Shards []uint32
}

func (f *Scatter) fields(c *codec) *codec {
	c.logID(&f.Log)
	c.shardNumbers(&f.Shards, MaxPlacementShards)
	return c
}

// Survey asks whether any of the listed shards, which the broker leads, is scattered or holds keys
// that were misplaced without a [Scatter]. The response is [Placement].
type Survey Scatter

func (f *Survey) fields(c *codec) *codec { return (*Scatter)(f).fields(c) }

// Placement is the response to [Scatter] and [Survey].
type Placement struct {
	// Scattered reports that at least one of the shards is scattered.
	Scattered bool
	// Missing lists the shards for which the request failed.
	Missing []uint32
}

func (f *Placement) fields(c *codec) *codec {
	c.bool(&f.Scattered)
	c.shardNumbers(&f.Missing, MaxPlacementShards)
	return c
}

// PlaceOp is what a [Place] request does.
type PlaceOp uint8

// The operations on a shard's placement.
const (
	// PlaceInspect searches the shard for misplaced keys, and changes nothing.
	PlaceInspect PlaceOp = 0
	// PlaceScatter makes the shard scattered. Unlike a [Scatter], it can be undone.
	PlaceScatter PlaceOp = 1
	// PlaceConfirm ends the doubt about a shard that is not scattered.
	PlaceConfirm PlaceOp = 2
	// PlaceReview begins an undo. Every shard must have committed it before any is inspected again.
	PlaceReview PlaceOp = 3
	// PlaceUndo ends an undo. Every shard must have passed that second inspection.
	PlaceUndo PlaceOp = 4
)

// Place is an operator's request about the placement of one shard's keys. It needs the manage grant,
// and may be repeated. The response is [Placed].
type Place struct {
	Log   batch.LogID
	Shard uint32
	Op    PlaceOp
}

func (f *Place) fields(c *codec) *codec {
	c.logID(&f.Log)
	c.u32(&f.Shard)
	enum(c, &f.Op, PlaceUndo)
	return c
}

// Placed is the response to [Place]. It describes the shard afterwards.
type Placed struct {
	Scattered bool
	// ByKafka reports that stored data shows a Kafka producer to have misplaced keys of the log.
	ByKafka bool
	// Unexplained counts the misplaced records whose origin is not stored. Only [PlaceInspect] sets it.
	Unexplained uint64
}

func (f *Placed) fields(c *codec) *codec {
	c.bool(&f.Scattered)
	c.bool(&f.ByKafka)
	c.u64(&f.Unexplained)
	return c
}

func (c *codec) shardNumbers(p *[]uint32, limit int) {
	for i := range list(c, p, 4, limit) {
		c.u32(&(*p)[i])
	}
}

// GetNewest is a [Get] for a log whose keys are scattered. It asks one shard for its newest record of
// each key, even if that deletes the key or has expired. The response is [Newest].
type GetNewest Get

// Type returns TypeGetNewest.
func (*GetNewest) Type() Type { return TypeGetNewest }

// Size returns the size of the body.
func (f *GetNewest) Size() int { return (*Get)(f).Size() }

// Append appends the body.
func (f *GetNewest) Append(dst []byte) []byte { return (*Get)(f).Append(dst) }

// Parse reads the body.
func (f *GetNewest) Parse(body []byte) error { return (*Get)(f).parse(TypeGetNewest, body) }

// ListNewest is to [List] what [GetNewest] is to [Get]. The response is [Newest].
type ListNewest List

func (f *ListNewest) fields(c *codec) *codec { return (*List)(f).fields(c) }

// Newest is the response to [GetNewest] and [ListNewest].
type Newest struct {
	// Forgotten is an append time in Unix microseconds, or 0. The shard may have removed the newest
	// record of a key if it was appended at or before that time.
	Forgotten int64
	// More and Next are as in [Listed]. A response to GetNewest does not set them.
	More bool
	Next string
	// Entries are ordered as in [Got] or [Listed], and all but EntryNone have an AppendTime.
	// EntryDeleted stands for a tombstone or an expired value.
	Entries []Entry
	// Staged is empty, or has a time in Unix microseconds for each entry. It is 0 unless a Kafka
	// transaction wrote the record. That transaction was still open at that time, and its AppendTime is
	// only when the shard released it. Flag FlagStagedTimes.
	Staged []int64
	// Shards is the log's number of shards if some were added, and otherwise 0. A reader that asks
	// fewer could miss a key's newest record. Flag FlagShardCount.
	Shards uint32
}

// Type returns TypeNewest.
func (*Newest) Type() Type { return TypeNewest }

// Flags returns the flags of the optional parts.
func (f *Newest) Flags() (flags uint8) {
	if f.Shards != 0 {
		flags |= FlagShardCount
	}
	if len(f.Staged) > 0 {
		flags |= FlagStagedTimes
	}
	return flags
}

// Size returns the size of the body.
func (f *Newest) Size() int {
	n := 8 + 1 + entriesSize(f.Entries)
	if f.Shards != 0 {
		n += 4
	}
	if f.More {
		n += stringSize(f.Next)
	}
	if len(f.Staged) > 0 {
		n += 4 + 8*len(f.Staged)
	}
	return n
}

// Append appends the body.
func (f *Newest) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint64(dst, uint64(f.Forgotten))
	dst = appendBool(dst, f.More)
	if f.More {
		dst = appendString(dst, f.Next)
	}
	dst = appendEntries(dst, f.Entries)
	if len(f.Staged) > 0 {
		dst = binary.LittleEndian.AppendUint32(dst, uint32(len(f.Staged)))
	}
	for _, at := range f.Staged {
		dst = binary.LittleEndian.AppendUint64(dst, uint64(at))
	}
	if f.Shards != 0 {
		dst = binary.LittleEndian.AppendUint32(dst, f.Shards)
	}
	return dst
}

// Parse reads a body without flags.
func (f *Newest) Parse(body []byte) error { return f.ParseFlags(0, body) }

// ParseFlags reads the body; the entries alias it.
func (f *Newest) ParseFlags(flags uint8, body []byte) error {
	c := cursor{body: body, typ: TypeNewest}
	c.flags(flags)
	f.Forgotten = int64(c.u64())
	f.More = c.bool()
	f.Next = ""
	if f.More {
		f.Next = c.string()
	}
	f.Entries = c.entries(f.Entries[:0], MaxEntries, kindsOf(EntryNone, EntryValue, EntryDeleted, EntryKey))
	f.Staged = f.Staged[:0]
	if flags&FlagStagedTimes != 0 {
		n := c.count(8)
		if n == 0 || n != len(f.Entries) {
			c.fail(ErrValue)
		}
		for ; n > 0 && c.err == nil; n-- {
			f.Staged = append(f.Staged, int64(c.u64()))
		}
	}
	f.Shards = 0
	if flags&FlagShardCount != 0 {
		f.Shards = c.shardCount()
	}
	return c.done()
}
