// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"encoding/binary"

	"margay.dev/wire/batch"
)

// HoleList asks the leader which offsets of a shard a repair, an accepted loss or one of its longest skips
// has left empty. The response is [Holes].
type HoleList struct {
	Log   batch.LogID
	Shard uint32
}

// Type returns TypeHoleList.
func (*HoleList) Type() Type { return TypeHoleList }

// Size returns the size of the body.
func (*HoleList) Size() int { return 16 + 4 }

// Append appends the body.
func (f *HoleList) Append(dst []byte) []byte {
	return binary.LittleEndian.AppendUint32(append(dst, f.Log[:]...), f.Shard)
}

// Parse reads the body.
func (f *HoleList) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeHoleList}
	*f = HoleList{Log: c.logID(), Shard: c.u32()}
	return c.done()
}

// Holes is the response to [HoleList].
type Holes struct {
	// Ranges are ordered by their start. They may overlap, or precede the shard's earliest offset.
	Ranges []batch.OffsetRange
}

// Type returns TypeHoles.
func (*Holes) Type() Type { return TypeHoles }

// Size returns the size of the body.
func (f *Holes) Size() int { return 4 + 16*len(f.Ranges) }

// Append appends the body.
func (f *Holes) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(f.Ranges)))
	for _, r := range f.Ranges {
		dst = binary.LittleEndian.AppendUint64(dst, r.From)
		dst = binary.LittleEndian.AppendUint64(dst, r.To)
	}
	return dst
}

// Parse reads the body.
func (f *Holes) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeHoles}
	f.Ranges = f.Ranges[:0]
	for range c.count(16) {
		f.Ranges = append(f.Ranges, batch.OffsetRange{From: c.u64(), To: c.u64()})
	}
	return c.done()
}

// Outside counts the offsets of [from, to) that are in no hole. It returns 0 if from is after to.
func (f *Holes) Outside(from, to uint64) uint64 {
	n := to - min(from, to)
	for _, r := range f.Ranges {
		begin, end := max(r.From, from), min(r.To, to)
		if begin < end {
			n -= end - begin
			from = end // an overlap counts once
		}
	}
	return n
}
