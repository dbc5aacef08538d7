// SPDX-License-Identifier: Apache-2.0

package batch

import (
	"math"
	"slices"
)

// maxDroppedWords keeps an entry of a checkpoint well below partTarget.
const maxDroppedWords = 16 << 10

// Dropped lists messages that a queue's rule has dropped because no group selected them. No group ever gets
// them. In a checkpoint it has those from the log's start on. Elsewhere it announces those of one batch of
// records, and applies only if the log's next batch has the checksum.
type Dropped struct {
	Checksum uint32       // see [Batch.ProducedChecksum]; 0 in a checkpoint
	Total    uint64       // all that the shard has ever dropped; 0 outside a checkpoint
	Words    []OffsetWord // by ascending index
}

// OffsetWord is part of a bitmap of offsets. Bit n stands for the offset 64*Index + n.
type OffsetWord struct {
	Index uint64
	Bits  uint64 // not zero
}

// DroppedEntries splits a shard's dropped messages into checkpoint entries of bounded size. It returns none if
// total is zero.
func DroppedEntries(total uint64, words []OffsetWord) (out []Entry) {
	for part := range slices.Chunk(words, maxDroppedWords) {
		out = append(out, Dropped{Total: total, Words: part})
	}
	if len(out) == 0 && total > 0 {
		out = append(out, Dropped{Total: total})
	}
	return out
}

// Type returns TypeDropped.
func (Dropped) Type() EntryType { return TypeDropped }

// AppendTo appends the entry's bytes. An index is encoded as the number of words that it skips.
func (e Dropped) AppendTo(dst []byte) []byte {
	dst = appendUvarint(dst, uint64(e.Checksum))
	dst = appendUvarint(dst, e.Total)
	dst = appendUvarint(dst, uint64(len(e.Words)))
	var next uint64
	for _, w := range e.Words {
		dst = appendUvarint(dst, w.Index-next)
		dst = le.AppendUint64(dst, w.Bits)
		next = w.Index + 1
	}
	return dst
}

func parseDropped(c *cursor) Dropped {
	e := Dropped{Checksum: c.u32(), Total: c.uvarint()}
	var next uint64
	for n := c.length(); n > 0 && c.err == nil; n-- {
		w := OffsetWord{Index: next + c.uvarint(), Bits: c.u64()}
		if w.Index < next || w.Index > math.MaxUint64/64 || w.Bits == 0 {
			c.fail(ErrEntry)
		}
		e.Words = append(e.Words, w)
		next = w.Index + 1
	}
	return e
}
