// SPDX-License-Identifier: Apache-2.0

package wire

import "margay.dev/wire/batch"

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
