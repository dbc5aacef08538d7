// SPDX-License-Identifier: Apache-2.0

package control

import (
	"crypto/sha256"
	"encoding/binary"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"
)

// KafkaBrokerID returns the id by which Kafka clients know a broker: 30 bits of a hash of its name.
func KafkaBrokerID(name string) int32 {
	sum := sha256.Sum256([]byte(name))
	return int32(binary.BigEndian.Uint32(sum[:]) >> 2)
}

// KafkaNameRule is Kafka's rule for the names of topics.
const KafkaNameRule = `[A-Za-z0-9._-]{1,249}, other than "." and ".."`

// ValidKafkaName reports whether s follows [KafkaNameRule].
func ValidKafkaName(s string) bool {
	return s != "" && s != "." && s != ".." && len(s) <= 249 && !strings.ContainsFunc(s, func(c rune) bool {
		return (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && c != '.' && c != '_' && c != '-'
	})
}

// KafkaExpireUnknown is the topic config that decides whether the retention of a compacted topic expires
// the records whose origin is not stored. It is "true" or "false". If it is not set, they stay and the
// status reports them.
const KafkaExpireUnknown = "margay.expire.unknown.origin"

// ExpiresUnknownOrigin returns the value of [KafkaExpireUnknown], and whether it is set.
func (l *Log) ExpiresUnknownOrigin() (expires, set bool) {
	value := l.kafkaConfig(KafkaExpireUnknown)
	return value == "true", value == "true" || value == "false"
}

// HasCompactPolicy reports whether a cleanup policy with "compact" was stored through Kafka.
func (l *Log) HasCompactPolicy() bool {
	return strings.Contains(l.kafkaConfig("cleanup.policy"), "compact")
}

// IsKafkaTopic reports whether a cache is known to be a Kafka topic: it has a Kafka name, or a cleanup
// policy that was stored through Kafka.
func (l *Log) IsKafkaTopic() bool {
	return l.KafkaName != "" || l.kafkaConfig("cleanup.policy") != ""
}

// HasDeletePolicy reports whether the cleanup policy "compact,delete" was stored through Kafka. Only
// that decision makes a cache's TTL the retention of Kafka's records from before it had one. A policy
// without "compact" does not count, because it was stored before the log became a cache.
func (l *Log) HasDeletePolicy() bool {
	policy := l.kafkaConfig("cleanup.policy")
	return strings.Contains(policy, "compact") && strings.Contains(policy, "delete")
}

// KafkaRetention returns how long a cache keeps the records of Kafka clients, or zero if there is no
// limit. That is its TTL, unless the cleanup policy "compact" alone was stored through Kafka.
func (l *Log) KafkaRetention() time.Duration {
	if l.TTL == 0 || (l.HasCompactPolicy() && !l.HasDeletePolicy()) {
		return 0
	}
	return l.TTL
}

// kafkaConfig returns the value of one of the KafkaConfigs, or "".
func (l *Log) kafkaConfig(name string) string {
	for have, value := range KafkaConfigsOf(l.KafkaConfigs) {
		if have == name {
			return value
		}
	}
	return ""
}

// MaxKafkaConfigs limits the length of Log.KafkaConfigs in bytes, because every broker holds every
// log's entry in memory.
const MaxKafkaConfigs = 4096

// FormatKafkaConfigs returns the value of Log.KafkaConfigs for a set of topic configs: name=value
// pairs in order of name, separated by semicolons. It is a string so that a [Log] is comparable.
// Names must contain neither "=" nor ";", and values no ";".
func FormatKafkaConfigs(configs map[string]string) string {
	pairs := make([]string, 0, len(configs))
	for _, name := range slices.Sorted(maps.Keys(configs)) {
		pairs = append(pairs, name+"="+configs[name])
	}
	return strings.Join(pairs, ";")
}

// KafkaConfigsOf yields the names and values in a result of [FormatKafkaConfigs].
func KafkaConfigsOf(text string) iter.Seq2[string, string] {
	return func(yield func(name, value string) bool) {
		for rest := text; rest != ""; {
			var pair string
			pair, rest, _ = strings.Cut(rest, ";")
			name, value, _ := strings.Cut(pair, "=")
			if !yield(name, value) {
				return
			}
		}
	}
}

// kafkaConfigs checks the format only. The Kafka listener judges the names and values.
func (ps *problems) kafkaConfigs(text string) {
	if len(text) > MaxKafkaConfigs {
		ps.add("kafka_configs", "%d bytes are above the maximum of %d", len(text), MaxKafkaConfigs)
		return
	}
	configs := maps.Collect(KafkaConfigsOf(text))
	_, unnamed := configs[""]
	unprintable := strings.ContainsFunc(text, func(c rune) bool { return c < ' ' || c > '~' })
	if unnamed || unprintable || FormatKafkaConfigs(configs) != text {
		ps.add("kafka_configs", "%.100q is not a list of name=value pairs in printable ASCII, in order of name and separated by semicolons", text)
	}
}

// KafkaImportSource is the topic config that shows Log.ImportSource.
const KafkaImportSource = "margay.import.source"

// ImportSourceRule describes the values that [ValidImportSource] accepts.
const ImportSourceRule = "1 to 255 characters of printable ASCII, without spaces and semicolons"

const maxImportSource = 255

// ValidImportSource reports whether text follows [ImportSourceRule].
func ValidImportSource(text string) bool {
	forbidden := func(c rune) bool { return c <= ' ' || c > '~' || c == ';' }
	return text != "" && len(text) <= maxImportSource && !strings.ContainsFunc(text, forbidden)
}

// Importing reports whether only an importer may write to the log.
func (l *Log) Importing() bool { return l.ImportSource != "" }

func (l *Log) validateImportSource(ps *problems) {
	switch {
	case !l.Importing():
	case !ValidImportSource(l.ImportSource):
		ps.add("import_source", "%.100q is not %s", l.ImportSource, ImportSourceRule)
	case l.Storage == StorageMemory:
		ps.add("import_source", "needs storage %q: a log in memory loses its records at a restart", StorageDisk)
	}
}

// applyImportSource only lets an import end. If one could begin later, a broker that had not seen the change
// would give an ordinary producer the offsets of the source's records.
func (p *LogPatch) applyImportSource(l *Log, fixed *problems) {
	switch {
	case p.ImportSource == nil || *p.ImportSource == l.ImportSource:
	case *p.ImportSource == "":
		l.ImportSource = ""
	default:
		fixed.add("import_source", "can be set only at creation: delete the %s, and import it again", l.Preset)
	}
}

// KafkaProducer is what one shard knows about an idempotent or transactional Kafka producer.
type KafkaProducer struct {
	Shard ShardRef
	ID    int64
	Epoch int16
	// Records counts the records that the producer has sent to the shard in this epoch.
	Records uint64
	// LastActive is the time of its last batch, or of the last change of its transaction.
	LastActive time.Time
	// TransactionalID is empty for a producer that is only idempotent. The fields below are then zero.
	TransactionalID string
	Transaction     uint64 // number of the latest one
	// Open is set until the shard learns the transaction's outcome. Since is when it was opened or ended.
	Open  bool
	Since time.Time
	// StagedRecords and StagedBytes measure what is neither released nor aborted yet.
	StagedRecords, StagedBytes uint64
	// HoldsRetention is set if those bytes have kept the shard from deleting a segment.
	HoldsRetention bool
	// LastStaged rises with each batch that the transaction stages in the shard. It is 0 if there is none.
	LastStaged uint64
	// Quiet is the time since that batch. It is very long if an earlier leader has staged it.
	Quiet time.Duration
}

// KafkaAwaitOpen is the topic config that makes end offsets with read_uncommitted wait for every open
// transaction. It is "true" or "false".
const KafkaAwaitOpen = "margay.await.open.transactions"

// AwaitsOpenTransactions reports whether [KafkaAwaitOpen] is true.
func (l *Log) AwaitsOpenTransactions() bool {
	return strings.EqualFold(l.kafkaConfig(KafkaAwaitOpen), "true")
}
