// SPDX-License-Identifier: Apache-2.0

package segment

import (
	"fmt"
	"slices"
	"sort"

	"margay.dev/wire/batch"
)

const (
	// IndexHeaderSize is the size of the header of an index file.
	IndexHeaderSize = 112
	// EntrySize is the size of one entry.
	EntrySize = 32
	// Stride is the maximum distance in bytes between two index entries, unless a single batch is
	// larger.
	Stride = 64 << 10

	indexMagic = "MARGAYIX"
	// maxEntries bounds what a decoder allocates; a segment of 32 GiB needs no more.
	maxEntries = 1 << 19
)

// Entry is the position of a batch in its segment.
type Entry struct {
	Offset     uint64 // base offset of the batch
	AppendTime int64
	Sequence   uint64
	Position   int64
}

// Summary describes the range and size of a segment.
type Summary struct {
	Base       uint64 // sequence of the first batch
	BaseOffset uint64
	Next       uint64 // sequence after the last batch
	NextOffset uint64
	Generation uint64 // generation of the last batch
	FirstTime  int64  // append time of the first batch
	LastTime   int64  // append time of the last batch, which is the highest
	Size       int64  // size of the file
}

// Index is the sparse index of a segment. It is only a search aid and can be rebuilt. It always has
// entries for the first and last batch; the last one is used to detect a stale index.
type Index struct {
	ID      batch.LogID
	Shard   uint32
	Summary Summary
	Entries []Entry
}

// Append appends the bytes of the index file.
func (x *Index) Append(dst []byte) []byte {
	from := len(dst)
	dst = slices.Grow(dst, IndexHeaderSize+EntrySize*len(x.Entries))
	s := x.Summary
	dst = append(dst, indexMagic...)
	dst = le.AppendUint16(dst, Version)
	dst = le.AppendUint16(dst, 0) // flags
	dst = le.AppendUint32(dst, x.Shard)
	dst = append(dst, x.ID[:]...)
	for _, v := range []uint64{
		s.Base, s.BaseOffset, uint64(s.Size), s.Generation, s.Next - 1, s.NextOffset, uint64(s.LastTime), uint64(s.FirstTime),
	} {
		dst = le.AppendUint64(dst, v)
	}
	dst = le.AppendUint32(dst, uint32(len(x.Entries)))
	sums := len(dst)
	dst = append(dst, make([]byte, 12)...) // checksum of the entries, reserved, checksum of the header
	for _, e := range x.Entries {
		dst = le.AppendUint64(dst, e.Offset)
		dst = le.AppendUint64(dst, uint64(e.AppendTime))
		dst = le.AppendUint64(dst, e.Sequence)
		dst = le.AppendUint64(dst, uint64(e.Position))
	}
	le.PutUint32(dst[sums:], checksum(dst[from+IndexHeaderSize:]))
	le.PutUint32(dst[sums+8:], checksum(dst[from:sums+8]))
	return dst
}

// ParseIndexHeader parses only the header, which includes the segment's summary, and returns the
// number of entries.
func ParseIndexHeader(b []byte) (x *Index, entries int, err error) {
	if len(b) < IndexHeaderSize {
		return nil, 0, fmt.Errorf("parse index: only %d bytes are present: %w", len(b), ErrShort)
	}
	if string(b[:8]) != indexMagic {
		return nil, 0, fmt.Errorf("parse index: %w", ErrMagic)
	}
	if checksum(b[:108]) != le.Uint32(b[108:]) {
		return nil, 0, fmt.Errorf("parse index: %w", ErrChecksum)
	}
	if v, flags := le.Uint16(b[8:]), le.Uint16(b[10:]); v != Version || flags != 0 {
		return nil, 0, fmt.Errorf("parse index: unsupported version %d or flags %#x: %w", v, flags, ErrNewer)
	}
	n := le.Uint32(b[96:])
	if n == 0 || n > maxEntries {
		return nil, 0, fmt.Errorf("parse index: entry count %d is out of range: %w", n, ErrIndex)
	}
	u64 := func(at int) uint64 { return le.Uint64(b[at:]) }
	x = &Index{Shard: le.Uint32(b[12:]), Summary: Summary{
		Base: u64(32), BaseOffset: u64(40), Size: int64(u64(48)), Generation: u64(56), Next: u64(64) + 1, NextOffset: u64(72),
		LastTime: int64(u64(80)), FirstTime: int64(u64(88)),
	}}
	copy(x.ID[:], b[16:32])
	return x, int(n), nil
}

