// SPDX-License-Identifier: Apache-2.0

package batch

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
