// SPDX-License-Identifier: Apache-2.0

package wire

import "margay.dev/wire/batch"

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

// Lookup resolves a name to a log and its shards' leaders. The response is [LogInfo].
type Lookup struct {
	// Name is "tenant/namespace/name".
	Name string
}

func (f *Lookup) fields(c *codec) *codec {
	c.string(&f.Name)
	return c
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

func (f *LogInfo) fields(c *codec) *codec {
	if c.parsing() {
		*f = LogInfo{Shards: f.Shards}
	}
	c.logID(&f.Log)
	c.string(&f.Name)
	enum(c, &f.Ack, AckQuorum)
	enum(c, &f.MinAck, AckQuorum)
	enum(c, &f.Fsync, FsyncNever)
	enum(c, &f.Storage, StorageMemory)
	c.u64(&f.MapVersion)
	c.routes(&f.Shards)
	c.requireFlag(FlagKeys)
	enum(c, &f.Keep, KeepUnsettled)
	c.check(f.Keep != 0)
	c.u64(&f.DefaultTTL)
	if c.flag(FlagPartitioner, f.Partitioner != PartitionerXXH64) {
		enum(c, &f.Partitioner, PartitionerMurmur2)
		c.check(f.Partitioner != PartitionerXXH64)
	}
	if c.flag(FlagFirstShards, f.FirstShards != 0) {
		c.u32(&f.FirstShards)
		c.check(f.FirstShards != 0)
	}
	return c
}

// Follow subscribes its lane to the routes of a log, or unsubscribes it if Stop is set. The broker
// sends [Routes] at once and after every change. A lane that has carried a Follow also receives
// [Brokers]; the zero Log asks for that alone.
type Follow struct {
	Log  batch.LogID
	Stop bool
}

func (f *Follow) fields(c *codec) *codec {
	c.logID(&f.Log)
	c.bool(&f.Stop)
	return c
}

// Routes lists the leaders of a followed log, by shard. Shards is empty if the log does not exist
// at MapVersion or the client may not look it up.
type Routes struct {
	Log        batch.LogID
	MapVersion uint64
	Shards     []Route
}

func (f *Routes) fields(c *codec) *codec {
	c.logID(&f.Log)
	c.u64(&f.MapVersion)
	c.routes(&f.Shards)
	return c
}

// Brokers lists the client addresses (host:port) of a cluster's brokers.
type Brokers struct {
	Addresses []string
}

func (f *Brokers) fields(c *codec) *codec {
	for i := range list(c, &f.Addresses, 1, unbounded) {
		c.string(&f.Addresses[i])
	}
	return c
}

func (c *codec) routes(p *[]Route) {
	routes := list(c, p, routeMin, unbounded)
	for i := range routes {
		c.string(&routes[i].Address)
		c.u64(&routes[i].Generation)
	}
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

func (f *RouteChanges) fields(c *codec) *codec {
	c.logID(&f.Log)
	c.u64(&f.MapVersion)
	for i := range list(c, &f.Changes, 4+routeMin, unbounded) {
		c.u32(&f.Changes[i].Shard)
		c.string(&f.Changes[i].Address)
		c.u64(&f.Changes[i].Generation)
	}
	return c
}
