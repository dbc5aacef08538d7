// SPDX-License-Identifier: Apache-2.0

package control

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"margay.dev/wire/batch"
)

// Presets select a log's default settings and its REST collection. A log of any preset can be read
// as a stream, a cache or a queue.
const (
	PresetStream = "stream"
	PresetCache  = "cache"
	PresetQueue  = "queue"
)

// Values of Log.Keep, which selects the records to retain.
const (
	KeepAll       = "all"       // every record, until its age or the log's size removes it
	KeepNewest    = "newest"    // each key's newest record, until it is deleted or expires
	KeepUnsettled = "unsettled" // like KeepAll, but also deletes records that every group has settled
)

// Acknowledgement rules, the weakest first.
const (
	AckNone   = "none"   // written at the leader, not flushed
	AckLeader = "leader" // flushed at the leader
	AckQuorum = "quorum" // flushed at a majority of the replicas
)

// Values of Log.Fsync, which selects when appends are flushed to the disk.
const (
	FsyncAlways   = "always"   // before it is acknowledged
	FsyncInterval = "interval" // once per interval; a power loss can lose acknowledged records
	FsyncNever    = "never"    // left to the operating system
)

// Values of Log.Storage.
const (
	StorageDisk   = "disk"
	StorageMemory = "memory" // lost when the process exits
)

// Values of Log.OnFull, which selects the response to a full disk.
const (
	OnFullRefuse     = "refuse"      // refuse records until space is freed
	OnFullDropOldest = "drop-oldest" // delete the oldest segments to keep accepting records
)

// Values of Log.Partitioner, the hash that maps keys to shards.
const (
	PartitionerXXH64   = "xxh64"   // the default with KeepNewest; a Log holds it as ""
	PartitionerMurmur2 = "murmur2" // as in Kafka's Java client; the default of other new logs
)

// Limits and defaults of a log's settings.
const (
	MaxShards = 1024

	MaxReplicas     = 7
	DefaultReplicas = 3 // in a cluster with at least that many brokers; otherwise 1

	MinSegmentBytes     = 4 << 10
	MaxSegmentBytes     = 4 << 30
	DefaultSegmentBytes = 256 << 20 // used if SegmentBytes is 0
	// ReclaimedSegmentBytes is the default segment size with KeepNewest and KeepUnsettled.
	// Compaction rewrites a whole segment's live records, so small segments keep it short.
	ReclaimedSegmentBytes = 16 << 20

	MaxMaxKeys     = 1_000_000_000 // per shard
	DefaultMaxKeys = 10_000_000

	MinTTL = time.Millisecond
	MaxTTL = 3650 * 24 * time.Hour

	// DefaultTombstoneRetention applies to a log on disk that is created with KeepNewest, or changed to it.
	DefaultTombstoneRetention = 24 * time.Hour

	// MinMaxBytes is the lowest MaxBytes for a log with the default segment size.
	MinMaxBytes   = 1 << 20
	MinMaxAge     = time.Second
	MinSegmentAge = time.Second

	MinFsyncInterval     = time.Millisecond
	MaxFsyncInterval     = time.Minute
	DefaultFsyncInterval = 100 * time.Millisecond

	MinDedupWindow     = time.Second
	MaxDedupWindow     = 24 * time.Hour
	DefaultDedupWindow = 2 * time.Minute

	// MaxMaxDedupIDs bounds a shard's checkpoint, which holds every id and is written in one step.
	MaxMaxDedupIDs = 8_000_000
	// DefaultMaxDedupIDs allows 16,000 ids a second with the default window. Before format version 10, an id takes
	// more memory, and a shard applies a lower default and a lower maximum.
	DefaultMaxDedupIDs = 2_000_000
)

