// SPDX-License-Identifier: Apache-2.0

package wire

import (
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

func (f *Watch) fields(c *codec) *codec {
	c.logID(&f.Log)
	c.u32(&f.Shard)
	c.nonzero(&f.ID)
	enum(c, &f.Start, WatchSnapshot)
	c.u64(&f.Offset)
	c.u64(&f.Generation)
	c.check(f.Start == WatchOffset || f.Offset|f.Generation == 0)
	c.filter(&f.Filter, Filter.ValidateKeys)
	return c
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

func (f *Watched) fields(c *codec) *codec {
	c.u32(&f.Shard)
	c.nonzero(&f.ID)
	c.u64(&f.Generation)
	c.u64(&f.From)
	enum(c, &f.How, HowReset)
	c.requireFlag(FlagState)
	c.i64(&f.Now)
	c.check(f.Now != 0)
	c.u64(&f.LastLoss)
	return c
}

// WatchEntries carries part of the snapshot or history that precedes a watch's live changes.
type WatchEntries struct {
	Shard uint32
	ID    uint64
	// Entries has at least one. Those of a snapshot are EntryValue and may be newer than the watch's From; those of history
	// are in the order of their offsets.
	Entries []Entry
}

func (f *WatchEntries) fields(c *codec) *codec {
	c.u32(&f.Shard)
	c.nonzero(&f.ID)
	c.entries(&f.Entries, MaxEntries, kindsOf(EntryValue, EntryDeleted, EntryExpired))
	c.check(len(f.Entries) > 0)
	return c
}

// WatchDone marks the end of a watch's WatchEntries. Live changes follow.
type WatchDone struct {
	Shard uint32
	ID    uint64
	// From is that of the watch's Watched.
	From uint64
}

func (f *WatchDone) fields(c *codec) *codec {
	c.u32(&f.Shard)
	c.nonzero(&f.ID)
	c.u64(&f.From)
	return c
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

func (f *WatchEnd) fields(c *codec) *codec {
	c.u32(&f.Shard)
	c.u64(&f.ID)
	c.code(&f.Code)
	c.string(&f.Message)
	c.u64(&f.Resume)
	c.u64(&f.Generation)
	return c
}

// Unwatch ends a watch of the lane. The response is [WatchEnd].
type Unwatch struct {
	ID uint64
}

func (f *Unwatch) fields(c *codec) *codec {
	c.nonzero(&f.ID)
	return c
}
