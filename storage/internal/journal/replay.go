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
	End       uint64 // position after the last intact frame
	Tails     map[Key]*Tail
	Corrected int // how many frames, and the header, had a flipped bit
}

// Tail is what a replay writes into a shard's newest segment.
type Tail struct {
	Base uint64 // base sequence of the segment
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
// A single flipped bit in the header or in a frame is corrected. A frame is written only after the
// one before it was flushed. So an unreadable frame is a torn tail if it is the last and the header
// does not prove it, and otherwise [ErrDamaged]. A damaged journal yields no entries here, because
// the unreadable frame may have voided them; see [Examine].
func Read(file []byte, id, limit uint64) (*Contents, error) {
	h, corrected, err := parseHeader(file)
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
	if corrected {
		c.Corrected++
	}
	for c.End < limit {
		f := h.frameAt(ring, c.End)
		if f.IsHole() {
			wasFlushed := c.End < h.Proven || h.hasFrameAfter(ring, c.End)
			if wasFlushed {
				return nil, fmt.Errorf("%w: the frame at byte %d was flushed, but is unreadable", ErrDamaged, f.Byte)
			}
			break // the end of the journal, or a torn tail
		}
		if f.Corrected {
			c.Corrected++
		}
		for _, e := range f.Entries {
			c.add(e)
		}
		c.End += frameSize(f.Entries)
	}
	return c, nil
}

// frameAt returns the frame at a position, or a hole if that is unreadable.
func (h Header) frameAt(ring []byte, position uint64) Frame {
	hole := Frame{Position: position, Byte: h.byteOf(position)}
	rest := ring[min(position%h.Capacity, h.Size):]
	if len(rest) < frameHeaderSize {
		return hole
	}
	header, corrected := correctHeader(rest[:frameHeaderSize])
	f, ok := h.parseFrameHeader(header)
	if !ok || f.position != position { // an earlier lap's frame is stale
		return hole
	}
	body := rest[frameHeaderSize:]
	have := uint64(len(body))
	switch {
	case f.length <= have:
		body = body[:f.length]
	case h.Size == h.Capacity && f.length < h.Size: // a frame wraps only once the file has its full size
		body = slices.Concat(body, ring[:f.length-have])
	default:
		return hole
	}
	if checksum(body) != f.sum {
		body = correctBit(body, f.sum) // nil if that fails, which makes the frame a hole
		corrected = true
	}
	entries, ok := parseEntries(body)
	// In a long frame, a torn write or wider damage can imitate one flipped bit.
	if !ok || (corrected && !batchesIntact(entries)) {
		return hole
	}
	return Frame{Position: position, Byte: hole.Byte, Entries: entries, Corrected: corrected}
}

// hasFrameAfter reports whether a later frame was begun, which proves that the one at position was
// flushed.
func (h Header) hasFrameAfter(ring []byte, position uint64) bool {
	for sector := range slices.Chunk(ring, Sector) {
		if f, ok := h.frameHeaderOf(sector); ok && f.position > position {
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
	c.Tails[e.Key] = c.Tails[e.Key].with(e.Base, e.Position, e.Data)
}

// with returns the tail with a copy of data added. t may be nil.
func (t *Tail) with(base uint64, position int64, data []byte) *Tail {
	if t == nil || t.Base != base { // a segment is flushed before its successor is created
		t = &Tail{Base: base}
	}
	if n := len(t.Runs); n > 0 && t.Runs[n-1].end() == position {
		t.Runs[n-1].Data = append(t.Runs[n-1].Data, data...)
	} else {
		t.Runs = append(t.Runs, Run{position, slices.Clone(data)})
	}
	return t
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
