// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"encoding/binary"

	"margay.dev/wire/batch"
)

// List asks for a shard's keys that match a filter, and their values, in byte order of the keys.
// The response is [Listed].
type List struct {
	Log   batch.LogID
	Shard uint32
	// Stale allows a response from a replica that may be out of date.
	Stale bool
	// KeysOnly omits the values.
	KeysOnly bool
	// Filter may be FilterAll.
	Filter Filter
	// If HasAfter is set, the listing starts after the key After, which need not exist.
	HasAfter bool
	After    string
	// Limit is the maximum number of entries to return, 1 to MaxEntries.
	Limit uint32
}

// Type returns TypeList.
func (*List) Type() Type { return TypeList }

// Size returns the size of the body.
func (f *List) Size() int {
	n := 16 + 4 + 2 + filterSize(&f.Filter) + 1 + 4
	if f.HasAfter {
		n += stringSize(f.After)
	}
	return n
}

// Append appends the body.
func (f *List) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(append(dst, f.Log[:]...), f.Shard)
	dst = appendBool(appendBool(dst, f.Stale), f.KeysOnly)
	dst = appendFilter(dst, &f.Filter)
	if dst = appendBool(dst, f.HasAfter); f.HasAfter {
		dst = appendString(dst, f.After)
	}
	return binary.LittleEndian.AppendUint32(dst, f.Limit)
}

// Parse reads the body.
func (f *List) Parse(body []byte) error { return f.parse(TypeList, body) }

func (f *List) parse(t Type, body []byte) error {
	c := cursor{body: body, typ: t}
	f.Log = c.logID()
	f.Shard = c.u32()
	f.Stale = c.bool()
	f.KeysOnly = c.bool()
	f.Filter = c.keys()
	f.After = ""
	if f.HasAfter = c.bool(); f.HasAfter {
		f.After = c.string()
	}
	if f.Limit = c.u32(); f.Limit == 0 || f.Limit > MaxEntries {
		c.fail(ErrValue)
	}
	return c.done()
}
