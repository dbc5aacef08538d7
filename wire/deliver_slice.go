// SPDX-License-Identifier: Apache-2.0

package wire

import "encoding/binary"

// DeliverSlice carries slices of stored batches, back to back, to a subscriber that receives only
// some of their records. The client checks each (batch.CheckSlice) and skips records below its
// position. A slice accounts for every offset of its source batch, including those it omits. The
// correlation id is 0, as in [Deliver].
type DeliverSlice struct {
	Shard uint32
	// Mark is the offset after the last committed record. The client measures its lag against it.
	Mark uint64
	// Slices take the rest of the body: one slice, or several back to back. Parse neither copies nor checks them.
	Slices []byte
}

// Type returns TypeDeliverSlice.
func (*DeliverSlice) Type() Type { return TypeDeliverSlice }

// Size returns the size of the body.
func (f *DeliverSlice) Size() int { return DeliverHead + len(f.Slices) }

// Append appends the body.
func (f *DeliverSlice) Append(dst []byte) []byte { return append(f.appendFields(dst), f.Slices...) }

// AppendHead appends the frame header and the body up to the slices, so that a writer can send them
// without copying.
func (f *DeliverSlice) AppendHead(dst []byte) []byte {
	return f.appendFields(AppendHeader(dst, Header{Type: TypeDeliverSlice, Size: uint32(f.Size())}))
}

func (f *DeliverSlice) appendFields(dst []byte) []byte {
	return binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint32(dst, f.Shard), f.Mark)
}

// Parse reads the body; Slices alias it.
func (f *DeliverSlice) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeDeliverSlice}
	f.Shard = c.u32()
	f.Mark = c.u64()
	f.Slices = c.rest()
	return c.done()
}
