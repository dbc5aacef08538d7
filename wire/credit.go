// SPDX-License-Identifier: Apache-2.0

package wire

import "encoding/binary"

// Credit lets the broker send more on the lane of a subscription with [Subscribe.HasCredit]. It has no
// response.
type Credit struct {
	// Bytes is added to the lane's credit.
	Bytes uint32
}

// Type returns TypeCredit.
func (*Credit) Type() Type { return TypeCredit }

// Size returns the size of the body.
func (*Credit) Size() int { return 4 }

// Append appends the body.
func (f *Credit) Append(dst []byte) []byte { return binary.LittleEndian.AppendUint32(dst, f.Bytes) }

// Parse reads the body.
func (f *Credit) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeCredit}
	f.Bytes = c.u32()
	return c.done()
}