// ParseIndex parses an index file. After any error, rebuild the index from the segment.
func ParseIndex(b []byte) (*Index, error) {
	x, n, err := ParseIndexHeader(b)
	if err != nil {
		return nil, err
	}
	if len(b) != IndexHeaderSize+EntrySize*n {
		return nil, fmt.Errorf("parse index: %d entries do not match the file size of %d bytes: %w", n, len(b), ErrIndex)
	}
	if checksum(b[IndexHeaderSize:]) != le.Uint32(b[100:]) {
		return nil, fmt.Errorf("parse index entries: %w", ErrChecksum)
	}
	x.Entries = make([]Entry, n)
	for i := range x.Entries {
		x.Entries[i] = ParseEntry(b[IndexHeaderSize+EntrySize*i:])
	}
	return x, x.check()
}

// ParseEntry reads one entry, of which b must hold EntrySize bytes.
func ParseEntry(b []byte) Entry {
	return Entry{
		Offset: le.Uint64(b), AppendTime: int64(le.Uint64(b[8:])), Sequence: le.Uint64(b[16:]), Position: int64(le.Uint64(b[24:])),
	}
}

// check verifies that the entries are ordered and match the summary.
func (x *Index) check() error {
	s, first, last := x.Summary, x.Entries[0], x.Entries[len(x.Entries)-1]
	if first.Sequence != s.Base || first.Position != HeaderSize || last.Sequence != s.Next-1 ||
		last.Position > s.Size-batch.HeaderSize || last.Offset > s.NextOffset {
		return fmt.Errorf("parse index: the first or last entry does not match the segment's bounds: %w", ErrIndex)
	}
	for i, e := range x.Entries[1:] {
		if p := x.Entries[i]; e.Sequence <= p.Sequence || e.Position <= p.Position || e.Offset < p.Offset || e.AppendTime < p.AppendTime {
			return fmt.Errorf("parse index: entry %d is out of order: %w", i+1, ErrIndex)
		}
	}
	return nil
}

// Scan returns the scan that has produced the index, for [Options.From]. The index does not have the scan's
// checkpoint and flushed length, which the caller must set.
func (x *Index) Scan() Scan {
	s, n := x.Summary, len(x.Entries)
	sparse := Sparse{Entries: slices.Clone(x.Entries), last: x.Entries[n-1], any: true}
	if n > 1 && s.Size-x.Entries[n-2].Position <= Stride { // only Sealed has added the last entry
		sparse.Entries = sparse.Entries[:n-1]
	}
	return Scan{
		Size: s.Size, Header: Header{ID: x.ID, Shard: x.Shard, Base: s.Base}, Summary: s, Batches: int(s.Next - s.Base), Sparse: sparse,
		Cursor: Cursor{Sequence: s.Next, Offset: s.NextOffset, Generation: s.Generation, AppendTime: s.LastTime},
	}
}

// Sparse collects entries while batches are appended or scanned.
type Sparse struct {
	Entries []Entry
	last    Entry
	any     bool
}

// Add notes the batch that begins at pos.
func (s *Sparse) Add(b batch.Batch, pos int64) {
	s.last = Entry{Offset: b.BaseOffset(), AppendTime: b.AppendTime(), Sequence: b.Sequence(), Position: pos}
	s.any = true
	if n := len(s.Entries); n == 0 || pos+int64(b.Size())-s.Entries[n-1].Position > Stride {
		s.Entries = append(s.Entries, s.last)
	}
}

// Sealed returns the entries of a segment that takes no more batches: the last batch is the last entry.
func (s *Sparse) Sealed() []Entry {
	out := slices.Clone(s.Entries)
	if s.any && out[len(out)-1].Sequence != s.last.Sequence {
		out = append(out, s.last)
	}
	return out
}

// BySequence returns the last entry at or before the batch of this sequence.
func BySequence(entries []Entry, seq uint64) (Entry, bool) {
	return before(entries, func(e Entry) bool { return e.Sequence > seq })
}

// ByOffset returns an entry at or before the record batch that holds the offset. Control batches
// use no offsets, so several entries may share one; the search must start no later than the first.
func ByOffset(entries []Entry, offset uint64) (Entry, bool) {
	e, ok := before(entries, func(e Entry) bool { return e.Offset >= offset })
	if !ok && len(entries) > 0 {
		return entries[0], true
	}
	return e, ok
}

// ByTime returns an entry at or before the first batch appended at this time or later.
func ByTime(entries []Entry, us int64) (Entry, bool) {
	e, ok := before(entries, func(e Entry) bool { return e.AppendTime >= us })
	if !ok && len(entries) > 0 {
		return entries[0], true
	}
	return e, ok
}

// before returns the last entry that does not satisfy beyond, which must be monotonic.
func before(entries []Entry, beyond func(Entry) bool) (Entry, bool) {
	i := sort.Search(len(entries), func(i int) bool { return beyond(entries[i]) })
	if i == 0 {
		return Entry{}, false
	}
	return entries[i-1], true
}
