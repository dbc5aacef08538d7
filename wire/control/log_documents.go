// SPDX-License-Identifier: Apache-2.0

package control

import (
	"fmt"
	"time"
)

// LogSpec is the request body that creates a log. Omitted fields get the preset's defaults.
type LogSpec struct {
	Name          string    `json:"name" doc:"Name within the namespace: [a-z0-9][a-z0-9._-]{0,63}" example:"orders"`
	Shards        *int      `json:"shards,omitempty" doc:"1 to 1024; only a stream or queue on disk can get more later. Default 1"`
	Replicas      *int      `json:"replicas,omitempty" doc:"Replicas of each shard: 1 to 7, at most one per broker. Default 3 with three or more brokers, otherwise 1"`
	Ack           *string   `json:"ack,omitempty" doc:"When a record is committed: leader or quorum. Default quorum"`
	MinAck        *string   `json:"min_ack,omitempty" doc:"The weakest acknowledgement that a publish may request: none, leader or quorum. Default none, or the ack rule if replicated"`
	Fsync         *string   `json:"fsync,omitempty" doc:"When an append is flushed: always, interval or never. Default always"`
	FsyncInterval *Duration `json:"fsync_interval,omitempty" doc:"With fsync interval: 1ms to 1m. Default 100ms" example:"100ms"`
	Storage       *string   `json:"storage,omitempty" doc:"disk or memory; keep unsettled needs disk. Default disk"`
	Keep          *string   `json:"keep,omitempty" doc:"Which records are kept. all: every record, up to max_age and max_bytes. newest: the latest record of each key. unsettled: like all, but a record is also deleted once the log has groups and all of them have settled it. Default all for a stream, newest for a cache, unsettled for a queue"`
	MaxKeys       *int64    `json:"max_keys,omitempty" doc:"With keep newest: keys per shard, beyond which new ones are refused; 1 to 1000000000. Default 10000000"`
	TTL           *Duration `json:"ttl,omitempty" doc:"With keep newest: the TTL of records that do not set one; 1ms to 3650d. Default 0s: no expiry" example:"30m"`
	MaxAge        *Duration `json:"max_age,omitempty" doc:"Records older than this are removed, by whole segments, and lost to groups that have not settled them; at least 1s; not with keep newest. Default 0s: no limit" example:"7d"`
	MaxBytes      *int64    `json:"max_bytes,omitempty" doc:"Bytes kept per shard; at least segment_bytes, and 1 MiB where that is not set; with keep unsettled, pushes are refused at the limit unless on_full is drop-oldest; deleted records are lost to groups that have not settled them; not with keep newest. Default 0: no limit"`
	OnFull        *string   `json:"on_full,omitempty" doc:"When the disk is full, or a queue is at max_bytes: refuse, or drop-oldest to delete the oldest segments, not with keep newest. Default refuse"`
	DedupWindow   *Duration `json:"dedup_window,omitempty" doc:"How long a dedup id is remembered after its first record: 1s to 1d. Default 2m"`
	SegmentBytes  *int64    `json:"segment_bytes,omitempty" doc:"Size at which a segment is closed: 4 KiB to 4 GiB. Default 0: 256 MiB, 16 MiB with keep newest or unsettled; or a quarter of max_bytes or local_max_bytes where that is less"`
	SegmentAge    *Duration `json:"segment_age,omitempty" doc:"Age at which a segment is closed; at least 1s. Default 0s: the broker's default"`
	Partitioner   *string   `json:"partitioner,omitempty" doc:"The hash that maps keys to shards: xxh64, or murmur2 as in Kafka's Java client; cannot change later. Default murmur2, or xxh64 with keep newest"`
	KafkaName     *string   `json:"kafka_name,omitempty" doc:"The name of a Kafka topic that is not a valid name here. If name repeats it, the log gets a simplified name with a hash. Cannot change later"`

	TombstoneRetention *Duration `json:"tombstone_retention,omitempty" doc:"With keep newest on disk: the least time for which compaction keeps a deleted key's tombstone, up to 3650d. Default 1d" example:"1d"`
	CompactionLag      *Duration `json:"compaction_lag,omitempty" doc:"With keep newest on disk: the least time after its append for which compaction keeps a replaced record, up to 3650d. Default 0s" example:"1h"`
	MaxCompactionLag   *Duration `json:"max_compaction_lag,omitempty" doc:"With keep newest on disk: the time within which a replaced, deleted or expired value leaves the disks; 1s to 3650d and at least compaction_lag, or 0s for no limit. Default 7d, or twice compaction_lag if that is more; 0s with kafka_name or kafka_configs" example:"7d"`
	AppendTimestamps   *bool     `json:"append_timestamps,omitempty" doc:"Whether the broker's time replaces the timestamps of records that Kafka clients produce. Default false"`
	KafkaConfigs       *string   `json:"kafka_configs,omitempty" doc:"Set by the Kafka listener: the topic configs that no other setting expresses, as name=value pairs separated by semicolons"`
	MaxDedupIDs        *int64    `json:"max_dedup_ids,omitempty" doc:"Dedup ids that a shard remembers, beyond which new ones are refused: up to 8000000. Each takes about 50 bytes of memory. Default 0: 2000000"`

	Unmatched *string `json:"unmatched,omitempty" doc:"With keep unsettled: what happens to a new message that no group selects. keep stores it for a later group, refuse fails the push, and drop acknowledges and counts it but never delivers it. Default keep"`

	ImportSource *string `json:"import_source,omitempty" doc:"Set by margay kafka-import: the ids of the Kafka cluster and topic that are copied into the log. Other writers are refused until it is removed. Cannot be set later"`

	Tiered        *bool     `json:"tiered,omitempty" doc:"Copy sealed segments to the brokers' store, so that max_age and max_bytes can exceed the disks. Only for a stream on disk with keep all and on_full refuse. Cannot be turned off. Default false"`
	LocalMaxAge   *Duration `json:"local_max_age,omitempty" doc:"With tiered: uploaded segments older than this leave the brokers' disks; at least 1s, or 0s for no limit. Default 1d" example:"6h"`
	LocalMaxBytes *int64    `json:"local_max_bytes,omitempty" doc:"With tiered: bytes per shard beyond which uploaded segments leave the brokers' disks; at least segment_bytes, and 1 MiB where that is not set. Default 0: no limit"`
}