// Log is a log's entry in the catalog, with defaults applied.
type Log struct {
	ID                      batch.LogID // random, never used again
	Tenant, Namespace, Name string
	Preset                  string

	Shards int
	// FirstShards is the original number of shards, from when the first addition is announced. While it
	// is not 0, a key can have records in several shards.
	FirstShards int `json:",omitempty"`
	// NextShards is the number of shards that an unfinished change has announced, or 0.
	NextShards int `json:",omitempty"`

	Replicas int
	// OneCopy is set if a request asked for one replica. A cluster then adds no more.
	OneCopy bool `json:",omitempty"`

	Partitioner string `json:",omitempty"` // empty for PartitionerXXH64
	KafkaName   string `json:",omitempty"` // the topic's name, if that is not a valid Name
	// KafkaConfigs holds the topic configs of Kafka that no other field expresses, in the format of
	// [FormatKafkaConfigs].
	KafkaConfigs string `json:",omitempty"`
	// AppendTimestamps makes the Kafka listener replace its producers' timestamps with its own time.
	AppendTimestamps bool `json:",omitempty"`
	// ImportSource names the Kafka topic that is being copied into the log with its offsets. While it is set,
	// the shards refuse all other writers. Only creation sets it.
	ImportSource string `json:",omitempty"`

	Ack    string // the level at which records commit, and the default for publishes
	MinAck string // the weakest level that a publish may request

	Fsync         string
	FsyncInterval time.Duration // 0 unless Fsync is FsyncInterval
	Storage       string

	Keep    string
	MaxKeys int64         // per shard, beyond which new keys are refused; 0 unless Keep is KeepNewest
	TTL     time.Duration // default record TTL with KeepNewest; 0: no expiry
	// TombstoneRetention is how long compaction keeps a deleted key's tombstone with KeepNewest.
	TombstoneRetention time.Duration `json:",omitempty"`
	// CompactionLag is how long after its append compaction keeps a replaced record with KeepNewest.
	CompactionLag time.Duration `json:",omitempty"`

	MaxAge   time.Duration // 0: no limit
	MaxBytes int64         // per shard; 0: no limit
	OnFull   string        // a memory log always drops its oldest records

	// Unmatched is [UnmatchedRefuse] or [UnmatchedDrop], which need KeepUnsettled. It is
	// empty for [UnmatchedKeep].
	Unmatched string `json:",omitempty"`

	// Tiered makes the leaders copy sealed segments to the brokers' store. MaxAge and MaxBytes then cover
	// both tiers. It cannot be unset.
	Tiered bool `json:",omitempty"`
	// LocalMaxAge and LocalMaxBytes limit the files of a tiered log. They delete only uploaded segments.
	LocalMaxAge   time.Duration `json:",omitempty"` // 0: no limit
	LocalMaxBytes int64         `json:",omitempty"` // per shard; 0: no limit

	DedupWindow time.Duration // how long a dedup id is remembered after its first use
	// MaxDedupIDs is the number of ids that a shard remembers, or 0 for [DefaultMaxDedupIDs].
	MaxDedupIDs int64 `json:",omitempty"`

	SegmentBytes int64         // 0: depends on Keep; see SegmentSize
	SegmentAge   time.Duration // 0: the broker's default

	// SkipTo is the lowest offset of a new record. A shard that ends before it skips there. A restore, a
	// promotion or a recovery from the store sets it, so that the offsets of lost records are not used again. So does
	// [LogPatch.SkipPast].
	SkipTo uint64 `json:",omitempty"`

	CreatedAt time.Time
	Version   uint64 // catalog version of the last change; used as the ETag
	// Deleted marks a tombstone, which stays in the snapshot until every broker has removed the
	// log's data. A broker never deletes a log just because the catalog omits it.
	Deleted bool
}

// FullName returns "tenant/namespace/name".
func (l *Log) FullName() string { return FullName(l.Tenant, l.Namespace, l.Name) }

// SegmentSize returns the size in bytes at which a segment is closed. Retention deletes only whole
// segments, so the default shrinks if MaxBytes or LocalMaxBytes is small.
func (l *Log) SegmentSize() int64 {
	if l.SegmentBytes > 0 {
		return l.SegmentBytes
	}
	size := int64(DefaultSegmentBytes)
	if l.Keep == KeepNewest || l.Keep == KeepUnsettled {
		size = ReclaimedSegmentBytes
	}
	for _, limit := range [...]int64{l.MaxBytes, l.LocalMaxBytes} {
		if limit > 0 {
			size = min(size, max(limit/4, MinSegmentBytes))
		}
	}
	return size
}

