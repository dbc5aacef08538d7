// SPDX-License-Identifier: Apache-2.0

package wire

// Lookup resolves a name to a log and its shards' leaders. The response is [LogInfo].
type Lookup struct {
	// Name is "tenant/namespace/name".
	Name string
}

// Type returns TypeLookup.
func (*Lookup) Type() Type { return TypeLookup }

// Size returns the size of the body.
func (f *Lookup) Size() int { return stringSize(f.Name) }

// Append appends the body.
func (f *Lookup) Append(dst []byte) []byte { return appendString(dst, f.Name) }

// Parse reads the body.
func (f *Lookup) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeLookup}
	f.Name = c.string()
	return c.done()
}