// LogPatch is the request body that changes a log. Omitted settings keep their values. Storage
// cannot change; it is included so that a different value is refused with the reason.
type LogPatch struct {
	Shards        *int      `json:"shards,omitempty" doc:"Can only rise, up to 1024, and only for a stream or queue on disk without keep newest. Needs move_keys, and for a queue format version 10. New shards start empty"`
	Replicas      *int      `json:"replicas,omitempty" doc:"1 to 7, at most one per broker; replicas are added or removed in the background"`
	Storage       *string   `json:"storage,omitempty" doc:"Cannot change"`
	Ack           *string   `json:"ack,omitempty" doc:"leader or quorum"`
	MinAck        *string   `json:"min_ack,omitempty" doc:"none, leader or quorum"`
	Fsync         *string   `json:"fsync,omitempty" doc:"always, interval or never"`
	FsyncInterval *Duration `json:"fsync_interval,omitempty" doc:"With fsync interval: 1ms to 1m" example:"100ms"`
	Keep          *string   `json:"keep,omitempty" doc:"Can change only from all, irreversibly, and not once shards were added. newest requires max_age and max_bytes to be 0, and deletes superseded records. unsettled deletes records that all groups have settled"`
	MaxKeys       *int64    `json:"max_keys,omitempty" doc:"With keep newest: 1 to 1000000000; lowering it deletes no keys"`
	TTL           *Duration `json:"ttl,omitempty" doc:"With keep newest: 1ms to 3650d, 0s: no expiry; applies to records put from now on. It is also the retention of the records that Kafka clients have stored, unless their topic only compacts" example:"30m"`
	MaxAge        *Duration `json:"max_age,omitempty" doc:"0s: no limit; not with keep newest" example:"7d"`
	MaxBytes      *int64    `json:"max_bytes,omitempty" doc:"0: no limit; not with keep newest"`
	OnFull        *string   `json:"on_full,omitempty" doc:"refuse, or drop-oldest, not with keep newest"`
	DedupWindow   *Duration `json:"dedup_window,omitempty" doc:"1s to 1d; raising it does not restore forgotten ids"`
	SegmentBytes  *int64    `json:"segment_bytes,omitempty" doc:"0: the default; applies to segments opened from now on"`
	SegmentAge    *Duration `json:"segment_age,omitempty" doc:"0s: the default"`

	TombstoneRetention *Duration `json:"tombstone_retention,omitempty" doc:"With keep newest on disk: 0s to 3650d. Becomes 1d when keep changes to newest. Raising it does not restore removed tombstones" example:"1d"`
	CompactionLag      *Duration `json:"compaction_lag,omitempty" doc:"With keep newest on disk: 0s to 3650d; raising it does not restore removed records" example:"1h"`
	MaxCompactionLag   *Duration `json:"max_compaction_lag,omitempty" doc:"With keep newest on disk: 1s to 3650d and at least compaction_lag; 0s: no limit. It overrides max.compaction.lag.ms in kafka_configs, which stores it" example:"7d"`
	AppendTimestamps   *bool     `json:"append_timestamps,omitempty" doc:"Whether the broker's time replaces the timestamps of records that Kafka clients produce"`
	KafkaConfigs       *string   `json:"kafka_configs,omitempty" doc:"Set by the Kafka listener: the topic configs that no other setting expresses, as name=value pairs separated by semicolons"`
	MaxDedupIDs        *int64    `json:"max_dedup_ids,omitempty" doc:"Per shard, up to 8000000; 0: 2000000. Lowering it forgets no ids"`

	Unmatched *string `json:"unmatched,omitempty" doc:"With keep unsettled: keep, refuse or drop. Applies to the messages that are pushed from now on"`

	ImportSource *string `json:"import_source,omitempty" doc:"Can change only to the empty string, which permanently ends the import and admits other writers"`

	Tiered        *bool     `json:"tiered,omitempty" doc:"Can change only to true, for a stream on disk with keep all and on_full refuse. Gets, watches, conditions and counters then stop working"`
	LocalMaxAge   *Duration `json:"local_max_age,omitempty" doc:"With tiered: at least 1s; 0s: no limit. Becomes 1d when tiering is enabled. Raising it brings no segments back" example:"6h"`
	LocalMaxBytes *int64    `json:"local_max_bytes,omitempty" doc:"With tiered: per shard; 0: no limit. Raising it brings no segments back"`

	Partitioner *string `json:"partitioner,omitempty" doc:"xxh64 or murmur2. Can change only while a log of one shard gets more"`
	MoveKeys    bool    `json:"move_keys,omitempty" doc:"Consent to more shards: keys move, so a key's order and a group's key limits do not hold across the change. Conditions, counters, touches, watches and a named producer's records with a key are refused permanently. A get by key can be refused once old records are deleted, and a repeated margay log replay duplicates records. Order, priorities, atomic batches and AckAndPublish work only within a shard, a message's id needs its shard, and the shards divide a group's throttle"`

	SkipPast *uint64 `json:"skip_past,omitempty" doc:"With keep newest. Sent by margay log replay: the highest version of the log that it copies. Every shard permanently skips past that and past the time in microseconds, so that no version of that log is used again"`
}

