// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"encoding/binary"

	"margay.dev/wire/batch"
)

// RouteChanges lists the shards of a followed log whose routes differ from those that the lane has
// last reported. It follows a [Routes].
type RouteChanges struct {
	Log        batch.LogID
	MapVersion uint64
	Changes    []RouteChange
}

// RouteChange is the new route of one shard.
type RouteChange struct {
	Shard      uint32
	Address    string // empty during an election
	Generation uint64
}

// Type returns TypeRouteChanges.
func (*RouteChanges) Type() Type { return TypeRouteChanges }

// Size returns the size of the body.
func (f *RouteChanges) Size() int {
	n := 16 + 8 + 4
	for _, c := range f.Changes {
		n += 4 + stringSize(c.Address) + 8
	}
	return n
}

// Append appends the body.
func (f *RouteChanges) Append(dst []byte) []byte {
	dst = append(dst, f.Log[:]...)
	dst = binary.LittleEndian.AppendUint64(dst, f.MapVersion)
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(f.Changes)))
	for _, c := range f.Changes {
		dst = binary.LittleEndian.AppendUint32(dst, c.Shard)
		dst = appendString(dst, c.Address)
		dst = binary.LittleEndian.AppendUint64(dst, c.Generation)
	}
	return dst
}

// Parse reads the body.
func (f *RouteChanges) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeRouteChanges}
	f.Log = c.logID()
	f.MapVersion = c.u64()
	f.Changes = f.Changes[:0]
	for n := c.count(4 + routeMin); n > 0 && c.err == nil; n-- {
		f.Changes = append(f.Changes, RouteChange{Shard: c.u32(), Address: c.string(), Generation: c.u64()})
	}
	return c.done()
}
