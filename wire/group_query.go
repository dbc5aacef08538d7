// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"encoding/binary"
	"errors"

	"margay.dev/wire/batch"
)

// MaxGroupInfos bounds the groups of one response.
const MaxGroupInfos = 1000

// GroupQuery asks for the state of one or all groups of a shard. The response is [GroupInfos].
type GroupQuery struct {
	Log   batch.LogID
	Shard uint32
	// Group is a name; empty for all groups, in the order of their names.
	Group string
	// After, if not empty, starts the listing after that name.
	After string
	Limit uint32 // 1 to MaxGroupInfos
	// Look scans the backlog, so that the ready and delayed counts are exact.
	Look bool
	// CountBelow asks for [GroupInfos.Messages]. Flag FlagCount, unless it is zero.
	CountBelow uint64
}

// Type returns TypeGroupQuery.
func (*GroupQuery) Type() Type { return TypeGroupQuery }

// Flags returns FlagCount if CountBelow is not zero.
func (f *GroupQuery) Flags() uint8 {
	if f.CountBelow != 0 {
		return FlagCount
	}
	return 0
}

// Size returns the size of the body.
func (f *GroupQuery) Size() int {
	n := 16 + 4 + stringSize(f.Group) + stringSize(f.After) + 4 + 1
	if f.CountBelow != 0 {
		n += 8
	}
	return n
}

// Append appends the body.
func (f *GroupQuery) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(append(dst, f.Log[:]...), f.Shard)
	dst = appendString(appendString(dst, f.Group), f.After)
	dst = appendBool(binary.LittleEndian.AppendUint32(dst, f.Limit), f.Look)
	if f.CountBelow != 0 {
		dst = binary.LittleEndian.AppendUint64(dst, f.CountBelow)
	}
	return dst
}

// Parse reads a body without flags.
func (f *GroupQuery) Parse(body []byte) error { return f.ParseFlags(0, body) }

// ParseFlags reads the body.
func (f *GroupQuery) ParseFlags(flags uint8, body []byte) error {
	c := cursor{body: body, typ: TypeGroupQuery}
	c.flags(flags)
	f.Log = c.logID()
	f.Shard = c.u32()
	f.Group = c.nameOrNone()
	f.After = c.nameOrNone()
	f.Limit = uint32(c.within(uint64(c.u32()), 1, MaxGroupInfos))
	f.Look = c.bool()
	f.CountBelow = 0
	if flags&FlagCount != 0 {
		f.CountBelow = c.id()
	}
	return c.done()
}

// GroupInfos is the response to [GroupQuery].
type GroupInfos struct {
	Shard      uint32
	Generation uint64
	// More reports that further groups follow the last one.
	More  bool
	Infos []GroupInfo // at most MaxGroupInfos
	// Unmatched counts the messages that the shard keeps because no group selects them. Flag FlagUnmatched,
	// unless it is zero.
	Unmatched uint64
	// Dropped counts the messages that the shard has ever dropped because no group selected them. Flag
	// FlagDropped, unless it is zero.
	Dropped uint64
	// Counted is set if Messages and Exact are present (flag FlagCounted). A grant for some keys gets neither.
	Counted bool
	// Messages counts the messages below [GroupQuery.CountBelow] that any group has yet to settle, that are dead
	// letters, or that are kept for a later group. Each counts once. Unless Exact is set, it is an estimate.
	Messages uint64
	Exact    bool
}

// Held is the reason why a group is not delivering.
type Held uint8

// The reasons.
const (
	HeldNot     Held = 0
	HeldPaused  Held = 1
	HeldRanges  Held = 2 // its settled offsets form too many ranges
	HeldDead    Held = 3 // it has reached its dead letter limit
	HeldParked  Held = 4 // too many messages await redelivery
	HeldOpening Held = 5 // the shard is still being scanned
	HeldKeys    Held = 6 // keys that must wait fill its memory, so other keys wait too
)

// GroupInfo is a group's state in one shard.
type GroupInfo struct {
	ID       uint64
	Name     string
	Resets   uint32
	Settings batch.GroupSettings
	Totals   batch.GroupTotals
	Created  int64 // Unix microseconds
	// Start is the log's first offset, Next the lowest unsettled one, and End the one after the
	// last deliverable message.
	Start, Next, End uint64
	Ready, InFlight, Delayed, Dead,
	Ranges uint64 // number of settled ranges
	// OldestAppend is the append time of the oldest message that is neither settled nor dead, in
	// Unix microseconds; 0 if there is none.
	OldestAppend int64
	Held         Held
	// Exact: ready and delayed were counted; otherwise they are estimates.
	Exact     bool
	Consumers []ConsumerInfo
	// Throttled is set while the throttle withholds a ready message. It is sent only if Settings has a throttle.
	Throttled bool
}

// ConsumerInfo is a consumer of a group.
type ConsumerInfo struct {
	Name             string // at most MaxName bytes
	InFlight, Credit uint32
}

const (
	minGroupInfo    = 8 + 2 + 4 + 6 + 9 + 8 + 3*8 + 5*8 + 8 + 1 + 1 + 4
	minConsumerInfo = 1 + 4 + 4
)

// Size returns the info's encoded size in bytes, so that callers can bound a frame.
func (x *GroupInfo) Size() int {
	n := 8 + stringSize(x.Name) + 4 + x.Settings.Size() + x.Totals.Size() + 8 + 3*8 + 5*8 + 8 + 1 + 1 + 4
	for i := range x.Consumers {
		n += stringSize(x.Consumers[i].Name) + 4 + 4
	}
	if x.Settings.Throttle != nil {
		n++
	}
	return n
}

