// SPDX-License-Identifier: Apache-2.0

package wire

import "encoding/binary"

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