// LogDocument describes a log in API responses.
type LogDocument struct {
	ID            string    `json:"id" doc:"Random and never reused; distinguishes a log from a later one of the same name"`
	Tenant        string    `json:"tenant"`
	Namespace     string    `json:"namespace"`
	Name          string    `json:"name"`
	Shards        int       `json:"shards"`
	FirstShards   int       `json:"first_shards,omitempty" doc:"The original number of shards; absent unless some were added"`
	Replicas      int       `json:"replicas"`
	Ack           string    `json:"ack"`
	MinAck        string    `json:"min_ack"`
	Fsync         string    `json:"fsync"`
	FsyncInterval *Duration `json:"fsync_interval,omitempty" doc:"Only with fsync interval"`
	Storage       string    `json:"storage"`
	Keep          string    `json:"keep" doc:"Which records are kept: all, newest or unsettled"`
	MaxKeys       int64     `json:"max_keys,omitempty" doc:"Per shard; only with keep newest"`
	TTL           Duration  `json:"ttl,omitempty" doc:"The TTL of records that do not set one; absent if they do not expire"`
	MaxAge        Duration  `json:"max_age" doc:"0s: no limit"`
	MaxBytes      int64     `json:"max_bytes" doc:"Per shard; 0: no limit"`
	OnFull        string    `json:"on_full" doc:"When the disk is full, or a queue is at max_bytes"`
	DedupWindow   Duration  `json:"dedup_window" doc:"How long a dedup id is remembered"`
	SegmentBytes  int64     `json:"segment_bytes" doc:"0: the default"`
	SegmentAge    Duration  `json:"segment_age" doc:"0s: the default"`
	Partitioner   string    `json:"partitioner,omitempty" doc:"The hash that maps keys to shards; absent for xxh64"`
	KafkaName     string    `json:"kafka_name,omitempty" doc:"The name that Kafka clients see, if it differs"`
	CreatedAt     time.Time `json:"created_at"`
	Version       uint64    `json:"version" doc:"Rises with every change; the ETag quotes it"`

	TombstoneRetention Duration `json:"tombstone_retention,omitempty" doc:"The least time for which compaction keeps a tombstone; absent if 0s"`
	CompactionLag      Duration `json:"compaction_lag,omitempty" doc:"The least time for which compaction keeps a replaced record; absent if 0s"`
	MaxCompactionLag   Duration `json:"max_compaction_lag,omitempty" doc:"The time within which a replaced, deleted or expired value leaves the disks; absent if there is no limit"`
	AppendTimestamps   bool     `json:"append_timestamps,omitempty" doc:"The broker's time replaces the timestamps of Kafka producers; absent if false"`
	KafkaConfigs       string   `json:"kafka_configs,omitempty" doc:"The topic configs of Kafka that no other setting expresses"`
	MaxDedupIDs        int64    `json:"max_dedup_ids,omitempty" doc:"Dedup ids that a shard remembers; absent for the default of 2000000"`

	Unmatched string `json:"unmatched,omitempty" doc:"A queue's rule for a new message that no group selects: refuse or drop; absent for keep"`

	ImportSource string `json:"import_source,omitempty" doc:"The ids of the Kafka cluster and topic that are being copied into the log, which refuses other writers; absent otherwise"`

	Tiered        bool     `json:"tiered,omitempty" doc:"Sealed segments are copied to the brokers' store; absent if false"`
	LocalMaxAge   Duration `json:"local_max_age,omitempty" doc:"The age at which uploaded segments leave the brokers' disks; absent if there is no limit"`
	LocalMaxBytes int64    `json:"local_max_bytes,omitempty" doc:"The size per shard beyond which uploaded segments leave the brokers' disks; absent if there is no limit"`
}

