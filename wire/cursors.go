// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"encoding/binary"

	"margay.dev/wire/batch"
)

// Commit moves the cursor of the lane's durable subscription. The response is [Committed], sent
// once the move is durable.
type Commit struct {
	Shards []Committing
}

// Committing is the cursor's new position in one shard.
type Committing struct {
	Shard uint32
	// Offset of the next record to read.
	Offset uint64
}

const committingSize = 4 + 8

// Type returns TypeCommit.
func (*Commit) Type() Type { return TypeCommit }

// Size returns the size of the body.
func (f *Commit) Size() int { return 4 + committingSize*len(f.Shards) }

// Append appends the body.
func (f *Commit) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(f.Shards)))
	for i := range f.Shards {
		dst = binary.LittleEndian.AppendUint32(dst, f.Shards[i].Shard)
		dst = binary.LittleEndian.AppendUint64(dst, f.Shards[i].Offset)
	}
	return dst
}

// Parse reads the body. It rejects a commit without shards.
func (f *Commit) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeCommit}
	f.Shards = f.Shards[:0]
	n := c.count(committingSize)
	if n == 0 {
		c.fail(ErrValue)
	}
	for ; n > 0 && c.err == nil; n-- {
		f.Shards = append(f.Shards, Committing{Shard: c.u32(), Offset: c.u64()})
	}
	return c.done()
}

// Committed is the response to [Commit]: the cursor's new position is durable.
type Committed struct{}

// Type returns TypeCommitted.
func (*Committed) Type() Type { return TypeCommitted }

// Size returns 0: there is no body.
func (*Committed) Size() int { return 0 }

// Append appends nothing.
func (*Committed) Append(dst []byte) []byte { return dst }

// Parse accepts an empty body.
func (*Committed) Parse(body []byte) error { return parseEmpty(TypeCommitted, body) }

// CursorList asks for the durable subscriptions of a log. The response is [Cursors].
type CursorList struct {
	Log batch.LogID
	// If HasShard is set, the request covers only Shard. Otherwise it covers every shard, and
	// fails unless the broker leads them all.
	HasShard bool
	Shard    uint32
}

// Type returns TypeCursorList.
func (*CursorList) Type() Type { return TypeCursorList }

// Size returns the size of the body.
func (f *CursorList) Size() int { return 16 + shardSize(f.HasShard) }

// Append appends the body.
func (f *CursorList) Append(dst []byte) []byte {
	return appendShard(append(dst, f.Log[:]...), f.HasShard, f.Shard)
}

// Flags reports whether the body names a shard.
func (f *CursorList) Flags() uint8 { return shardFlag(f.HasShard) }

// Parse reads a body without flags.
func (f *CursorList) Parse(body []byte) error { return f.ParseFlags(0, body) }

// ParseFlags reads the body.
func (f *CursorList) ParseFlags(flags uint8, body []byte) error {
	c := cursor{body: body, typ: TypeCursorList}
	f.Log = c.logID()
	f.HasShard, f.Shard = c.optionalShard(flags)
	return c.done()
}

// Cursors is the response to [CursorList].
type Cursors struct {
	Cursors []CursorInfo
}

// CursorInfo is a durable subscription in one shard.
type CursorInfo struct {
	Name  string
	Shard uint32
	// Offset of the next record to read, Generation of the record before it.
	Offset, Generation uint64
	// Updated is when it was last opened or moved, in Unix microseconds.
	Updated int64
	// Held reports whether a subscription has the cursor open.
	Held bool
}

const minCursorInfo = 1 + 1 + 4 + 3*8 + 1

// Type returns TypeCursors.
func (*Cursors) Type() Type { return TypeCursors }

// Size returns the size of the body.
func (f *Cursors) Size() int {
	n := 4
	for i := range f.Cursors {
		n += stringSize(f.Cursors[i].Name) + 4 + 3*8 + 1
	}
	return n
}

// Append appends the body.
func (f *Cursors) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(f.Cursors)))
	for i := range f.Cursors {
		x := &f.Cursors[i]
		dst = appendString(dst, x.Name)
		dst = binary.LittleEndian.AppendUint32(dst, x.Shard)
		dst = binary.LittleEndian.AppendUint64(dst, x.Offset)
		dst = binary.LittleEndian.AppendUint64(dst, x.Generation)
		dst = binary.LittleEndian.AppendUint64(dst, uint64(x.Updated))
		dst = appendBool(dst, x.Held)
	}
	return dst
}

// Parse reads the body.
func (f *Cursors) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeCursors}
	f.Cursors = f.Cursors[:0]
	for n := c.count(minCursorInfo); n > 0 && c.err == nil; n-- {
		f.Cursors = append(f.Cursors, CursorInfo{
			Name: c.name(), Shard: c.u32(), Offset: c.u64(), Generation: c.u64(), Updated: int64(c.u64()), Held: c.bool(),
		})
	}
	return c.done()
}

// CursorDelete deletes a durable subscription and ends any subscription that holds it. The response
// is [Done].
type CursorDelete struct {
	Log  batch.LogID
	Name string
	// If HasShard is set, the request covers only Shard. Otherwise it covers every shard, and
	// fails unless the broker leads them all.
	HasShard bool
	Shard    uint32
	// ID is not zero. It is the same in each retry, which then changes nothing and gets the first result.
	// Flag FlagCommand.
	ID [16]byte
}

// Type returns TypeCursorDelete.
func (*CursorDelete) Type() Type { return TypeCursorDelete }

// Size returns the size of the body.
func (f *CursorDelete) Size() int {
	return 16 + stringSize(f.Name) + shardSize(f.HasShard) + len(f.ID)
}

// Append appends the body.
func (f *CursorDelete) Append(dst []byte) []byte {
	dst = appendShard(appendString(append(dst, f.Log[:]...), f.Name), f.HasShard, f.Shard)
	return append(dst, f.ID[:]...)
}

// Flags returns FlagCommand, and FlagShard if the body names a shard.
func (f *CursorDelete) Flags() uint8 { return shardFlag(f.HasShard) | FlagCommand }

// Parse fails, because the frame always has a flag.
func (f *CursorDelete) Parse(body []byte) error { return f.ParseFlags(0, body) }

// ParseFlags reads the body.
func (f *CursorDelete) ParseFlags(flags uint8, body []byte) error {
	c := cursor{body: body, typ: TypeCursorDelete}
	f.Log = c.logID()
	f.Name = c.name()
	f.HasShard, f.Shard = c.optionalShard(flags)
	c.require(flags, FlagCommand)
	f.ID = c.logID()
	if f.ID == [16]byte{} {
		c.fail(ErrValue)
	}
	return c.done()
}
