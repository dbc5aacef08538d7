// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"encoding/binary"

	"margay.dev/wire/batch"
)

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