// NewLogDocument converts a catalog entry to a [LogDocument].
func NewLogDocument(l *Log) LogDocument {
	s := LogDocument{
		ID: l.ID.String(), Tenant: l.Tenant, Namespace: l.Namespace, Name: l.Name,
		Shards: l.Shards, FirstShards: l.FirstShards, Replicas: l.Replicas, Ack: l.Ack, MinAck: l.MinAck,
		Fsync: l.Fsync, Storage: l.Storage, Keep: l.Keep, MaxKeys: l.MaxKeys, TTL: Duration(l.TTL),
		MaxAge: Duration(l.MaxAge), MaxBytes: l.MaxBytes, OnFull: l.OnFull, DedupWindow: Duration(l.DedupWindow),
		SegmentBytes: l.SegmentBytes, SegmentAge: Duration(l.SegmentAge),
		Partitioner: l.Partitioner, KafkaName: l.KafkaName, TombstoneRetention: Duration(l.TombstoneRetention),
		CompactionLag: Duration(l.CompactionLag), AppendTimestamps: l.AppendTimestamps, KafkaConfigs: l.KafkaConfigs,
		MaxDedupIDs: l.MaxDedupIDs, CreatedAt: l.CreatedAt.UTC(), Version: l.Version,
		Tiered: l.Tiered, LocalMaxAge: Duration(l.LocalMaxAge), LocalMaxBytes: l.LocalMaxBytes,
		Unmatched: l.Unmatched, ImportSource: l.ImportSource, MaxCompactionLag: Duration(l.MaxCompactionLag()),
	}
	if l.Fsync == FsyncInterval {
		d := Duration(l.FsyncInterval)
		s.FsyncInterval = &d
	}
	return s
}

