// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"encoding/binary"

	"margay.dev/wire/batch"
)

// Follow subscribes its lane to the routes of a log, or unsubscribes it if Stop is set. The broker
// sends [Routes] at once and after every change. A lane that has carried a Follow also receives
// [Brokers]; the zero Log asks for that alone.
type Follow struct {
	Log  batch.LogID
	Stop bool
}

// Type returns TypeFollow.
func (*Follow) Type() Type { return TypeFollow }

// Size returns the size of the body.
func (f *Follow) Size() int { return len(f.Log) + 1 }

// Append appends the body.
func (f *Follow) Append(dst []byte) []byte {
	return appendBool(append(dst, f.Log[:]...), f.Stop)
}

// Parse reads the body.
func (f *Follow) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeFollow}
	f.Log = c.logID()
	f.Stop = c.bool()
	return c.done()
}

// Routes lists the leaders of a followed log, by shard. Shards is empty if the log does not exist
// at MapVersion or the client may not look it up.
type Routes struct {
	Log        batch.LogID
	MapVersion uint64
	Shards     []Route
}

// Type returns TypeRoutes.
func (*Routes) Type() Type { return TypeRoutes }

// Size returns the size of the body.
func (f *Routes) Size() int { return 16 + 8 + routesSize(f.Shards) }

// Append appends the body.
func (f *Routes) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint64(append(dst, f.Log[:]...), f.MapVersion)
	return appendRoutes(dst, f.Shards)
}

// Parse reads the body.
func (f *Routes) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeRoutes}
	f.Log = c.logID()
	f.MapVersion = c.u64()
	f.Shards = c.routes(f.Shards[:0])
	return c.done()
}

// Brokers lists the client addresses (host:port) of a cluster's brokers.
type Brokers struct {
	Addresses []string
}

// Type returns TypeBrokers.
func (*Brokers) Type() Type { return TypeBrokers }

// Size returns the size of the body.
func (f *Brokers) Size() int {
	n := 4
	for _, a := range f.Addresses {
		n += stringSize(a)
	}
	return n
}

// Append appends the body.
func (f *Brokers) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(f.Addresses)))
	for _, a := range f.Addresses {
		dst = appendString(dst, a)
	}
	return dst
}

// Parse reads the body.
func (f *Brokers) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeBrokers}
	f.Addresses = f.Addresses[:0]
	for n := c.count(1); n > 0 && c.err == nil; n-- {
		f.Addresses = append(f.Addresses, c.string())
	}
	return c.done()
}

func routesSize(routes []Route) int {
	n := 4
	for _, r := range routes {
		n += stringSize(r.Address) + 8
	}
	return n
}

func appendRoutes(dst []byte, routes []Route) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(routes)))
	for _, r := range routes {
		dst = binary.LittleEndian.AppendUint64(appendString(dst, r.Address), r.Generation)
	}
	return dst
}

func (c *cursor) routes(into []Route) []Route {
	for n := c.count(routeMin); n > 0 && c.err == nil; n-- {
		into = append(into, Route{Address: c.string(), Generation: c.u64()})
	}
	return into
}
