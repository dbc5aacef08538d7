// SPDX-License-Identifier: Apache-2.0

package wire

import "encoding/binary"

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

// Type returns TypeListNewest.
func (*ListNewest) Type() Type { return TypeListNewest }

// Size returns the size of the body.
func (f *ListNewest) Size() int { return (*List)(f).Size() }

// Append appends the body.
func (f *ListNewest) Append(dst []byte) []byte { return (*List)(f).Append(dst) }

// Parse reads the body.
func (f *ListNewest) Parse(body []byte) error { return (*List)(f).parse(TypeListNewest, body) }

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
	n := 8 + 1 + entriesSize(f.Entries) + shardSize(f.Shards != 0)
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
	return appendShard(dst, f.Shards != 0, f.Shards)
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
