// SPDX-License-Identifier: Apache-2.0

package journal

import (
	"fmt"
	"maps"
	"slices"
)

// Contents is the result of reading a journal.
type Contents struct {
	Header
	End   uint64 // position after the last intact frame
	Tails map[Key]*Tail
}

// Tail is what a replay writes into a shard's newest segment.
type Tail struct {
	Base uint64 // of the segment
	Runs []Run  // ascending; the segment's own flushes cover the bytes between them
}

// Run is a series of whole batches at a position of a segment.
type Run struct {
	Position int64
	Data     []byte
}

func (r Run) end() int64 { return r.Position + int64(len(r.Data)) }

// Read returns the entries of a journal file that no void has cancelled. It ignores the frames from
// position limit onwards. The result does not alias file.
//
// A frame is written only after the one before it was flushed. So an unreadable frame is a torn
// tail if it is the last and the header does not prove it, and otherwise [ErrDamaged]. A damaged
// journal yields no entries, because the unreadable frame may have voided them.
func Read(file []byte, id, limit uint64) (*Contents, error) {
	h, err := parseHeader(file)
	if err != nil {
		return nil, err
	}
	ring := file[RingOffset:]
	switch {
	case h.ID != id:
		return nil, fmt.Errorf("%w: it belongs to another directory or an earlier run", ErrDamaged)
	case uint64(len(ring)) < h.Size:
		return nil, fmt.Errorf("%w: the file has %d bytes, but had %d", ErrDamaged, len(file), RingOffset+h.Size)
	}
	h.Size = min(uint64(len(ring))/Sector*Sector, h.Capacity)
	ring = ring[:h.Size]
	c := &Contents{Header: h, End: h.Start, Tails: map[Key]*Tail{}}
	for c.End < limit {
		entries, ok := h.frameAt(ring, c.End)
		if !ok && (c.End < h.Proven || h.hasFrameAfter(ring, c.End)) {
			return nil, fmt.Errorf("%w: the frame at byte %d was flushed, but is unreadable",
				ErrDamaged, RingOffset+c.End%h.Capacity)
		}
		if !ok {
			break
		}
		for _, e := range entries {
			c.add(e)
		}
		c.End += frameSize(entries)
	}
	return c, nil
}

// frameAt returns the entries of the frame at a position, if that is intact.
func (h Header) frameAt(ring []byte, position uint64) ([]Entry, bool) {
	rest := ring[min(position%h.Capacity, h.Size):]
	f, ok := h.parseFrameHeader(rest)
	if !ok || f.position != position { // an earlier lap's frame is stale
		return nil, false
	}
	body := rest[frameHeaderSize:]
	if have := uint64(len(body)); f.length <= have {
		body = body[:f.length]
	} else if h.Size == h.Capacity && f.length < h.Size {
		body = slices.Concat(body, ring[:f.length-have])
	} else {
		return nil, false
	}
	if checksum(body) != f.sum {
		return nil, false
	}
	entries, ok := parseEntries(body)
	return entries, ok && len(entries) > 0
}

func (h Header) hasFrameAfter(ring []byte, position uint64) bool {
	for sector := range slices.Chunk(ring, Sector) {
		if f, ok := h.parseFrameHeader(sector); ok && f.position > position {
			return true
		}
	}
	return false
}

func (c *Contents) add(e Entry) {
	if e.IsVoid() {
		delete(c.Tails, e.Key)
		return
	}
	t := c.Tails[e.Key]
	if t == nil || t.Base != e.Base { // a segment is flushed before its successor is created
		t = &Tail{Base: e.Base}
		c.Tails[e.Key] = t
	}
	if n := len(t.Runs); n > 0 && t.Runs[n-1].end() == e.Position {
		t.Runs[n-1].Data = append(t.Runs[n-1].Data, e.Data...)
	} else {
		t.Runs = append(t.Runs, Run{e.Position, slices.Clone(e.Data)})
	}
}

// Keys returns the shards that have a tail, in order.
func (c *Contents) Keys() []Key { return slices.SortedFunc(maps.Keys(c.Tails), Key.Compare) }

// Fits reports whether the tail leaves no hole in a segment file of this size. If it would, the file
// has lost flushed data.
func (t *Tail) Fits(size int64) bool {
	for _, r := range t.Runs {
		if r.Position > size {
			return false
		}
		size = max(size, r.end())
	}
	return true
}

// End returns the log's length and next offset after the tail.
func (t *Tail) End() (length, nextOffset uint64) {
	last, _ := lastBatch(t.Runs[len(t.Runs)-1].Data)
	return last.Sequence() + 1, last.NextOffset()
}
