// SPDX-License-Identifier: Apache-2.0

// Package topicconfig translates between Kafka's topic configs and the settings of a log.
//
// A [Table] lists every topic config of Kafka 2.8 to 4.0. Each one sets a field of the log, is
// enforced by the listener ([ProduceRules]), or changes nothing that a client can rely on. A value
// whose promise Margay cannot keep is refused, as is an unknown name.
//
// A topic's [Overrides] are the configs that it does not leave at their defaults. The log's own
// fields are the authority, because operators change them without Kafka. Log.KafkaConfigs holds
// only the overrides that those fields do not reproduce.
package topicconfig

import (
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/importapi"
	"margay.dev/wire/control"
)

// The configs that code outside the table refers to.
const (
	cleanupPolicy       = "cleanup.policy"
	retentionMillis     = "retention.ms"
	retentionBytes      = "retention.bytes"
	segmentBytes        = "segment.bytes"
	segmentMillis       = "segment.ms"
	tombstoneMillis     = "delete.retention.ms"
	minCompactionLag    = "min.compaction.lag.ms"
	maxCompactionLag    = "max.compaction.lag.ms"
	maxMessageBytes     = "max.message.bytes"
	minInSync           = "min.insync.replicas"
	timestampType       = "message.timestamp.type"
	timestampDifference = "message.timestamp.difference.max.ms"
	timestampBefore     = "message.timestamp.before.max.ms"
	timestampAfter      = "message.timestamp.after.max.ms"
	compressionType     = "compression.type"
	gzipLevelName       = "compression.gzip.level"
	lz4LevelName        = "compression.lz4.level"
	zstdLevelName       = "compression.zstd.level"
	remoteStorage       = "remote.storage.enable"
	localMillis         = "local.retention.ms"
	localBytes          = "local.retention.bytes"
	expireUnknown       = control.KafkaExpireUnknown // Margay's own
	consumerCodecs      = "margay.consumer.codecs"   // likewise
	awaitOpen           = control.KafkaAwaitOpen     // likewise
	importSource        = control.KafkaImportSource  // likewise
)

// maxLong is how Kafka spells "no limit" for most times.
const maxLong = "9223372036854775807"

// Broker holds the broker's settings that topic configs depend on.
type Broker struct {
	// MaxBatch is the size of the largest batch in bytes.
	MaxBatch int
	// Retention is the default of retention.ms. Zero means no limit.
	Retention time.Duration
	// Dev is set in developer mode, where a topic gets fewer replicas than it asks for if brokers
	// are lacking.
	Dev bool
}

// Table holds the definitions of all topic configs for one broker. It is safe for concurrent use.
type Table struct {
	broker Broker
	rows   []row // in order of name
}

// row defines one config.
type row struct {
	name    string
	synonym string // the broker config that supplies the default in Kafka; empty if there is none
	kind    kind
	doc     string
	// fallback is the default. If fallbackOf is set, it returns the default of a given log instead.
	fallback   string
	fallbackOf func(*control.Log) string
	// refuse, if set, returns why the log cannot honor a well-formed value, or "" if it can.
	refuse func(value string, l *control.Log, p Policy) string
}

// NewTable returns the table for a broker.
func NewTable(b Broker) *Table {
	t := &Table{broker: b}
	t.rows = slices.Concat(t.retentionRows(), compactionRows(), t.produceRows(), t.durabilityRows(), fileRows(), shareRows(), remoteRows())
	t.rows = append(t.rows, importRows(t.rows)...)
	slices.SortFunc(t.rows, func(a, b row) int { return compareName(a, b.name) })
	return t
}

func (t *Table) retentionRows() []row {
	return []row{{
		name: cleanupPolicy, synonym: "log.cleanup.policy", kind: listOf("compact", "delete"), fallback: "delete",
		doc: "compact keeps the newest record of each key, and delete applies the retention. A compacted topic stays compacted.",
	}, {
		name: retentionMillis, synonym: "log.retention.ms", kind: long(-1), fallback: formatLimit(t.broker.Retention.Milliseconds()),
		doc: "How long after its append a record is kept if the policy has delete; -1 for no limit.",
	}, {
		name: retentionBytes, synonym: "log.retention.bytes", kind: long(math.MinInt64), fallback: "-1",
		doc:    "The size at which a partition deletes its oldest segment if the policy is delete; -1 for no limit.",
		refuse: refuseCompactedSize,
	}, {
		// A log's segments may be larger than Kafka's, and a copy of its configs must be accepted.
		name: segmentBytes, synonym: "log.segment.bytes", kind: number(kmsg.ConfigTypeInt, 14, control.MaxSegmentBytes),
		fallbackOf: defaultSegmentBytes,
		doc:        "The size at which a segment is closed.",
	}, {
		name: segmentMillis, synonym: "log.roll.ms", kind: long(1), fallbackOf: defaultSegmentMillis,
		doc: "The age at which a segment is closed at the latest.",
	}}
}

