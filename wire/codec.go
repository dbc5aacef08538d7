// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"encoding/binary"
	"errors"
	"math"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// codec sizes, appends or parses a body. A frame lists its fields once, in the order of their bytes,
// in a method named fields that passes each field's address to a codec. That method returns the codec,
// for the one-line methods in frame_methods.go.
//
// A fields method has three rules:
//
//  1. It writes to the frame only while parsing, because several goroutines may encode one frame.
//  2. While parsing, it clears the optional fields first, because frames are parsed into again.
//  3. It passes the codec to no interface and no function value. The codec would escape to the heap.
//
// The frames that publish, deliver, settle and get records are written by hand instead, with a
// [cursor]. They save a call and a branch for each field.
type codec struct {
	mode  mode
	flags uint8  // the header's flags while parsing; otherwise those of the fields so far
	size  int    // bytes counted while sizing
	out   []byte // destination while appending
	in    cursor // source while parsing
}

type mode uint8

const (
	sizing mode = iota
	appending
	parsing
)

// These three must stay small enough to be inlined, which keeps the codec on the caller's stack.

func sizer() *codec { return &codec{mode: sizing} }

func appender(dst []byte) *codec { return &codec{mode: appending, out: dst} }

func parser(t Type, flags uint8, body []byte) *codec {
	return &codec{mode: parsing, flags: flags, in: cursor{body: body, typ: t}}
}

// done returns the result of parsing. It rejects unknown flags and trailing bytes.
func (c *codec) done() error {
	c.in.flags(c.flags)
	return c.in.done()
}

func (c *codec) parsing() bool { return c.mode == parsing }

// check rejects the body unless valid is true. Encoding checks nothing.
func (c *codec) check(valid bool) {
	if !valid && c.parsing() {
		c.in.fail(ErrValue)
	}
}

// flag reports whether the part that a flag announces is present. While parsing, the header decides.
// Otherwise present does, and sets the flag.
func (c *codec) flag(flag uint8, present bool) bool {
	if present && !c.parsing() {
		c.flags |= flag
	}
	return c.flags&flag != 0
}

// flagField is like [codec.flag], for a flag that has a field of its own.
func (c *codec) flagField(flag uint8, p *bool) bool {
	if c.parsing() {
		*p = c.flags&flag != 0
	}
	return c.flag(flag, *p)
}

// requireFlag sets a flag that every sender sets, and rejects a frame without it.
func (c *codec) requireFlag(flag uint8) { c.check(c.flag(flag, true)) }

// enum is a byte that must not exceed last.
func enum[T ~uint8](c *codec, p *T, last T) {
	switch c.mode {
	case sizing:
		c.size++
	case appending:
		c.out = append(c.out, byte(*p))
	case parsing:
		*p = T(c.in.enum(uint8(last)))
	}
}

// bool returns the field, since it may announce the next one.
func (c *codec) bool(p *bool) bool {
	switch c.mode {
	case sizing:
		c.size++
	case appending:
		c.out = appendBool(c.out, *p)
	case parsing:
		*p = c.in.bool()
	}
	return *p
}

func (c *codec) u16(p *uint16) {
	switch c.mode {
	case sizing:
		c.size += 2
	case appending:
		c.out = binary.LittleEndian.AppendUint16(c.out, *p)
	case parsing:
		*p = c.in.u16()
	}
}

func (c *codec) u32(p *uint32) {
	switch c.mode {
	case sizing:
		c.size += 4
	case appending:
		c.out = binary.LittleEndian.AppendUint32(c.out, *p)
	case parsing:
		*p = c.in.u32()
	}
}

func (c *codec) u64(p *uint64) {
	switch c.mode {
	case sizing:
		c.size += 8
	case appending:
		c.out = binary.LittleEndian.AppendUint64(c.out, *p)
	case parsing:
		*p = c.in.u64()
	}
}

func (c *codec) i64(p *int64) {
	v := uint64(*p)
	c.u64(&v)
	if c.parsing() {
		*p = int64(v)
	}
}

// u32Within is a u32 from least to most, both inclusive.
func (c *codec) u32Within(p *uint32, least, most uint32) {
	c.u32(p)
	c.check(least <= *p && *p <= most)
}

// nonzero is a u64 that must not be 0, the value for none.
func (c *codec) nonzero(p *uint64) {
	c.u64(p)
	c.check(*p != 0)
}

func (c *codec) code(p *code.Code) { c.u16((*uint16)(p)) }

func (c *codec) uvarint(p *uint64) {
	switch c.mode {
	case sizing:
		c.size += uvarintSize(*p)
	case appending:
		c.out = binary.AppendUvarint(c.out, *p)
	case parsing:
		*p = c.in.uvarint()
	}
}

// uvarint32 is a varint that must fit 32 bits.
func (c *codec) uvarint32(p *uint32) {
	v := uint64(*p)
	c.uvarint(&v)
	c.check(v <= math.MaxUint32)
	if c.parsing() {
		*p = uint32(v)
	}
}

