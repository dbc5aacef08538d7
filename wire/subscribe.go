// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"encoding/binary"

	"margay.dev/wire/batch"
)

// StartKind selects where a subscription starts.
type StartKind uint8

// The kinds of start.
const (
	StartLatest   StartKind = 0
	StartEarliest StartKind = 1
	StartOffset   StartKind = 2
	StartTime     StartKind = 3
)

// Start is where to start in one shard.
type Start struct {
	Shard uint32
	Kind  StartKind
	// At is the offset (StartOffset) or the Unix microseconds (StartTime); otherwise 0.
	At uint64
	// Generation is that of the record before the offset, or 0 if unknown. The broker uses it to
	// detect that the log has since been truncated there.
	Generation uint64
}

// Policy selects what happens when a subscriber's queue is full.
type Policy uint8

// The policies.
const (
	PolicyDefault    Policy = 0
	PolicyDropNew    Policy = 1
	PolicyDropOld    Policy = 2
	PolicyCatchUp    Policy = 3
	PolicyDisconnect Policy = 4
)

// Subscribe asks for the records of some shards. The response is [Subscribed], then [Deliver],
// [Gap] and [Progress], and finally [End]. On failure, [Error] replaces Subscribed. A lane carries
// one subscription.
type Subscribe struct {
	Log    batch.LogID
	Shards []Start
	Policy Policy
	// QueueRecords and QueueBytes bound the queue at the broker; 0 for its default.
	QueueRecords, QueueBytes uint32
	// UntilMark ends the subscription at the high-water mark as of its start.
	UntilMark bool
	// Filters select the records that match any of them. Empty selects all. Flag FlagFilters.
	Filters []Filter
	// Durable names a cursor that the broker keeps, or is empty. If the cursor exists, it overrides
	// the start positions in Shards. Flag FlagDurable.
	Durable string
	// Holder is set if the request covers only a part of a durable subscription that has already
	// opened its name. Flag FlagHolder, if its epoch is not zero.
	Holder Holder
	// HasCredit makes deliveries wait while the lane has no credit left. Credit is its first amount in
	// bytes, to which [Credit] frames add. Flag FlagCredit.
	HasCredit bool
	Credit    uint32
}

// Holder identifies a durable subscription by the lowest shard of its first request, and by the
// generation and epoch that [Subscribed] reported for that shard. That shard thereby orders the
// openers of a name for the leaders of all other shards.
type Holder struct {
	Shard             uint32
	Generation, Epoch uint64
}

// Replaces reports whether h is known to have opened the name after other.
func (h Holder) Replaces(other Holder) bool {
	if h.Shard != other.Shard || other.Epoch == 0 {
		return false
	}
	return h.Generation > other.Generation || h.Generation == other.Generation && h.Epoch > other.Epoch
}

const (
	startSize  = 4 + 1 + 8 + 8
	holderSize = 4 + 8 + 8
)

// Type returns TypeSubscribe.
func (*Subscribe) Type() Type { return TypeSubscribe }

// Flags returns the flags of the optional parts that follow the fixed ones.
func (f *Subscribe) Flags() (flags uint8) {
	if len(f.Filters) > 0 {
		flags |= FlagFilters
	}
	if f.Durable != "" {
		flags |= FlagDurable
	}
	if f.Holder.Epoch != 0 {
		flags |= FlagHolder
	}
	if f.HasCredit {
		flags |= FlagCredit
	}
	return flags
}

// Size returns the size of the body.
func (f *Subscribe) Size() int {
	n := 16 + 4 + startSize*len(f.Shards) + 1 + 4 + 4 + 1
	if len(f.Filters) > 0 {
		n += filtersSize(f.Filters)
	}
	if f.Durable != "" {
		n += stringSize(f.Durable)
	}
	if f.Holder.Epoch != 0 {
		n += holderSize
	}
	if f.HasCredit {
		n += 4
	}
	return n
}

// Append appends the body.
func (f *Subscribe) Append(dst []byte) []byte {
	dst = append(dst, f.Log[:]...)
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(f.Shards)))
	for i := range f.Shards {
		s := &f.Shards[i]
		dst = binary.LittleEndian.AppendUint32(dst, s.Shard)
		dst = append(dst, byte(s.Kind))
		dst = binary.LittleEndian.AppendUint64(dst, s.At)
		dst = binary.LittleEndian.AppendUint64(dst, s.Generation)
	}
	dst = append(dst, byte(f.Policy))
	dst = binary.LittleEndian.AppendUint32(dst, f.QueueRecords)
	dst = binary.LittleEndian.AppendUint32(dst, f.QueueBytes)
	dst = appendBool(dst, f.UntilMark)
	if len(f.Filters) > 0 {
		dst = appendFilters(dst, f.Filters)
	}
	if f.Durable != "" {
		dst = appendString(dst, f.Durable)
	}
	if h := f.Holder; h.Epoch != 0 {
		dst = binary.LittleEndian.AppendUint32(dst, h.Shard)
		dst = binary.LittleEndian.AppendUint64(dst, h.Generation)
		dst = binary.LittleEndian.AppendUint64(dst, h.Epoch)
	}
	if f.HasCredit {
		dst = binary.LittleEndian.AppendUint32(dst, f.Credit)
	}
	return dst
}

// Parse reads a body without flags.
func (f *Subscribe) Parse(body []byte) error { return f.ParseFlags(0, body) }

// ParseFlags reads the body. It rejects a subscription without shards.
func (f *Subscribe) ParseFlags(flags uint8, body []byte) error {
	c := cursor{body: body, typ: TypeSubscribe}
	c.flags(flags)
	f.Log = c.logID()
	f.Shards = f.Shards[:0]
	n := c.count(startSize)
	if n == 0 {
		c.fail(ErrValue)
	}
	for ; n > 0 && c.err == nil; n-- {
		s := Start{Shard: c.u32(), Kind: StartKind(c.enum(uint8(StartTime))), At: c.u64(), Generation: c.u64()}
		if s.Kind < StartOffset && s.At != 0 {
			c.fail(ErrValue)
		}
		f.Shards = append(f.Shards, s)
	}
	f.Policy = Policy(c.enum(uint8(PolicyDisconnect)))
	f.QueueRecords = c.u32()
	f.QueueBytes = c.u32()
	f.UntilMark = c.bool()
	f.Filters, f.Durable, f.Holder = f.Filters[:0], "", Holder{}
	if flags&FlagFilters != 0 {
		f.Filters = c.filters(f.Filters)
	}
	if flags&FlagDurable != 0 {
		f.Durable = c.name()
	}
	if flags&FlagHolder != 0 {
		if f.Holder = (Holder{Shard: c.u32(), Generation: c.u64(), Epoch: c.u64()}); f.Holder.Epoch == 0 {
			c.fail(ErrValue)
		}
	}
	f.HasCredit, f.Credit = flags&FlagCredit != 0, 0
	if f.HasCredit {
		f.Credit = c.u32()
	}
	return c.done()
}
