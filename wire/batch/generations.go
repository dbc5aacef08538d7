// SPDX-License-Identifier: Apache-2.0

package batch

import "cmp"

// Generations lists where each generation (leader epoch) of the shard began, oldest first. Replicas
// use it to find where their logs diverge, and readers to detect that records they have read were
// truncated.
type Generations struct {
	Table []GenerationStart
}

// GenerationStart is where one generation began.
type GenerationStart struct {
	Generation uint64
	Sequence   uint64
	Offset     uint64
	Lossy      bool // as in its [Opening]
}

// Type returns TypeGenerations.
func (Generations) Type() EntryType { return TypeGenerations }

// AppendTo appends the entry's bytes, each row as the difference to the one before it.
func (e Generations) AppendTo(dst []byte) []byte {
	dst = appendUvarint(dst, uint64(len(e.Table)))
	var last GenerationStart
	for _, g := range e.Table {
		dst = appendVarint(dst, int64(g.Generation-last.Generation))
		dst = appendVarint(dst, int64(g.Sequence-last.Sequence))
		dst = appendVarint(dst, int64(g.Offset-last.Offset))
		last = g
	}
	for i, g := range e.Table {
		if g.Lossy {
			dst = appendUvarint(dst, uint64(i)+1)
		}
	}
	return dst
}

func parseGenerations(c *cursor) Generations {
	n := c.length()
	if n > c.left()/3 { // a row takes at least three bytes
		c.fail(ErrSize)
	}
	if n == 0 || c.err != nil {
		return Generations{}
	}
	e := Generations{Table: make([]GenerationStart, 0, n)}
	var g GenerationStart
	for range n {
		g.Generation += uint64(c.varint())
		g.Sequence += uint64(c.varint())
		g.Offset += uint64(c.varint())
		if c.err != nil {
			return e
		}
		e.Table = append(e.Table, g)
	}
	for last := uint64(0); c.err == nil && c.left() > 0; { // the numbers of the lossy rows, from 1
		row := c.uvarint()
		if row <= last || row > uint64(n) {
			c.fail(ErrSize)
			break
		}
		e.Table[row-1].Lossy, last = true, row
	}
	return e
}

// Opening is the first entry that a leader writes in its generation. Lossy means that the leader
// may lack committed batches. Its history then continues at LossySequence and LossyOffset.
type Opening struct {
	Generation    uint64
	Leader        string   // node
	Replicas      []string // nodes, the leader among them
	Lossy         bool
	LossySequence uint64 // 0 unless Lossy
	LossyOffset   uint64 // 0 unless Lossy
}

// Type returns TypeOpening.
func (Opening) Type() EntryType { return TypeOpening }

// AppendTo appends the entry's bytes.
func (e Opening) AppendTo(dst []byte) []byte {
	dst = appendUvarint(dst, e.Generation)
	dst = appendString(dst, e.Leader)
	dst = appendUvarint(dst, uint64(len(e.Replicas)))
	for _, r := range e.Replicas {
		dst = appendString(dst, r)
	}
	if !e.Lossy {
		return append(dst, 0)
	}
	dst = append(dst, 1)
	dst = appendUvarint(dst, e.LossySequence)
	return appendUvarint(dst, e.LossyOffset)
}

func parseOpening(c *cursor) Opening {
	e := Opening{Generation: c.uvarint(), Leader: c.str()}
	for n := c.length(); n > 0 && c.err == nil; n-- {
		e.Replicas = append(e.Replicas, c.str())
	}
	if e.Lossy = c.bool(); e.Lossy {
		e.LossySequence = c.uvarint()
		e.LossyOffset = c.uvarint()
	}
	return e
}

// Position is the end of a log: the generation of its last batch and the sequence after that batch.
// Of two logs of one shard, the one with the greater position holds every committed batch that the
// other holds.
type Position struct {
	Generation uint64
	Length     uint64
}

// Compare orders by generation first: a short log of a newer generation is ahead of a long one of an older.
func (p Position) Compare(q Position) int {
	if c := cmp.Compare(p.Generation, q.Generation); c != 0 {
		return c
	}
	return cmp.Compare(p.Length, q.Length)
}
