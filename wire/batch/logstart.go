// SPDX-License-Identifier: Apache-2.0

package batch

// LogStart moves the start of the log: everything below it may be dropped once this batch is committed.
type LogStart struct {
	Sequence uint64
	Offset   uint64
}

// Type returns TypeLogStart.
func (LogStart) Type() EntryType { return TypeLogStart }

// AppendTo appends the entry's bytes.
func (e LogStart) AppendTo(dst []byte) []byte {
	return appendUvarint(appendUvarint(dst, e.Sequence), e.Offset)
}

func parseLogStart(c *cursor) LogStart {
	return LogStart{Sequence: c.uvarint(), Offset: c.uvarint()}
}

// MaxPasses is the most passes that a [Horizon] holds.
const MaxPasses = 32

// Horizon describes the deletions below the [LogStart] in the same batch.
type Horizon struct {
	// In a cache, compaction has removed no deleted key's tombstone at or above Offset. In a queue, the
	// messages below it are deleted, by a trim or because they were settled.
	Offset uint64
	Passes []Pass // oldest first
	// Trimmed is the offset below which a trim has deleted a cache's records, although relocated copies
	// may still be stored. It is 0 if there was none.
	Trimmed uint64
}

// Pass states that the log's start had passed an offset by some time.
type Pass struct {
	Offset uint64
	Time   int64 // Unix microseconds
}

// Type returns TypeHorizon.
func (Horizon) Type() EntryType { return TypeHorizon }

// AppendTo appends the entry's bytes.
func (e Horizon) AppendTo(dst []byte) []byte {
	dst = appendUvarint(dst, e.Offset)
	dst = appendUvarint(dst, uint64(len(e.Passes)))
	for _, p := range e.Passes {
		dst = appendVarint(appendUvarint(dst, p.Offset), p.Time)
	}
	if e.Trimmed != 0 {
		dst = appendUvarint(dst, e.Trimmed)
	}
	return dst
}

func parseHorizon(c *cursor) Horizon {
	e := Horizon{Offset: c.uvarint()}
	n := c.length()
	if n > MaxPasses {
		c.fail(ErrEntry)
	}
	for ; n > 0 && c.err == nil; n-- {
		e.Passes = append(e.Passes, Pass{Offset: c.uvarint(), Time: c.varint()})
	}
	if c.err == nil && c.left() > 0 {
		e.Trimmed = c.uvarint()
		if e.Trimmed == 0 { // it has one encoding
			c.fail(ErrEntry)
		}
	}
	return e
}
