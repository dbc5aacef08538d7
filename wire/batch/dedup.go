// SPDX-License-Identifier: Apache-2.0

package batch

import "slices"

// Dedup holds the dedup ids that a shard remembers before format version 10; see [DedupHashes]. It appears
// only in checkpoints, because elsewhere the batches carry their own ids.
type Dedup struct {
	Stored []DedupStored // oldest first, by convention
}

// DedupStored locates the first record stored with a dedup id.
type DedupStored struct {
	ID         string
	Offset     uint64
	AppendTime int64
}

// MaxDedupRows keeps one entry of dedup ids well below the size of a checkpoint's part, even with ids of
// maximum length.
const MaxDedupRows = 4096

// Dedups splits stored into entries of bounded size, because [BuildCheckpoint] cannot split an
// entry.
func Dedups(stored []DedupStored) []Entry {
	var out []Entry
	for rows := range slices.Chunk(stored, MaxDedupRows) {
		out = append(out, Dedup{Stored: rows})
	}
	return out
}

// Type returns TypeDedup.
func (Dedup) Type() EntryType { return TypeDedup }

// AppendTo appends the entry's bytes. Each row's offset and append time are encoded as deltas from
// the previous row. Deltas wrap, so all values round-trip.
func (e Dedup) AppendTo(dst []byte) []byte {
	dst = appendUvarint(dst, uint64(len(e.Stored)))
	var last DedupStored
	for _, s := range e.Stored {
		dst = appendString(dst, s.ID)
		dst = appendVarint(dst, int64(s.Offset-last.Offset))
		dst = appendVarint(dst, int64(uint64(s.AppendTime)-uint64(last.AppendTime)))
		last = s
	}
	return dst
}

func parseDedup(c *cursor) Dedup {
	n := c.length()
	if n > c.left()/3 { // a row takes at least three bytes
		c.fail(ErrSize)
	}
	if n == 0 || c.err != nil {
		return Dedup{}
	}
	e := Dedup{Stored: make([]DedupStored, 0, n)}
	var s DedupStored
	for range n {
		s.ID = c.str()
		s.Offset += uint64(c.varint())
		s.AppendTime += c.varint()
		if c.err != nil {
			return e
		}
		e.Stored = append(e.Stored, s)
	}
	return e
}