// varint is a signed number in zigzag form.
func (c *codec) varint(p *int64) {
	if c.parsing() {
		*p = c.in.varint()
		return
	}
	v := zigzag(*p)
	c.uvarint(&v)
}

func (c *codec) bytes16(p *[16]byte) {
	switch c.mode {
	case sizing:
		c.size += len(p)
	case appending:
		c.out = append(c.out, p[:]...)
	case parsing:
		*p = c.in.logID()
	}
}

func (c *codec) logID(p *batch.LogID) { c.bytes16((*[16]byte)(p)) }

// text is a string of at most n bytes. Parsing copies it.
func (c *codec) text(p *string, n int) {
	switch c.mode {
	case sizing:
		c.size += stringSize(*p)
	case appending:
		c.out = appendString(c.out, *p)
	case parsing:
		*p = c.in.text(n)
	}
}

func (c *codec) string(p *string) { c.text(p, unbounded) }

// name is a string that follows [NameRule].
func (c *codec) name(p *string) {
	c.string(p)
	c.check(ValidName(*p))
}

func (c *codec) nameOrNone(p *string) {
	c.string(p)
	c.check(*p == "" || ValidName(*p))
}

// blob is encoded like a string. After parsing, it aliases the body and is not nil.
func (c *codec) blob(p *[]byte) {
	switch c.mode {
	case sizing:
		c.size += blobSize(*p)
	case appending:
		c.out = appendBlob(c.out, *p)
	case parsing:
		*p = c.in.blob()
	}
}

// rest is the remainder of the body, which must not be empty. After parsing, it aliases the body.
func (c *codec) rest(p *[]byte) {
	switch c.mode {
	case sizing:
		c.size += len(*p)
	case appending:
		c.out = append(c.out, *p...)
	case parsing:
		*p = c.in.rest()
	}
}

// unbounded is the limit of a list or string that only the size of the body bounds.
const unbounded = math.MaxInt

// list is the u32 count of a list with at most limit entries. It returns the list, and the caller
// passes each entry's fields to the codec. An encoded entry has at least entrySize bytes, so that
// parsing refuses a count that the body cannot hold before it allocates.
func list[T any](c *codec, p *[]T, entrySize, limit int) []T {
	if c.parsing() {
		resize(p, int(c.in.within(uint64(c.in.count(entrySize)), 0, uint64(limit))))
	} else {
		n := uint32(len(*p))
		c.u32(&n)
	}
	return *p
}

// resize makes *p a list of n zero entries, and reuses its memory if it can.
func resize[T any](p *[]T, n int) {
	if n > cap(*p) {
		*p = make([]T, n)
		return
	}
	*p = (*p)[:n]
	clear(*p)
}

// entries is a list of at most limit entries of the allowed kinds. After parsing, they alias the body.
// Gets share this encoding, so it is written by hand.
func (c *codec) entries(p *[]Entry, limit int, allowed kinds) {
	switch c.mode {
	case sizing:
		c.size += entriesSize(*p)
	case appending:
		c.out = appendEntries(c.out, *p)
	case parsing:
		*p = c.in.entries((*p)[:0], limit, allowed)
	}
}

// groupSettings is encoded as in control entries. Parsing does not check the settings' bounds.
func (c *codec) groupSettings(p *batch.GroupSettings) {
	switch c.mode {
	case sizing:
		c.size += p.Size()
	case appending:
		c.out = p.AppendTo(c.out)
	case parsing:
		settings, n, err := batch.ReadGroupSettings(c.unread())
		*p = settings
		c.skip(n, err)
	}
}

func (c *codec) groupTotals(p *batch.GroupTotals) {
	switch c.mode {
	case sizing:
		c.size += p.Size()
	case appending:
		c.out = p.AppendTo(c.out)
	case parsing:
		totals, n, err := batch.ReadGroupTotals(c.unread())
		*p = totals
		c.skip(n, err)
	}
}

func (c *codec) scheduleSettings(p *batch.ScheduleSettings) {
	switch c.mode {
	case sizing:
		c.size += p.Size()
	case appending:
		c.out = p.AppendTo(c.out)
	case parsing:
		settings, n, err := batch.ReadScheduleSettings(c.unread())
		*p = settings
		c.skip(n, err)
	}
}

// unread returns the bytes for package batch to parse. After an error it returns none, so that the
// remaining entries of a list do not each parse the same bytes again.
func (c *codec) unread() []byte {
	if c.in.err != nil {
		return nil
	}
	return c.in.body[c.in.pos:]
}

// skip passes over the n bytes that package batch has parsed, or records its error.
func (c *codec) skip(n int, err error) {
	switch {
	case err == nil:
		c.in.pos += n
	case errors.Is(err, batch.ErrSize):
		c.in.fail(ErrShort)
	case errors.Is(err, batch.ErrVarint):
		c.in.fail(ErrVarint)
	default:
		c.in.fail(ErrValue)
	}
}