// SetDefaults fills in the defaults of the fields that are unset and cannot be zero.
func (l *Log) SetDefaults() {
	l.Tenant, l.Namespace = cmp.Or(l.Tenant, DefaultTenant), cmp.Or(l.Namespace, DefaultNamespace)
	l.Preset = cmp.Or(l.Preset, PresetStream)
	for _, s := range LogSettings() {
		if value := s.Get(l); isZero(value) && s.fault(value) != "" {
			s.Set(l, s.defaultFor(l))
		}
	}
}

func (l *Log) defaultMinAck() string {
	if l.Replicas > 1 && (l.Ack == AckQuorum || l.Ack == AckLeader) {
		return l.Ack
	}
	return AckNone
}

func (l *Log) defaultKeep() string {
	switch l.Preset {
	case PresetCache:
		return KeepNewest
	case PresetQueue:
		return KeepUnsettled
	}
	return KeepAll
}

// defaultPartitioner returns the partitioner of a new log. Unlike the values of [Log.SetDefaults], it
// must not replace an empty one, which stands for XXH64 in every stored log.
func (l *Log) defaultPartitioner() string {
	if l.Keep == KeepNewest {
		// Such a log refuses a Kafka producer's misplaced keys, so its conditions and watches keep working.
		return PartitionerXXH64
	}
	return PartitionerMurmur2
}

// defaultTombstones returns the TombstoneRetention of a log that gets its Keep now. A Kafka
// consumer has no other way to learn of a deletion.
func (l *Log) defaultTombstones() time.Duration {
	if l.Keep == KeepNewest && l.Storage == StorageDisk {
		return DefaultTombstoneRetention
	}
	return 0
}

// Problem is a validation error in one field of a document.
type Problem struct {
	Path    string `json:"path"`
	Message string `json:"message"`
}

// String formats the problem on one line.
func (p Problem) String() string { return p.Path + ": " + p.Message }

// Validate returns all errors in the log's settings for a single node.
func (l *Log) Validate() []Problem { return l.ValidateFor(1) }

// ValidateFor is like [Log.Validate] for a cluster with the given number of brokers.
func (l *Log) ValidateFor(brokers int) []Problem {
	var ps problems
	ps.name("tenant", l.Tenant)
	ps.name("namespace", l.Namespace)
	ps.name("name", l.Name)
	if presets := []string{PresetStream, PresetCache, PresetQueue}; !slices.Contains(presets, l.Preset) {
		ps.add("preset", "%.100q is not one of %q", l.Preset, presets)
	}
	// These rules involve several settings, or more than a range.
	var rules problems
	l.validateGrown(&rules)
	l.validateReplicas(&rules, brokers)
	if l.KafkaName != "" && !ValidKafkaName(l.KafkaName) {
		rules.add("kafka_name", "%.100q is not a valid topic name: %s", l.KafkaName, KafkaNameRule)
	}
	rules.kafkaConfigs(l.KafkaConfigs)
	if l.Ack == AckLeader && l.MinAck == AckQuorum {
		rules.add("min_ack", "%q is stronger than the log's ack setting %q: use %q or %q", l.MinAck, l.Ack, AckNone, AckLeader)
	}
	l.validateNewest(&rules)
	l.validateMemory(&rules)
	l.validateSizeLimits(&rules)
	l.validateTier(&rules)
	l.validateImportSource(&rules)
	return append(ps, l.validateEach(rules)...)
}

// validateEach checks each setting against its declaration, and returns the problems in the declarations' order.
// If rules has a problem with a setting, that takes the place of the check, because it says more.
func (l *Log) validateEach(rules problems) (ps problems) {
	for _, s := range LogSettings() {
		value := s.Get(l)
		switch i := slices.IndexFunc(rules, func(p Problem) bool { return p.Path == s.Name }); {
		case i >= 0:
			ps = append(ps, rules[i])
			rules = slices.Delete(rules, i, i+1)
		case s.appliesTo(l):
			if fault := s.fault(value); fault != "" {
				ps.add(s.Name, "%s", fault)
			}
		case isZero(value), value == s.Implied:
		case s.needs.Name == "keep" && !slices.Contains([]string{KeepAll, KeepNewest, KeepUnsettled}, l.Keep):
			// The setting may apply once keep is corrected.
		default:
			ps.add(s.Name, "does not apply with %s %#v: leave it out, or use %[1]s %#[3]v", s.needs.Name, s.needs.Get(l), s.needs.value)
		}
	}
	return append(ps, rules...)
}