func compactionRows() []row {
	return []row{{
		name: tombstoneMillis, synonym: "log.cleaner.delete.retention.ms", kind: long(0), fallback: format(defaultTombstones.Milliseconds()),
		doc: "The least time for which compaction keeps a tombstone.",
	}, {
		name: minCompactionLag, synonym: "log.cleaner.min.compaction.lag.ms", kind: long(0), fallback: "0",
		doc: "The least time for which compaction keeps a replaced record.",
	}, {
		name: maxCompactionLag, synonym: "log.cleaner.max.compaction.lag.ms", kind: long(1), fallback: maxLong,
		doc: "The time after which compaction removes a replaced record even if that frees little space.",
	}, {
		name: "min.cleanable.dirty.ratio", synonym: "log.cleaner.min.cleanable.ratio", kind: ratio(), fallback: "0.5",
		doc: "No effect: Margay compacts when about half of a partition is replaced records.",
	}, {
		name: expireUnknown, kind: boolean(), fallback: "false", refuse: refuseWithoutRetention,
		doc: "Whether the retention also expires the records without a TTL whose origin is not stored.",
	}}
}

func refuseWithoutRetention(value string, _ *control.Log, p Policy) string {
	if value == "true" && (!p.Compact || !p.Delete) {
		return "it applies only with " + cleanupPolicy + "=compact,delete"
	}
	return ""
}

func (t *Table) produceRows() []row {
	const level = "The level of fetched batches, if compression.type names this codec. The default selects the fastest."
	return []row{{
		name: maxMessageBytes, synonym: "message.max.bytes", kind: integer(0), fallback: strconv.Itoa(t.broker.MaxBatch),
		doc:    "The size of the largest batch that a Kafka producer may send, after its compression.",
		refuse: t.refuseBatchSize,
	}, {
		name: timestampType, synonym: "log.message.timestamp.type", kind: oneOf(createTime, logAppendTime), fallback: createTime,
		doc: "With LogAppendTime, the broker's time replaces the timestamps of Kafka producers.",
	}, {
		name: timestampBefore, synonym: "log." + timestampBefore, kind: long(0), fallback: maxLong,
		doc: "How far a Kafka producer's timestamp may be before the broker's time.",
	}, {
		name: timestampAfter, synonym: "log." + timestampAfter, kind: long(0), fallback: maxLong,
		doc: "How far a Kafka producer's timestamp may be after the broker's time.",
	}, {
		name: timestampDifference, synonym: "log." + timestampDifference, kind: long(0), fallback: maxLong,
		doc: "The limit in each direction that has none of its own.",
	}, {
		name: compressionType, synonym: compressionType, fallback: "producer",
		kind: oneOf("producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"),
		doc:  "The codec of fetched batches, for the consumers that are known to have it. With producer, only compressed batches are sent compressed.",
	}, {
		name: consumerCodecs, kind: listOf("gzip", "snappy", "lz4", "zstd"),
		doc: "The codecs that every Kafka consumer of the topic has, in addition to those that its library is known to have.",
	}, {
		name: awaitOpen, kind: boolean(), fallback: "false",
		doc: "Whether an end offset with read_uncommitted waits for every open transaction in its partition.",
	}, {
		name: importSource, kind: source(),
		doc: "The Kafka topic that is being imported into this one. Other producers wait until the config is deleted. Only creation sets it.",
	}, {
		name: gzipLevelName, synonym: gzipLevelName, kind: gzipLevel(), fallback: defaultGzipLevel, doc: level,
	}, {
		name: lz4LevelName, synonym: lz4LevelName, kind: number(kmsg.ConfigTypeInt, 1, 17), fallback: defaultLZ4Level, doc: level,
	}, {
		name: zstdLevelName, synonym: zstdLevelName, kind: number(kmsg.ConfigTypeInt, -131072, 22), fallback: defaultZstdLevel, doc: level,
	}, {
		name: "message.format.version", synonym: "log.message.format.version", kind: release(), fallback: "3.0-IV1",
		doc: "No effect, as in Kafka since 3.0: batches have message format 2.",
	}, {
		name: "message.downconversion.enable", synonym: "log.message.downconversion.enable", kind: boolean(), fallback: "true",
		doc: "No effect: clients that need message format 0 or 1 are refused.",
	}}
}

func (t *Table) durabilityRows() []row {
	const throttle = "No effect, as in Kafka if brokers have no throttled rate."
	return []row{{
		name: minInSync, synonym: minInSync, kind: integer(1), fallbackOf: func(l *control.Log) string { return strconv.Itoa(ackedCopies(l)) },
		doc:    "The least number of replicas that hold an acknowledged record. Margay waits for a majority, so a higher value is refused.",
		refuse: t.refuseInSync,
	}, {
		name: "unclean.leader.election.enable", synonym: "unclean.leader.election.enable", kind: boolean(), fallback: "false",
		doc:    "Must be false.",
		refuse: refuseTrue("only an operator can elect a replica that lacks acknowledged records, with `margay shard promote --force`"),
	}, {
		name: "flush.messages", synonym: "log.flush.interval.messages", kind: long(1), fallbackOf: defaultFlushMessages,
		doc:    "The most records between two flushes. By default Margay flushes before every acknowledgement.",
		refuse: refuseFlush(defaultFlushMessages),
	}, {
		name: "flush.ms", synonym: "log.flush.interval.ms", kind: long(0), fallbackOf: defaultFlushMillis,
		doc:    "The longest time until a record is flushed. By default Margay flushes before every acknowledgement.",
		refuse: refuseFlush(defaultFlushMillis),
	}, {
		name: "leader.replication.throttled.replicas", kind: replicaList(), doc: throttle,
	}, {
		name: "follower.replication.throttled.replicas", kind: replicaList(), doc: throttle,
	}}
}

