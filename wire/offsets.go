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

// OffsetsOk is the response to [Offsets].
type OffsetsOk struct {
	Shard      uint32
	Generation uint64
	// Earliest is the first readable offset, Latest the one after the last (the high-water mark).
	Earliest, Latest uint64
	// AppendTime is that of the last batch, in Unix microseconds; 0 when there is none.
	AppendTime int64
}

// Type returns TypeOffsetsOk.
func (*OffsetsOk) Type() Type { return TypeOffsetsOk }

// Size returns the size of the body.
func (*OffsetsOk) Size() int { return 4 + 4*8 }

// Append appends the body.
func (f *OffsetsOk) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, f.Shard)
	dst = binary.LittleEndian.AppendUint64(dst, f.Generation)
	dst = binary.LittleEndian.AppendUint64(dst, f.Earliest)
	dst = binary.LittleEndian.AppendUint64(dst, f.Latest)
	return binary.LittleEndian.AppendUint64(dst, uint64(f.AppendTime))
}

// Parse reads the body.
func (f *OffsetsOk) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeOffsetsOk}
	f.Shard = c.u32()
	f.Generation = c.u64()
	f.Earliest = c.u64()
	f.Latest = c.u64()
	f.AppendTime = int64(c.u64())
	return c.done()
}

// Trim deletes the records of a shard before an offset or a time. The response is [Trimmed].
type Trim struct {
	Log   batch.LogID
	Shard uint32
	// Kind is StartOffset or StartTime.
	Kind StartKind
	// At is the offset or the Unix microseconds of the first record to keep.
	At uint64
}

// Type returns TypeTrim.
func (*Trim) Type() Type { return TypeTrim }

// Size returns the size of the body.
func (*Trim) Size() int { return 16 + 4 + 1 + 8 }

// Append appends the body.
func (f *Trim) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(append(dst, f.Log[:]...), f.Shard)
	return binary.LittleEndian.AppendUint64(append(dst, byte(f.Kind)), f.At)
}

// Parse reads the body.
func (f *Trim) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeTrim}
	f.Log = c.logID()
	f.Shard = c.u32()
	if f.Kind = StartKind(c.enum(uint8(StartTime))); f.Kind < StartOffset {
		c.fail(ErrValue)
	}
	f.At = c.u64()
	return c.done()
}

// Trimmed is the response to [Trim].
type Trimmed struct {
	// Earliest is the first offset that can still be read: the requested one, or the previous start
	// if that is higher. Disk space is freed only in whole segments.
	Earliest uint64
}

// Type returns TypeTrimmed.
func (*Trimmed) Type() Type { return TypeTrimmed }

// Size returns the size of the body.
func (*Trimmed) Size() int { return 8 }

// Append appends the body.
func (f *Trimmed) Append(dst []byte) []byte { return binary.LittleEndian.AppendUint64(dst, f.Earliest) }

// Parse reads the body.
func (f *Trimmed) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeTrimmed}
	f.Earliest = c.u64()
	return c.done()
}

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
