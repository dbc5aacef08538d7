// SPDX-License-Identifier: Apache-2.0

package wire

import "margay.dev/wire/batch"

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