func fileRows() []row {
	const doc = "No effect: it tunes Kafka's files."
	return []row{
		{name: "file.delete.delay.ms", synonym: "log.segment.delete.delay.ms", kind: long(0), fallback: "60000", doc: doc},
		{name: "index.interval.bytes", synonym: "log.index.interval.bytes", kind: integer(0), fallback: "4096", doc: doc},
		{name: "preallocate", synonym: "log.preallocate", kind: boolean(), fallback: "false", doc: doc},
		{name: "segment.index.bytes", synonym: "log.index.size.max.bytes", kind: integer(4), fallback: "10485760", doc: doc},
		{name: "segment.jitter.ms", synonym: "log.roll.jitter.ms", kind: long(0), fallback: "0", doc: doc},
	}
}

// deadLetterTopic is a config of Kafka 4.4, which Kafka 4.3 refuses.
const deadLetterTopic = "errors.deadletterqueue.group.enable"

func shareRows() []row {
	return []row{{name: deadLetterTopic, kind: boolean(), fallback: "false", doc: "No effect: the dead letters of a share group stay in its queue groups."}}
}

func remoteRows() []row {
	return []row{{
		name: remoteStorage, kind: boolean(), fallback: "false", refuse: refuseRemote,
		doc: "Whether closed segments are copied to the brokers' store. It cannot be turned off.",
	}, {
		name: localMillis, synonym: "log." + localMillis, kind: long(-2), fallback: "-2",
		doc: "With remote storage, how long after its append a copied record stays on the brokers' disks; -1 or -2 for as long as it is retained.",
	}, {
		name: localBytes, synonym: "log." + localBytes, kind: long(-2), fallback: "-2",
		doc: "With remote storage, the size at which a partition's oldest copied segment leaves the brokers' disks; -1 or -2 for no separate limit.",
	}, {
		name: "remote.log.copy.disable", kind: boolean(), fallback: "false", refuse: refuseCopyPause,
		doc: "Must be false with remote storage.",
	}, {
		name: "remote.log.delete.on.disable", kind: boolean(), fallback: "false",
		doc: "No effect: remote storage cannot be turned off.",
	}}
}

func refuseRemote(value string, l *control.Log, p Policy) string {
	switch {
	case value != "true":
	case p.Compact || l.Preset == control.PresetCache:
		return "a compacted topic cannot have remote storage"
	case l.Keep == control.KeepUnsettled || l.Preset == control.PresetQueue:
		return "the topic is a queue, which cannot have remote storage"
	case l.Storage == control.StorageMemory:
		return "the topic is stored in memory"
	case l.OnFull == control.OnFullDropOldest:
		return "the log's on_full setting must be " + control.OnFullRefuse
	}
	return ""
}

func refuseCopyPause(value string, l *control.Log, _ Policy) string {
	if value == "true" && l.Tiered {
		return "the uploads of a topic with remote storage cannot be stopped"
	}
	return ""
}

// importRows defines an importer's notes. A chosen value has the syntax of its config among others.
func importRows(others []row) []row {
	rows := []row{{
		name: importapi.StartingConfig, kind: boolean(), refuse: refuseWithoutImport,
		doc: "Set by margay kafka-import until every partition has skipped to the source's start.",
	}, {
		name: importapi.FinishedSourceConfig, kind: source(), refuse: refuseDuringImport,
		doc: "Set by margay kafka-import finish: the Kafka topic that was imported into this one.",
	}, {
		name: importapi.FinishedOffsetsConfig, kind: long(math.MinInt64), refuse: refuseDuringImport,
		doc: "Set by margay kafka-import finish: the sum of the partitions' end offsets at that time.",
	}}
	for _, r := range others {
		if slices.Contains(importapi.CutOverConfigs(), r.name) {
			rows = append(rows, row{
				name: importapi.ChosenPrefix + r.name, kind: r.kind, refuse: refuseWithoutImport,
				doc: "The " + r.name + " that margay kafka-import finish sets instead of the source's.",
			})
		}
	}
	return rows
}

func refuseWithoutImport(_ string, l *control.Log, _ Policy) string {
	if !l.Importing() {
		return "it applies only with " + importSource + ", so delete them together, as `margay kafka-import finish` does"
	}
	return ""
}

func refuseDuringImport(_ string, l *control.Log, _ Policy) string {
	if l.Importing() {
		return "it records the end of an import, so it applies only without " + importSource
	}
	return ""
}
