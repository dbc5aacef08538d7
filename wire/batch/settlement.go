// SPDX-License-Identifier: Apache-2.0

package batch

import "fmt"

// MaxSettled is how many messages one batch can settle.
const MaxSettled = 10_000

// Settlement names messages in the batch's own shard that are acknowledged atomically with storing
// the batch.
type Settlement struct {
	Group      uint64 // the group's id
	Resets     uint32
	Generation uint64
	Tokens     []SettledToken // 1 to MaxSettled
}

// SettledToken identifies one delivery of a message.
type SettledToken struct{ HandOut, Offset uint64 }

// minSettlement is the smallest settlement: group, resets, generation, count and a token.
const minSettlement = 8 + 1 + 1 + 1 + 2

// HasSettlement reports whether the batch settles messages of a group. Only the leader may see the
// settlement, so such a batch is never sent to clients whole.
func (b Batch) HasSettlement() bool { return b.Attributes()&AttrSettlement != 0 }

// Settlement returns the batch's settlement. If it has none, ok is false.
func (b Batch) Settlement() (s Settlement, ok bool, err error) {
	if !b.HasSettlement() {
		return Settlement{}, false, nil
	}
	c := cursor{b: b.meta()}
	in := settlementSection(&c)
	s.Group, s.Resets, s.Generation = in.u64(), in.u32(), in.uvarint()
	n := settlementCount(&in)
	if in.err == nil {
		s.Tokens = make([]SettledToken, 0, n)
	}
	for ; n > 0 && in.err == nil; n-- {
		s.Tokens = append(s.Tokens, SettledToken{HandOut: in.uvarint(), Offset: in.uvarint()})
	}
	if in.end(); in.err != nil {
		return Settlement{}, false, fault("read settlement", HeaderSize+c.pos-len(in.b)+in.at, in.err)
	}
	return s, true, nil
}

// settlementSection reads the settlement at the start of the meta section. If its length is
// impossible, the error is ErrAttributes: the attributes declare a settlement that is missing.
func settlementSection(c *cursor) cursor {
	start := c.pos
	n := c.length()
	if c.err != nil || n < minSettlement {
		c.pos, c.err, c.at = start, ErrAttributes, start
		return cursor{err: ErrAttributes}
	}
	return cursor{b: c.bytes(n)}
}

func settlementCount(c *cursor) int {
	n := c.uvarint()
	if n == 0 || n > MaxSettled || n > uint64(c.left()/2) { // a token takes at least two bytes
		c.fail(ErrSettlement)
		return 0
	}
	return int(n)
}

// checkSettlement validates the batch's settlement. It returns the number of meta bytes after the
// settlement, or the byte position of an error.
func (b Batch) checkSettlement() (left, pos int, err error) {
	c := cursor{b: b.meta()}
	in := settlementSection(&c)
	if c.err != nil {
		return 0, HeaderSize, c.err
	}
	if in.u64() == 0 { // a group's id is never 0
		in.fail(ErrSettlement)
	}
	in.u32()
	in.uvarint()
	for n := settlementCount(&in); n > 0; n-- {
		in.uvarint()
		in.uvarint()
	}
	if in.end(); in.err != nil {
		return 0, HeaderSize + c.pos - len(in.b) + in.at, in.err
	}
	return c.left(), 0, nil
}

// SetSettlement makes the batch settle messages when it is stored. It applies until
// [Builder.Reset]. It returns [ErrFull] if s does not fit with the records already added, and
// [ErrTooLarge] if it fits no batch.
//
// A batch with a dedup id cannot have a settlement: a duplicate would not be stored, so its
// messages would stay unsettled.
func (b *Builder) SetSettlement(s Settlement) error {
	if s.Group == 0 || len(s.Tokens) == 0 || len(s.Tokens) > MaxSettled {
		return fmt.Errorf("settle %d messages of group %d: want a group and 1 to %d messages: %w", len(s.Tokens), s.Group, MaxSettled, ErrSettlement)
	}
	if b.dedup {
		return fmt.Errorf("settle messages in a batch with a dedup id: %w", ErrSettlement)
	}
	n := 8 + uvarintSize(uint64(s.Resets)) + uvarintSize(s.Generation) + uvarintSize(uint64(len(s.Tokens)))
	for _, t := range s.Tokens {
		n += uvarintSize(t.HandOut) + uvarintSize(t.Offset)
	}
	whole := uvarintSize(uint64(n)) + n
	switch {
	case HeaderSize+whole > b.lim.Batch:
		return fmt.Errorf("settle %d messages: %d bytes encoded, the batch limit is %d: %w", len(s.Tokens), HeaderSize+whole, b.lim.Batch, ErrTooLarge)
	case b.Size()-len(b.settlement)+whole > b.lim.Batch:
		return ErrFull
	}
	dst := le.AppendUint64(appendUvarint(b.settlement[:0], uint64(n)), s.Group)
	dst = appendUvarint(appendUvarint(dst, uint64(s.Resets)), s.Generation)
	dst = appendUvarint(dst, uint64(len(s.Tokens)))
	for _, t := range s.Tokens {
		dst = appendUvarint(appendUvarint(dst, t.HandOut), t.Offset)
	}
	b.settlement = dst
	return nil
}
