// SPDX-License-Identifier: Apache-2.0

// Package cursor reads the primitive types of the Kafka protocol from untrusted bytes.
package cursor

import "encoding/binary"

// Cursor consumes Rest from the front. After a failed read, Bad is set and all reads return zero.
type Cursor struct {
	Rest []byte
	Bad  bool
	// Flexible selects the compact lengths and the tags of flexible request versions.
	Flexible bool
}

func (c *Cursor) fail() { c.Rest, c.Bad = nil, true }

// Done reports whether every read succeeded and nothing is left.
func (c *Cursor) Done() bool { return !c.Bad && len(c.Rest) == 0 }

// Bytes returns the next n bytes without copying them. If n is -1, it returns nil.
func (c *Cursor) Bytes(n int64) []byte {
	if n == -1 {
		return nil
	}
	if n < 0 || n > int64(len(c.Rest)) {
		c.fail()
		return nil
	}
	b := c.Rest[:n:n]
	c.Rest = c.Rest[n:]
	return b
}

// Int16 reads a big-endian integer.
func (c *Cursor) Int16() int16 {
	if b := c.Bytes(2); !c.Bad {
		return int16(binary.BigEndian.Uint16(b))
	}
	return 0
}

// Int32 reads a big-endian integer.
func (c *Cursor) Int32() int32 {
	if b := c.Bytes(4); !c.Bad {
		return int32(binary.BigEndian.Uint32(b))
	}
	return 0
}

func (c *Cursor) uvarint() uint64 {
	v, n := binary.Uvarint(c.Rest)
	if n <= 0 {
		c.fail()
		return 0
	}
	c.Rest = c.Rest[n:]
	return v
}

// Varint reads a zigzag-encoded integer.
func (c *Cursor) Varint() int64 {
	v := c.uvarint()
	return int64(v>>1) ^ -int64(v&1)
}

// Length reads the length of an array or of a byte string, which is -1 for null.
func (c *Cursor) Length() int64 {
	if c.Flexible {
		return int64(c.uvarint()) - 1
	}
	return int64(c.Int32())
}

// Text reads a nullable string.
func (c *Cursor) Text() []byte {
	if c.Flexible {
		return c.Bytes(c.Length())
	}
	return c.Bytes(int64(c.Int16()))
}

// SkipTags discards the tagged fields that end a structure in a flexible version.
func (c *Cursor) SkipTags() { c.FindTag(0) }

// FindTag is like [Cursor.SkipTags], but returns the value of the field with a key, or nil if there is none.
func (c *Cursor) FindTag(key uint64) (value []byte) {
	if !c.Flexible {
		return nil
	}
	for n := c.uvarint(); n > 0 && !c.Bad; n-- {
		found := c.uvarint() == key
		field := c.Bytes(int64(c.uvarint()))
		if found {
			value = field
		}
	}
	return value
}
