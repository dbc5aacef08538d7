// SPDX-License-Identifier: Apache-2.0

package wire

import "encoding/binary"

// ResponseLimit keeps large responses off a lane, where they would delay the small ones. It applies to every
// read that the broker serves later, and has no response.
type ResponseLimit struct {
	// Bytes is the size of the largest response body. The broker sends [Oversized] instead of a larger one.
	// Zero removes the limit.
	Bytes uint32
	// PerValue applies the limit to each value of a [Get] instead, and to nothing else. See [GotSmall].
	PerValue bool
}

// Type returns TypeResponseLimit.
func (*ResponseLimit) Type() Type { return TypeResponseLimit }

// Size returns the size of the body.
func (*ResponseLimit) Size() int { return 4 + 1 }

// Append appends the body.
func (f *ResponseLimit) Append(dst []byte) []byte {
	return appendBool(binary.LittleEndian.AppendUint32(dst, f.Bytes), f.PerValue)
}

// Parse reads the body.
func (f *ResponseLimit) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeResponseLimit}
	f.Bytes = c.u32()
	f.PerValue = c.bool()
	return c.done()
}

// Oversized replaces a response that exceeds the lane's [ResponseLimit]. The client repeats the request on
// another lane.
type Oversized struct{}

// Type returns TypeOversized.
func (*Oversized) Type() Type { return TypeOversized }

// Size returns 0: there is no body.
func (*Oversized) Size() int { return 0 }

// Append appends nothing.
func (*Oversized) Append(dst []byte) []byte { return dst }

// Parse accepts an empty body.
func (*Oversized) Parse(body []byte) error { return parseEmpty(TypeOversized, body) }

// GotSmall is a [Got] with an [EntryKey] for each value that exceeds the lane's [ResponseLimit]. The client
// gets those values on another lane.
type GotSmall Got

// Type returns TypeGotSmall.
func (*GotSmall) Type() Type { return TypeGotSmall }

// Size returns the size of the body.
func (f *GotSmall) Size() int { return (*Got)(f).Size() }

// Append appends the body.
func (f *GotSmall) Append(dst []byte) []byte { return (*Got)(f).Append(dst) }

// Parse reads the body; the entries alias it.
func (f *GotSmall) Parse(body []byte) error {
	return (*Got)(f).parse(TypeGotSmall, kindsOf(EntryNone, EntryValue, EntryKey), body)
}
