// SPDX-License-Identifier: Apache-2.0

package wire

import "margay.dev/wire/batch"

// Commit moves the cursor of the lane's durable subscription. The response is [Committed], sent
// once the move is durable.
type Commit struct {
	Shards []Committing // at least one
}

// Committing is the cursor's new position in one shard.
type Committing struct {
	Shard uint32
	// Offset of the next record to read.
	Offset uint64
}

const committingSize = 4 + 8

func (f *Commit) fields(c *codec) *codec {
	for i := range list(c, &f.Shards, committingSize, unbounded) {
		c.u32(&f.Shards[i].Shard)
		c.u64(&f.Shards[i].Offset)
	}
	c.check(len(f.Shards) > 0)
	return c
}

// Committed is the response to [Commit]: the cursor's new position is durable.
type Committed struct{}

// CursorList asks for the durable subscriptions of a log. The response is [Cursors].
type CursorList struct {
	Log batch.LogID
	// If HasShard is set, the request covers only Shard. Otherwise it covers every shard, and
	// fails unless the broker leads them all.
	HasShard bool
	Shard    uint32
}

func (f *CursorList) fields(c *codec) *codec {
	if c.parsing() {
		*f = CursorList{}
	}
	c.logID(&f.Log)
	if c.flagField(FlagShard, &f.HasShard) {
		c.u32(&f.Shard)
	}
	return c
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

func (f *Cursors) fields(c *codec) *codec {
	for i := range list(c, &f.Cursors, minCursorInfo, unbounded) {
		x := &f.Cursors[i]
		c.name(&x.Name)
		c.u32(&x.Shard)
		c.u64(&x.Offset)
		c.u64(&x.Generation)
		c.i64(&x.Updated)
		c.bool(&x.Held)
	}
	return c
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

func (f *CursorDelete) fields(c *codec) *codec {
	if c.parsing() {
		*f = CursorDelete{}
	}
	c.logID(&f.Log)
	c.name(&f.Name)
	if c.flagField(FlagShard, &f.HasShard) {
		c.u32(&f.Shard)
	}
	c.requireFlag(FlagCommand)
	c.bytes16(&f.ID)
	c.check(f.ID != [16]byte{})
	return c
}