func (l *Log) validateReplicas(ps *problems, brokers int) {
	switch {
	case l.Replicas < 1:
		ps.add("replicas", "%d is below the minimum of 1", l.Replicas)
	case l.Replicas == 1:
	case brokers <= 1:
		ps.add("replicas", "%d copies need a cluster; one node holds one copy: use replicas 1", l.Replicas)
	case l.Replicas > brokers && l.Replicas <= MaxReplicas: // more brokers would not help beyond that
		ps.add("replicas", "%d copies need as many brokers, and the cluster has %d", l.Replicas, brokers)
	}
}

// validateNewest rejects settings that would remove a key before it expires or is deleted.
func (l *Log) validateNewest(ps *problems) {
	if l.Keep != KeepNewest {
		return
	}
	const ends = "with keep %q a key stays until it expires or is deleted, and the size is bounded by max_keys"
	if l.MaxAge != 0 {
		ps.add("max_age", "%v must be 0s: "+ends+"; use ttl", Duration(l.MaxAge), l.Keep)
	}
	if l.MaxBytes != 0 {
		ps.add("max_bytes", "%d must be 0: "+ends, l.MaxBytes, l.Keep)
	}
	if l.OnFull == OnFullDropOldest {
		ps.add("on_full", "%q would drop keys: "+ends+"; use on_full %q", l.OnFull, l.Keep, OnFullRefuse)
	}
}

// validateMemory rejects the settings that need a disk.
func (l *Log) validateMemory(ps *problems) {
	switch {
	case l.Storage != StorageMemory:
	case l.Keep == KeepNewest:
		if l.TombstoneRetention > 0 {
			ps.add("tombstone_retention", "%v must be 0s with storage %q, where deleting keys must free memory", Duration(l.TombstoneRetention), l.Storage)
		}
		if l.CompactionLag > 0 {
			ps.add("compaction_lag", "%v must be 0s with storage %q, where replacing a value must free memory", Duration(l.CompactionLag), l.Storage)
		}
	case l.Keep == KeepUnsettled:
		ps.add("storage", "%q loses messages and settlements on restart, and has no groups: keep %q needs storage %q",
			l.Storage, l.Keep, StorageDisk)
	case l.OnFull == OnFullDropOldest:
		ps.add("on_full", "does not apply with storage %q, which always drops its oldest "+
			"records when full: leave it out", l.Storage)
	}
}

// validateSizeLimits requires a limit of at least one segment, because retention deletes only whole ones.
func (l *Log) validateSizeLimits(ps *problems) {
	least, what := int64(MinMaxBytes), "the minimum"
	if MinSegmentBytes <= l.SegmentBytes && l.SegmentBytes <= MaxSegmentBytes {
		least, what = l.SegmentBytes, "one segment: at least segment_bytes,"
	}
	if l.Keep != KeepNewest && l.MaxBytes != 0 && l.MaxBytes < least {
		ps.add("max_bytes", "%d is below %s %d; 0 means no limit", l.MaxBytes, what, least)
	}
	if l.Tiered && l.LocalMaxBytes != 0 && l.LocalMaxBytes < least {
		ps.add("local_max_bytes", "%d is below %s %d; 0 means no limit", l.LocalMaxBytes, what, least)
	}
}

type problems []Problem

func (ps *problems) add(path, format string, args ...any) {
	*ps = append(*ps, Problem{Path: path, Message: fmt.Sprintf(format, args...)})
}

func (ps *problems) name(path, v string) {
	if !ValidName(v) {
		ps.add(path, "%.100q is not a valid name: %s", v, NameRule)
	}
}

// Values of Log.Unmatched, a queue's rule for a new message that no group selects. In a queue without
// groups, that is every message.
const (
	UnmatchedKeep   = "keep"   // store it for a later group; the default, which a Log holds as ""
	UnmatchedRefuse = "refuse" // fail the push
	UnmatchedDrop   = "drop"   // acknowledge and count it, but never deliver it
)

// ShardRef names one shard of one log.
type ShardRef struct {
	Log   batch.LogID
	Shard uint32
}
