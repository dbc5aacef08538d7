// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"encoding/binary"

	"margay.dev/wire/batch"
)

// MaxLostObjects is the most objects that a broker lists in one [Loss], or takes in one [AcceptLoss].
const MaxLostObjects = 256

// FindLoss asks for the objects of a tiered shard that the store has lost, and whose segments have left
// the disks. It changes nothing. The response is [Loss].
type FindLoss struct {
	Log   batch.LogID
	Shard uint32
	After string // name of the object to continue after; empty for the first page
}

// Type returns TypeFindLoss.
func (*FindLoss) Type() Type { return TypeFindLoss }

// Size returns the size of the body.
func (f *FindLoss) Size() int { return 16 + 4 + stringSize(f.After) }

// Append appends the body.
func (f *FindLoss) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(append(dst, f.Log[:]...), f.Shard)
	return appendString(dst, f.After)
}

// Parse reads the body.
func (f *FindLoss) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeFindLoss}
	*f = FindLoss{Log: c.logID(), Shard: c.u32(), After: c.string()}
	return c.done()
}

// LostObject is an object that held the offsets in [From, To).
type LostObject struct {
	Name     string
	From, To uint64
	Damaged  bool // the store has other bytes under its name
}

// lostObjectSize is the encoded size of a LostObject without its name.
const lostObjectSize = 8 + 8 + 1

// Loss is the response to [FindLoss].
type Loss struct {
	// More reports that objects may follow the last one in the list, which is then not empty.
	More    bool
	Objects []LostObject
}

// Type returns TypeLoss.
func (*Loss) Type() Type { return TypeLoss }

// Size returns the size of the body.
func (f *Loss) Size() int {
	n := 1 + 4
	for _, o := range f.Objects {
		n += stringSize(o.Name) + lostObjectSize
	}
	return n
}

// Append appends the body.
func (f *Loss) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(appendBool(dst, f.More), uint32(len(f.Objects)))
	for _, o := range f.Objects {
		dst = appendString(dst, o.Name)
		dst = binary.LittleEndian.AppendUint64(dst, o.From)
		dst = binary.LittleEndian.AppendUint64(dst, o.To)
		dst = appendBool(dst, o.Damaged)
	}
	return dst
}

// Parse reads the body.
func (f *Loss) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeLoss}
	f.More = c.bool()
	f.Objects = f.Objects[:0]
	for n := c.count(1 + lostObjectSize); n > 0 && c.err == nil; n-- {
		f.Objects = append(f.Objects, LostObject{Name: c.string(), From: c.u64(), To: c.u64(), Damaged: c.bool()})
	}
	return c.done()
}

// AcceptLoss removes lost objects from a tiered shard, so that readers get a gap for their records. It is
// refused unless all of them are lost. The response is [Done].
type AcceptLoss struct {
	Log     batch.LogID
	Shard   uint32
	Objects []string // names, as in [LostObject]
}

// Type returns TypeAcceptLoss.
func (*AcceptLoss) Type() Type { return TypeAcceptLoss }

// Size returns the size of the body.
func (f *AcceptLoss) Size() int {
	n := 16 + 4 + 4
	for _, name := range f.Objects {
		n += stringSize(name)
	}
	return n
}

// Append appends the body.
func (f *AcceptLoss) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(append(dst, f.Log[:]...), f.Shard)
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(f.Objects)))
	for _, name := range f.Objects {
		dst = appendString(dst, name)
	}
	return dst
}

// Parse reads the body.
func (f *AcceptLoss) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeAcceptLoss}
	*f = AcceptLoss{Log: c.logID(), Shard: c.u32()}
	for n := c.within(uint64(c.count(1)), 0, MaxLostObjects); n > 0 && c.err == nil; n-- {
		f.Objects = append(f.Objects, c.string())
	}
	return c.done()
}
