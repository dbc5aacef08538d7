// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"encoding/binary"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// WatchStart selects where a watch begins.
type WatchStart uint8

// The starts of a watch.
const (
	WatchNow      WatchStart = 0 // with future changes
	WatchOffset   WatchStart = 1 // with the changes from an offset on
	WatchSnapshot WatchStart = 2 // with the current values, then changes
)

// Watch asks for the changes to some keys of a shard. The response is [Watched], then
// [WatchEntries] and [WatchDone], and finally [WatchEnd]. On failure, [Error] replaces Watched. All
// watches on a lane belong to one log. Live changes are sent once for all of them, as Deliver,
// DeliverSlice, Gap and Progress, and the client routes them to its watches.
type Watch struct {
	Log   batch.LogID
	Shard uint32
	// ID is chosen by the client. It is not 0 and is unique on the lane.
	ID    uint64
	Start WatchStart
	// Offset of the first change wanted and Generation of the record before it (0 when not known): of WatchOffset,
	// otherwise 0.
	Offset, Generation uint64
	// Filter may be FilterAll.
	Filter Filter
}

// Type returns TypeWatch.
func (*Watch) Type() Type { return TypeWatch }

// Size returns the size of the body.
func (f *Watch) Size() int { return 16 + 4 + 8 + 1 + 2*8 + filterSize(&f.Filter) }

// Append appends the body.
func (f *Watch) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(append(dst, f.Log[:]...), f.Shard)
	dst = append(binary.LittleEndian.AppendUint64(dst, f.ID), byte(f.Start))
	dst = binary.LittleEndian.AppendUint64(dst, f.Offset)
	dst = binary.LittleEndian.AppendUint64(dst, f.Generation)
	return appendFilter(dst, &f.Filter)
}

// Parse reads the body.
func (f *Watch) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeWatch}
	f.Log = c.logID()
	f.Shard = c.u32()
	f.ID = c.id()
	f.Start = WatchStart(c.enum(uint8(WatchSnapshot)))
	f.Offset = c.u64()
	f.Generation = c.u64()
	if f.Start != WatchOffset && f.Offset|f.Generation != 0 {
		c.fail(ErrValue)
	}
	f.Filter = c.keys()
	return c.done()
}

// WatchHow identifies what a watch receives before its live changes.
type WatchHow uint8

// The kinds of initial data.
const (
	HowLive     WatchHow = 0 // nothing
	HowHistory  WatchHow = 1 // the requested changes below From
	HowSnapshot WatchHow = 2 // the current values
	HowReset    WatchHow = 3 // the current values: the requested offset has left the log
)

// Watched is the response to [Watch].
type Watched struct {
	Shard      uint32
	ID         uint64
	Generation uint64
	// From is the offset of the first live change. Live changes below it are not for this watch.
	From uint64
	How  WatchHow
	// Now is the shard's time in Unix microseconds, and never 0. Flag FlagState.
	Now int64
	// LastLoss is the latest generation that may have begun without some committed records, or 0.
	LastLoss uint64
}

// Type returns TypeWatched.
func (*Watched) Type() Type { return TypeWatched }

// Size returns the size of the body.
func (*Watched) Size() int { return 4 + 5*8 + 1 }

// Flags returns FlagState.
func (*Watched) Flags() uint8 { return FlagState }

// Append appends the body.
func (f *Watched) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, f.Shard)
	dst = binary.LittleEndian.AppendUint64(dst, f.ID)
	dst = binary.LittleEndian.AppendUint64(dst, f.Generation)
	dst = binary.LittleEndian.AppendUint64(dst, f.From)
	dst = append(dst, byte(f.How))
	dst = binary.LittleEndian.AppendUint64(dst, uint64(f.Now))
	return binary.LittleEndian.AppendUint64(dst, f.LastLoss)
}

// Parse fails, because the frame always has a flag.
func (f *Watched) Parse(body []byte) error { return f.ParseFlags(0, body) }

