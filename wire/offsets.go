// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"encoding/binary"

	"margay.dev/wire/batch"
)

// Offsets asks the leader which offsets of a shard can be read. The response is [OffsetsOk].
type Offsets struct {
	Log   batch.LogID
	Shard uint32
}

// Type returns TypeOffsets.
func (*Offsets) Type() Type { return TypeOffsets }

// Size returns the size of the body.
func (*Offsets) Size() int { return 16 + 4 }

// Append appends the body.
func (f *Offsets) Append(dst []byte) []byte {
	return binary.LittleEndian.AppendUint32(append(dst, f.Log[:]...), f.Shard)
}

// Parse reads the body.
func (f *Offsets) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeOffsets}
	f.Log = c.logID()
	f.Shard = c.u32()
	return c.done()
}

// NextRecord asks for the first record from an offset on that a Kafka consumer would get. The response
// is an [OffsetsOk] in which no such record is between From and Earliest. Earliest equals Latest if
// there is none at all. After a long run without one, the broker may stop short.
type NextRecord struct {
	Log   batch.LogID
	Shard uint32
	From  uint64
}

// Type returns TypeNextRecord.
func (*NextRecord) Type() Type { return TypeNextRecord }

// Size returns the size of the body.
func (*NextRecord) Size() int { return 16 + 4 + 8 }

// Append appends the body.
func (f *NextRecord) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(append(dst, f.Log[:]...), f.Shard)
	return binary.LittleEndian.AppendUint64(dst, f.From)
}

// Parse reads the body.
func (f *NextRecord) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeNextRecord}
	f.Log = c.logID()
	f.Shard = c.u32()
	f.From = c.u64()
	return c.done()
}
