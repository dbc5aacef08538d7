// SPDX-License-Identifier: Apache-2.0

package wire

import "margay.dev/wire/batch"

// Offsets asks the leader which offsets of a shard can be read. The response is [OffsetsOk].
type Offsets struct {
	Log   batch.LogID
	Shard uint32
}

func (f *Offsets) fields(c *codec) *codec {
	c.logID(&f.Log)
	c.u32(&f.Shard)
	return c
}

// NextRecord asks for the first record from an offset on that a Kafka consumer would get. The response
// is an [OffsetsOk] in which no such record is between From and Earliest. Earliest equals Latest if
// there is none at all. After a long run without one, the broker may stop short.
type NextRecord struct {
	Log   batch.LogID
	Shard uint32
	From  uint64
}

func (f *NextRecord) fields(c *codec) *codec {
	c.logID(&f.Log)
	c.u32(&f.Shard)
	c.u64(&f.From)
	return c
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

func (f *OffsetsOk) fields(c *codec) *codec {
	c.u32(&f.Shard)
	c.u64(&f.Generation)
	c.u64(&f.Earliest)
	c.u64(&f.Latest)
	c.i64(&f.AppendTime)
	return c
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

func (f *Trim) fields(c *codec) *codec {
	c.logID(&f.Log)
	c.u32(&f.Shard)
	enum(c, &f.Kind, StartTime)
	c.check(f.Kind >= StartOffset)
	c.u64(&f.At)
	return c
}

// Trimmed is the response to [Trim].
type Trimmed struct {
	// Earliest is the first offset that can still be read: the requested one, or the previous start
	// if that is higher. Disk space is freed only in whole segments.
	Earliest uint64
}

func (f *Trimmed) fields(c *codec) *codec {
	c.u64(&f.Earliest)
	return c
}

// HoleList asks the leader which offsets of a shard a repair, an accepted loss or one of its longest skips
// has left empty. The response is [Holes].
type HoleList struct {
	Log   batch.LogID
	Shard uint32
}

func (f *HoleList) fields(c *codec) *codec {
	c.logID(&f.Log)
	c.u32(&f.Shard)
	return c
}

// Holes is the response to [HoleList].
type Holes struct {
	// Ranges are ordered by their start. They may overlap, or precede the shard's earliest offset.
	Ranges []batch.OffsetRange
}

func (f *Holes) fields(c *codec) *codec {
	for i := range list(c, &f.Ranges, 8+8, unbounded) {
		c.u64(&f.Ranges[i].From)
		c.u64(&f.Ranges[i].To)
	}
	return c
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

func (f *FindLoss) fields(c *codec) *codec {
	c.logID(&f.Log)
	c.u32(&f.Shard)
	c.string(&f.After)
	return c
}

// LostObject is an object that held the offsets in [From, To).
type LostObject struct {
	Name     string
	From, To uint64
	Damaged  bool // the store has other bytes under its name
}

const minLostObject = 1 + 8 + 8 + 1

// Loss is the response to [FindLoss].
type Loss struct {
	// More reports that objects may follow the last one in the list, which is then not empty.
	More    bool
	Objects []LostObject
}

func (f *Loss) fields(c *codec) *codec {
	c.bool(&f.More)
	for i := range list(c, &f.Objects, minLostObject, unbounded) {
		x := &f.Objects[i]
		c.string(&x.Name)
		c.u64(&x.From)
		c.u64(&x.To)
		c.bool(&x.Damaged)
	}
	return c
}

// AcceptLoss removes lost objects from a tiered shard, so that readers get a gap for their records. It is
// refused unless all of them are lost. The response is [Done].
type AcceptLoss struct {
	Log     batch.LogID
	Shard   uint32
	Objects []string // names, as in [LostObject]
}

func (f *AcceptLoss) fields(c *codec) *codec {
	c.logID(&f.Log)
	c.u32(&f.Shard)
	for i := range list(c, &f.Objects, 1, MaxLostObjects) {
		c.string(&f.Objects[i])
	}
	return c
}