// counts are the fixed numbers of an info, in their order.
func (x *GroupInfo) counts() [8]*uint64 {
	return [8]*uint64{&x.Start, &x.Next, &x.End, &x.Ready, &x.InFlight, &x.Delayed, &x.Dead, &x.Ranges}
}

func (x *GroupInfo) append(dst []byte) []byte {
	dst = appendString(binary.LittleEndian.AppendUint64(dst, x.ID), x.Name)
	dst = binary.LittleEndian.AppendUint32(dst, x.Resets)
	dst = x.Totals.AppendTo(x.Settings.AppendTo(dst))
	dst = binary.LittleEndian.AppendUint64(dst, uint64(x.Created))
	for _, v := range x.counts() {
		dst = binary.LittleEndian.AppendUint64(dst, *v)
	}
	dst = binary.LittleEndian.AppendUint64(dst, uint64(x.OldestAppend))
	dst = appendBool(append(dst, byte(x.Held)), x.Exact)
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(x.Consumers)))
	for i := range x.Consumers {
		dst = appendString(dst, x.Consumers[i].Name)
		dst = binary.LittleEndian.AppendUint32(dst, x.Consumers[i].InFlight)
		dst = binary.LittleEndian.AppendUint32(dst, x.Consumers[i].Credit)
	}
	if x.Settings.Throttle != nil {
		dst = appendBool(dst, x.Throttled)
	}
	return dst
}

func (c *cursor) groupInfo() GroupInfo {
	x := GroupInfo{
		ID: c.id(), Name: c.name(), Resets: c.u32(), Settings: c.groupSettings(), Totals: c.groupTotals(), Created: int64(c.u64()),
	}
	for _, v := range x.counts() {
		*v = c.u64()
	}
	x.OldestAppend = int64(c.u64())
	x.Held = Held(c.enum(uint8(HeldKeys)))
	x.Exact = c.bool()
	for n := c.count(minConsumerInfo); n > 0 && c.err == nil; n-- {
		x.Consumers = append(x.Consumers, ConsumerInfo{Name: c.text(MaxName), InFlight: c.u32(), Credit: c.u32()})
	}
	if x.Settings.Throttle != nil {
		x.Throttled = c.bool()
	}
	return x
}

// groupSettings reads settings encoded as in control entries. It does not check their bounds.
func (c *cursor) groupSettings() batch.GroupSettings {
	if c.err != nil {
		return batch.GroupSettings{}
	}
	s, n, err := batch.ReadGroupSettings(c.body[c.pos:])
	c.read(n, err)
	return s
}

func (c *cursor) groupTotals() batch.GroupTotals {
	if c.err != nil {
		return batch.GroupTotals{}
	}
	t, n, err := batch.ReadGroupTotals(c.body[c.pos:])
	c.read(n, err)
	return t
}

// read skips the bytes that package batch has parsed.
func (c *cursor) read(n int, err error) {
	switch {
	case err == nil:
		c.pos += n
	case errors.Is(err, batch.ErrSize):
		c.fail(ErrShort)
	case errors.Is(err, batch.ErrVarint):
		c.fail(ErrVarint)
	default:
		c.fail(ErrValue)
	}
}

// Type returns TypeGroupInfos.
func (*GroupInfos) Type() Type { return TypeGroupInfos }

// Flags returns the flags of the counts that are present.
func (f *GroupInfos) Flags() (flags uint8) {
	if f.Unmatched != 0 {
		flags |= FlagUnmatched
	}
	if f.Dropped != 0 {
		flags |= FlagDropped
	}
	if f.Counted {
		flags |= FlagCounted
	}
	return flags
}

// Size returns the size of the body.
func (f *GroupInfos) Size() int {
	n := 4 + 8 + 1 + 4
	if f.Unmatched != 0 {
		n += 8
	}
	if f.Dropped != 0 {
		n += 8
	}
	if f.Counted {
		n += 8 + 1
	}
	for i := range f.Infos {
		n += f.Infos[i].Size()
	}
	return n
}

// Append appends the body.
func (f *GroupInfos) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint32(dst, f.Shard), f.Generation)
	dst = binary.LittleEndian.AppendUint32(appendBool(dst, f.More), uint32(len(f.Infos)))
	for i := range f.Infos {
		dst = f.Infos[i].append(dst)
	}
	if f.Unmatched != 0 {
		dst = binary.LittleEndian.AppendUint64(dst, f.Unmatched)
	}
	if f.Dropped != 0 {
		dst = binary.LittleEndian.AppendUint64(dst, f.Dropped)
	}
	if f.Counted {
		dst = appendBool(binary.LittleEndian.AppendUint64(dst, f.Messages), f.Exact)
	}
	return dst
}

// Parse reads a body without flags.
func (f *GroupInfos) Parse(body []byte) error { return f.ParseFlags(0, body) }

// ParseFlags reads the body.
func (f *GroupInfos) ParseFlags(flags uint8, body []byte) error {
	c := cursor{body: body, typ: TypeGroupInfos}
	c.flags(flags)
	f.Shard = c.u32()
	f.Generation = c.u64()
	f.More = c.bool()
	f.Infos = f.Infos[:0]
	n := c.count(minGroupInfo)
	if n > MaxGroupInfos {
		c.fail(ErrValue)
	}
	for ; n > 0 && c.err == nil; n-- {
		f.Infos = append(f.Infos, c.groupInfo())
	}
	f.Unmatched = 0
	if flags&FlagUnmatched != 0 {
		f.Unmatched = c.id() // which is never zero either
	}
	f.Dropped = 0
	if flags&FlagDropped != 0 {
		f.Dropped = c.id()
	}
	f.Counted, f.Messages, f.Exact = flags&FlagCounted != 0, 0, false
	if f.Counted {
		f.Messages = c.u64()
		f.Exact = c.bool()
	}
	return c.done()
}
