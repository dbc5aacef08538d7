// SPDX-License-Identifier: Apache-2.0

package wire

import "encoding/binary"

// ShardTime gives a consumer a shard's time, by which [Messages.Expiries] are judged. The frame may have
// been delayed, so it is a lower bound.
//
// The broker sends one after [Consumed], with each [Progress], and before Messages that can expire.
type ShardTime struct {
	Shard uint32
	// Now is in Unix microseconds. It never decreases, and runs at most 1% slower than real time.
	Now int64
}

// Type returns TypeShardTime.
func (*ShardTime) Type() Type { return TypeShardTime }

// Size returns the size of the body.
func (*ShardTime) Size() int { return 4 + 8 }

// Append appends the body.
func (f *ShardTime) Append(dst []byte) []byte {
	return binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint32(dst, f.Shard), uint64(f.Now))
}

// Parse reads the body.
func (f *ShardTime) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeShardTime}
	f.Shard = c.u32()
	f.Now = int64(c.u64())
	return c.done()
}
