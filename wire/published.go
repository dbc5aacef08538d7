// SPDX-License-Identifier: Apache-2.0

package wire

import "encoding/binary"

// Reached is a bit set of the durability levels that a batch had reached when it was acknowledged.
type Reached uint8

const (
	// ReachedFlushed: it is flushed on the replicas that are counted.
	ReachedFlushed Reached = 1 << 0
	// ReachedCommitted: it is below the high-water mark.
	ReachedCommitted Reached = 1 << 1
	// ReachedDuplicate: it was already stored; offset and generation are those of the original.
	ReachedDuplicate Reached = 1 << 2

	reachedAll = ReachedFlushed | ReachedCommitted | ReachedDuplicate
)

// Has reports whether every bit of want is set.
func (r Reached) Has(want Reached) bool { return r&want == want }

// Published is the response to [Publish].
type Published struct {
	// BaseOffset is the offset of the batch's first record.
	BaseOffset uint64
	Generation uint64
	// AppendTime in Unix microseconds.
	AppendTime int64
	// Count of records in the batch.
	Count uint32
	// Replicas that hold it, the leader included.
	Replicas uint8
	Reached  Reached
	// Sums holds the result of each increment of the publish, in order. Flag FlagSums.
	Sums []int64
	// If HasEarliest is set, Earliest is the shard's earliest offset when it took the batch. Flag
	// FlagEarliest.
	HasEarliest bool
	Earliest    uint64
	// Losers lists the records of a [Publish.Independent] batch that were not stored, in ascending order. The
	// other fields describe the winners, which have consecutive offsets. If there are none, Count is 0. Flag
	// FlagLosers.
	Losers []Loser
	// Refusal, unless nil, is the error that a batch without a winner gets as a whole. It ends or defers the batch
	// exactly like an [Error] frame, and applies to each record that Losers does not list. Flag FlagRefusal,
	// which requires FlagLosers.
	Refusal *Error
}

// Type returns TypePublished.
func (*Published) Type() Type { return TypePublished }

// Flags returns the frame's flags, which mark the optional parts.
func (f *Published) Flags() (flags uint8) {
	if len(f.Sums) > 0 {
		flags |= FlagSums
	}
	if f.HasEarliest {
		flags |= FlagEarliest
	}
	if len(f.Losers) > 0 {
		flags |= FlagLosers
	}
	if f.Refusal != nil {
		flags |= FlagRefusal
	}
	return flags
}

// Size returns the size of the body.
func (f *Published) Size() int {
	n := 3*8 + 4 + 2
	if len(f.Sums) > 0 {
		n += 4 + 8*len(f.Sums)
	}
	if f.HasEarliest {
		n += 8
	}
	if len(f.Losers) > 0 {
		n += 4 + loserSize*len(f.Losers)
	}
	if f.Refusal != nil {
		n += f.Refusal.Size()
	}
	return n
}

// Append appends the body.
func (f *Published) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint64(dst, f.BaseOffset)
	dst = binary.LittleEndian.AppendUint64(dst, f.Generation)
	dst = binary.LittleEndian.AppendUint64(dst, uint64(f.AppendTime))
	dst = binary.LittleEndian.AppendUint32(dst, f.Count)
	dst = append(dst, f.Replicas, byte(f.Reached))
	if len(f.Sums) > 0 {
		dst = binary.LittleEndian.AppendUint32(dst, uint32(len(f.Sums)))
	}
	for _, sum := range f.Sums {
		dst = binary.LittleEndian.AppendUint64(dst, uint64(sum))
	}
	if f.HasEarliest {
		dst = binary.LittleEndian.AppendUint64(dst, f.Earliest)
	}
	if len(f.Losers) > 0 {
		dst = appendLosers(dst, f.Losers)
	}
	if f.Refusal != nil {
		dst = f.Refusal.Append(dst)
	}
	return dst
}

// Parse reads a body without flags.
func (f *Published) Parse(body []byte) error { return f.ParseFlags(0, body) }

// ParseFlags reads the body.
func (f *Published) ParseFlags(flags uint8, body []byte) error {
	c := cursor{body: body, typ: TypePublished}
	c.flags(flags)
	f.BaseOffset = c.u64()
	f.Generation = c.u64()
	f.AppendTime = int64(c.u64())
	f.Count = c.u32()
	f.Replicas = c.u8()
	f.Reached = Reached(c.enum(uint8(reachedAll)))
	f.Sums = f.Sums[:0]
	if flags&FlagSums != 0 {
		n := c.count(8)
		if n == 0 {
			c.fail(ErrValue)
		}
		for ; n > 0 && c.err == nil; n-- {
			f.Sums = append(f.Sums, int64(c.u64()))
		}
	}
	f.HasEarliest, f.Earliest = flags&FlagEarliest != 0, 0
	if f.HasEarliest {
		f.Earliest = c.u64()
	}
	f.Losers, f.Refusal = f.Losers[:0], nil
	if flags&FlagLosers != 0 {
		f.Losers = c.losers(f.Losers)
	}
	if flags&FlagRefusal == 0 {
		return c.done()
	}
	if len(f.Losers) == 0 || f.Count != 0 {
		c.fail(ErrValue)
	}
	refusal := c.rest()
	if err := c.done(); err != nil {
		return err
	}
	f.Refusal = &Error{}
	return f.Refusal.Parse(refusal)
}

// Waiting reports that a [Publish] has reached its shard and has no result yet. So have the lane's earlier
// publishes to that shard. It has the publish's correlation id, and does not replace the response.
type Waiting struct {
	// Replicating is set if the shard's batches are moving over a slow link to another broker.
	Replicating bool
}

func (f *Waiting) fields(c *codec) *codec {
	c.bool(&f.Replicating)
	return c
}
