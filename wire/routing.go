// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"encoding/binary"

	"margay.dev/wire/batch"
)

// MaxName is the longest a name may be, in bytes.
const MaxName = 64

// NameRule is the rule for the names of tenants, namespaces, logs and durable subscriptions, as
// messages and documents quote it. It excludes upper case and path separators, so two names cannot
// collide in a directory or a URL.
const NameRule = "[a-z0-9][a-z0-9._-]{0,63}"

// ValidName reports whether s follows NameRule.
func ValidName(s string) bool {
	if s == "" || len(s) > MaxName {
		return false
	}
	for i := range len(s) {
		c := s[i]
		switch {
		case c >= 'a' && c <= 'z', c >= '0' && c <= '9':
		case i > 0 && (c == '.' || c == '_' || c == '-'):
		default:
			return false
		}
	}
	return true
}

// name reads a string that follows NameRule.
func (c *cursor) name() string {
	s := c.string()
	if c.err == nil && !ValidName(s) {
		c.fail(ErrValue)
	}
	return s
}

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

// Ack is the durability that a publish's acknowledgement promises.
type Ack uint8

// The acks. AckDefault leaves it to the log.
const (
	AckDefault Ack = 0
	AckNone    Ack = 1
	AckLeader  Ack = 2
	AckQuorum  Ack = 3
)

// Fsync selects when a log is flushed.
type Fsync uint8

// The fsync policies. FsyncUnknown means that the broker does not report it.
const (
	FsyncUnknown  Fsync = 0
	FsyncAlways   Fsync = 1
	FsyncInterval Fsync = 2
	FsyncNever    Fsync = 3
)

// Storage selects where a log is stored.
type Storage uint8

// The kinds of storage. StorageUnknown means that the broker does not report it.
const (
	StorageUnknown Storage = 0
	StorageDisk    Storage = 1
	StorageMemory  Storage = 2
)

// Keep selects which records a log retains.
type Keep uint8

// The retention modes.
const (
	KeepAll    Keep = 1 // every record, within the retention limits
	KeepNewest Keep = 2 // the newest record of each key
	// KeepUnsettled keeps a record until every group, and at least one, has settled it.
	KeepUnsettled Keep = 3
)

// Partitioner is the hash that maps a log's keys to its shards.
type Partitioner uint8

// The partitioners.
const (
	PartitionerXXH64   Partitioner = 0
	PartitionerMurmur2 Partitioner = 1 // as in Kafka's Java client
)

// Route locates a shard's leader. Address is empty while there is none.
type Route struct {
	Address    string
	Generation uint64
}

// LogInfo is the response to [Lookup].
type LogInfo struct {
	Log         batch.LogID
	Name        string
	Ack, MinAck Ack
	Fsync       Fsync
	Storage     Storage
	// MapVersion is the version of the routing snapshot that this was read from. Of two responses,
	// the one with the higher version wins.
	MapVersion uint64
	// Shards has one route for each shard, by its number.
	Shards []Route
	// Keep and DefaultTTL (microseconds, 0 for none) follow the list. Flag FlagKeys.
	Keep       Keep
	DefaultTTL uint64
	// Partitioner follows unless it is XXH64. Flag FlagPartitioner.
	Partitioner Partitioner
	// FirstShards is the original number of shards if some were added since, and otherwise 0. It
	// ends the body. Flag FlagFirstShards.
	FirstShards uint32
}

const routeMin = 1 + 8

// Type returns TypeLogInfo.
func (*LogInfo) Type() Type { return TypeLogInfo }

// Flags returns the flags of the optional parts that follow the list.
func (f *LogInfo) Flags() uint8 {
	flags := FlagKeys
	if f.Partitioner != PartitionerXXH64 {
		flags |= FlagPartitioner
	}
	if f.FirstShards != 0 {
		flags |= FlagFirstShards
	}
	return flags
}

// Size returns the size of the body.
func (f *LogInfo) Size() int {
	n := 16 + stringSize(f.Name) + 4 + 8 + routesSize(f.Shards) + 1 + 8
	if f.Partitioner != PartitionerXXH64 {
		n++
	}
	return n + shardSize(f.FirstShards != 0)
}

// Append appends the body.
func (f *LogInfo) Append(dst []byte) []byte {
	dst = append(dst, f.Log[:]...)
	dst = appendString(dst, f.Name)
	dst = append(dst, byte(f.Ack), byte(f.MinAck), byte(f.Fsync), byte(f.Storage))
	dst = binary.LittleEndian.AppendUint64(dst, f.MapVersion)
	dst = appendRoutes(dst, f.Shards)
	dst = binary.LittleEndian.AppendUint64(append(dst, byte(f.Keep)), f.DefaultTTL)
	if f.Partitioner != PartitionerXXH64 {
		dst = append(dst, byte(f.Partitioner))
	}
	return appendShard(dst, f.FirstShards != 0, f.FirstShards)
}

// Parse fails, because the frame always has a flag.
func (f *LogInfo) Parse(body []byte) error { return f.ParseFlags(0, body) }

// ParseFlags reads the body.
func (f *LogInfo) ParseFlags(flags uint8, body []byte) error {
	c := cursor{body: body, typ: TypeLogInfo}
	c.flags(flags)
	f.Log = c.logID()
	f.Name = c.string()
	f.Ack = Ack(c.enum(uint8(AckQuorum)))
	f.MinAck = Ack(c.enum(uint8(AckQuorum)))
	f.Fsync = Fsync(c.enum(uint8(FsyncNever)))
	f.Storage = Storage(c.enum(uint8(StorageMemory)))
	f.MapVersion = c.u64()
	f.Shards = c.routes(f.Shards[:0])
	c.require(flags, FlagKeys)
	f.Keep = Keep(c.enum(uint8(KeepUnsettled)))
	if f.Keep == 0 {
		c.fail(ErrValue)
	}
	f.DefaultTTL = c.u64()
	f.Partitioner = PartitionerXXH64
	if flags&FlagPartitioner != 0 {
		if f.Partitioner = Partitioner(c.enum(uint8(PartitionerMurmur2))); f.Partitioner == PartitionerXXH64 {
			c.fail(ErrValue)
		}
	}
	f.FirstShards = 0
	if flags&FlagFirstShards != 0 {
		f.FirstShards = c.shardCount()
	}
	return c.done()
}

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