// ParseFlags reads the body.
func (f *Watched) ParseFlags(flags uint8, body []byte) error {
	c := cursor{body: body, typ: TypeWatched}
	c.flags(flags)
	f.Shard = c.u32()
	f.ID = c.id()
	f.Generation = c.u64()
	f.From = c.u64()
	f.How = WatchHow(c.enum(uint8(HowReset)))
	c.require(flags, FlagState)
	f.Now = int64(c.id())
	f.LastLoss = c.u64()
	return c.done()
}

// WatchEntries carries part of the snapshot or history that precedes a watch's live changes.
type WatchEntries struct {
	Shard uint32
	ID    uint64
	// Entries has at least one. Those of a snapshot are EntryValue and may be newer than the watch's From; those of history
	// are in the order of their offsets.
	Entries []Entry
}

// Type returns TypeWatchEntries.
func (*WatchEntries) Type() Type { return TypeWatchEntries }

// Size returns the size of the body.
func (f *WatchEntries) Size() int { return 4 + 8 + entriesSize(f.Entries) }

// Append appends the body.
func (f *WatchEntries) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, f.Shard)
	dst = binary.LittleEndian.AppendUint64(dst, f.ID)
	return appendEntries(dst, f.Entries)
}

// Parse reads the body; the entries alias it.
func (f *WatchEntries) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeWatchEntries}
	f.Shard = c.u32()
	f.ID = c.id()
	f.Entries = c.entries(f.Entries[:0], MaxEntries, kindsOf(EntryValue, EntryDeleted, EntryExpired))
	if len(f.Entries) == 0 {
		c.fail(ErrValue)
	}
	return c.done()
}

// WatchDone marks the end of a watch's WatchEntries. Live changes follow.
type WatchDone struct {
	Shard uint32
	ID    uint64
	// From is that of the watch's Watched.
	From uint64
}

// Type returns TypeWatchDone.
func (*WatchDone) Type() Type { return TypeWatchDone }

// Size returns the size of the body.
func (*WatchDone) Size() int { return 4 + 2*8 }

// Append appends the body.
func (f *WatchDone) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, f.Shard)
	dst = binary.LittleEndian.AppendUint64(dst, f.ID)
	return binary.LittleEndian.AppendUint64(dst, f.From)
}

// Parse reads the body.
func (f *WatchDone) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeWatchDone}
	f.Shard = c.u32()
	f.ID = c.id()
	f.From = c.u64()
	return c.done()
}

// WatchEnd is the last frame of a watch.
type WatchEnd struct {
	Shard uint32
	// ID of the watch; 0 for every watch of the shard.
	ID uint64
	// Code is the reason, or 0 after an Unwatch.
	Code    code.Code
	Message string
	// Resume is the offset to watch again from, Generation that of the record before it.
	Resume, Generation uint64
}

// Type returns TypeWatchEnd.
func (*WatchEnd) Type() Type { return TypeWatchEnd }

// Size returns the size of the body.
func (f *WatchEnd) Size() int { return 4 + 8 + 2 + stringSize(f.Message) + 2*8 }

// Append appends the body.
func (f *WatchEnd) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, f.Shard)
	dst = binary.LittleEndian.AppendUint64(dst, f.ID)
	dst = binary.LittleEndian.AppendUint16(dst, uint16(f.Code))
	dst = appendString(dst, f.Message)
	dst = binary.LittleEndian.AppendUint64(dst, f.Resume)
	return binary.LittleEndian.AppendUint64(dst, f.Generation)
}

// Parse reads the body.
func (f *WatchEnd) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeWatchEnd}
	f.Shard = c.u32()
	f.ID = c.u64()
	f.Code = code.Code(c.u16())
	f.Message = c.string()
	f.Resume = c.u64()
	f.Generation = c.u64()
	return c.done()
}

// Unwatch ends a watch of the lane. The response is [WatchEnd].
type Unwatch struct {
	ID uint64
}

// Type returns TypeUnwatch.
func (*Unwatch) Type() Type { return TypeUnwatch }

// Size returns the size of the body.
func (*Unwatch) Size() int { return 8 }

// Append appends the body.
func (f *Unwatch) Append(dst []byte) []byte { return binary.LittleEndian.AppendUint64(dst, f.ID) }

// Parse reads the body.
func (f *Unwatch) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeUnwatch}
	f.ID = c.id()
	return c.done()
}
