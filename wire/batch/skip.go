// SPDX-License-Identifier: Apache-2.0

package batch

import "encoding/binary"

// MaxSkipEnd is the highest offset at which a skip may end. Kafka's offsets are signed, and the records
// after the skip need offsets too.
const MaxSkipEnd = 1 << 62

// BuildSkip returns an unassigned skip of n offsets, from 1 to [MaxSkipEnd]. A skip is a control batch without
// entries. It takes offsets that no record ever has, so a reader that passes it has lost nothing.
func BuildSkip(n uint64) Batch {
	b := make(Batch, HeaderSize)
	b.seal(produced{attributes: AttrControl | AttrSkip, firstTime: int64(n)})
	return b
}

// IsSkip reports whether the batch only takes the offsets from BaseOffset to NextOffset; see [BuildSkip].
func (b Batch) IsSkip() bool { return b.Attributes()&AttrSkip != 0 }

// TakesOffsets reports whether NextOffset is above BaseOffset: the batch has offsets, or is a skip. Use it to
// follow a position through a log, and [Batch.HasOffsets] to find the records.
func (b Batch) TakesOffsets() bool { return b.HasOffsets() || b.IsSkip() }

// skipLength is stored in place of the first timestamp, so the header alone gives the next offset.
func (b Batch) skipLength() uint64 { return le.Uint64(b[posFirstTime:]) }

func (b Batch) checkSkipHeader(attr Attr) (int, error) {
	switch {
	case attr != AttrControl|AttrSkip:
		return posAttributes, ErrAttributes
	case len(b) != HeaderSize:
		return posSize, ErrSize
	case b.Count() != 0:
		return posCount, ErrCount
	case b.ProducerID() != 0 || b.ProducerSequence() != 0:
		return posProducerID, ErrProducer
	case b.skipLength() == 0 || b.skipLength() > MaxSkipEnd:
		return posFirstTime, ErrCount
	}
	return 0, nil
}

// Skipped lists a shard's longest skips in its checkpoints, so that counts can leave them out without
// reading the log. No reader depends on it to pass a skip.
type Skipped struct {
	Ranges        []OffsetRange // ascending, non-empty and non-overlapping
	UnlistedBelow uint64        // every skip that Ranges omits ends at or before this offset; 0 if it omits none
}

// Type returns TypeSkipped.
func (Skipped) Type() EntryType { return TypeSkipped }

// AppendTo appends the entry's bytes. The ranges are encoded as in [Settled].
func (e Skipped) AppendTo(dst []byte) []byte {
	return appendRanges(binary.AppendUvarint(dst, e.UnlistedBelow), e.Ranges)
}

func parseSkipped(in *cursor) Skipped {
	unlistedBelow := in.uvarint()
	return Skipped{Ranges: parseRanges(in), UnlistedBelow: unlistedBelow}
}