// Streams, caches and queues have the same fields. They differ only in their defaults and their
// REST collection.

// StreamSpec is the request body that creates a stream. Omitted fields get their defaults.
type StreamSpec LogSpec

// Log builds and validates the stream's catalog entry; see [LogSpec.Log].
func (s *StreamSpec) Log(tenant, namespace string) (Log, []Problem) {
	return (*LogSpec)(s).Log(PresetStream, tenant, namespace)
}

// StreamPatch is the request body that updates a stream. Omitted fields are unchanged.
type StreamPatch LogPatch

// Stream describes a stream in API responses.
type Stream LogDocument

// NewStream converts a catalog entry to a [Stream].
func NewStream(l *Log) Stream { return Stream(NewLogDocument(l)) }

// StreamList is one page of a listing, in order of name.
type StreamList struct {
	Items []Stream `json:"items" nullable:"false"`
	Next  string   `json:"next,omitempty" doc:"Cursor of the next page; absent on the last"`
}

// CacheSpec is the request body that creates a cache. Omitted fields get their defaults.
type CacheSpec LogSpec

// Log builds and validates the cache's catalog entry; see [LogSpec.Log].
func (s *CacheSpec) Log(tenant, namespace string) (Log, []Problem) {
	return (*LogSpec)(s).Log(PresetCache, tenant, namespace)
}

// CachePatch is the request body that updates a cache. Omitted fields are unchanged.
type CachePatch LogPatch

// Cache describes a cache in API responses.
type Cache LogDocument

// NewCache converts a catalog entry to a [Cache].
func NewCache(l *Log) Cache { return Cache(NewLogDocument(l)) }

// CacheList is one page of a listing, in order of name.
type CacheList struct {
	Items []Cache `json:"items" nullable:"false"`
	Next  string  `json:"next,omitempty" doc:"Cursor of the next page; absent on the last"`
}

// QueueSpec is the request body that creates a queue. Omitted fields get their defaults.
type QueueSpec LogSpec

// Log builds and validates the queue's catalog entry; see [LogSpec.Log].
func (s *QueueSpec) Log(tenant, namespace string) (Log, []Problem) {
	return (*LogSpec)(s).Log(PresetQueue, tenant, namespace)
}

// QueuePatch is the request body that updates a queue. Omitted fields are unchanged.
type QueuePatch LogPatch

// Queue describes a queue in API responses.
type Queue LogDocument

// NewQueue converts a catalog entry to a [Queue].
func NewQueue(l *Log) Queue { return Queue(NewLogDocument(l)) }

// QueueList is one page of a listing, in order of name.
type QueueList struct {
	Items []Queue `json:"items" nullable:"false"`
	Next  string  `json:"next,omitempty" doc:"Cursor of the next page; absent on the last"`
}

// ETag returns the HTTP entity tag for a version.
func ETag(version uint64) string { return fmt.Sprintf("%q", fmt.Sprint(version)) }
