// SPDX-License-Identifier: Apache-2.0

package control

import (
	"cmp"
	"slices"
	"strings"
)

// LogSetting declares one setting of a log. Rules that involve several settings are in [Log.ValidateFor].
type LogSetting struct {
	Setting
	// Change says how the setting of an existing log can change.
	Change Change
	// CreateOnly and StreamOnly limit the commands that have the setting's flag.
	CreateOnly, StreamOnly bool

	// needs is the value of another setting without which this one must be zero, or nil.
	needs *condition
	// defaultOf computes the default that DefaultRule describes. It may read only the log's preset and the
	// settings that are declared before this one.
	defaultOf func(*Log) any
	// loss describes what a change can lose, or returns "". It is for the cases that Lowering cannot express.
	loss lossRule
}

// Change is the way in which a setting of an existing log can change.
type Change uint8

// The values of [LogSetting.Change].
const (
	// ChangeFree lets a patch give any valid value. A request that sets all settings resets an omitted one.
	ChangeFree Change = iota
	// ChangeLasting is like ChangeFree, but that request leaves an omitted setting to the operator.
	ChangeLasting
	// ChangeGuarded is like ChangeLasting, but the setting changes only by a rule of its own in [LogPatch.ApplyFor].
	ChangeGuarded
)

type lossRule func(s *Setting, from, to *LogDocument) string

// condition is the value that a setting must have.
type condition struct {
	Setting
	value any
}

// LogSettings returns the declarations of a log's settings. Each comes after those that its default depends on.
func LogSettings() []LogSetting {
	const noLimit = "no limit"
	newest := &condition{Name: "keep", value: KeepNewest}
	tiered := &condition{Name: "tiered", value: true}
	return []LogSetting{
		{
			Name: "shards", Type: SettingNumber, Min: 1, Max: MaxShards, Default: 1, Change: ChangeGuarded, CreateOnly: true,
			Help: "number of shards (partitions); only a stream or queue on disk can get more later",
		},
		{
			Name: "replicas", Type: SettingNumber, Min: 1, Max: MaxReplicas, Change: ChangeLasting,
			Help:        "number of replicas of each shard, each on a different broker",
			DefaultRule: "3 with three or more brokers, otherwise 1",
			defaultOf:   func(l *Log) any { return max(l.Replicas, 1) }, // a log does not know the number of brokers
			Lowering:    "deletes copies, so that each shard has only %v",
		},
		{
			Name: "ack", Type: SettingWord, Choices: []string{AckLeader, AckQuorum}, Default: AckQuorum,
			Help: "replicas that must store a record before it is committed: leader or quorum",
			loss: becoming(AckLeader, "loses the acknowledged records that only the leader has whenever it fails"),
		},
		{
			Name: "min_ack", Type: SettingWord, Choices: []string{AckNone, AckLeader, AckQuorum},
			Help:        "lowest acknowledgement level that a publish may request: none, leader or quorum",
			DefaultRule: "that of --ack if the log is replicated, otherwise none",
			defaultOf:   func(l *Log) any { return l.defaultMinAck() },
		},
		{
			Name: "fsync", Type: SettingWord, Choices: []string{FsyncAlways, FsyncInterval, FsyncNever}, Default: FsyncAlways,
			Help: "when records are flushed to the disk: always (before the ack), interval or never",
			loss: lossOfFsync,
		},
		{
			Name: "fsync_interval", Type: SettingDuration, Min: int64(MinFsyncInterval), Max: int64(MaxFsyncInterval),
			Default: Duration(DefaultFsyncInterval), needs: &condition{Name: "fsync", value: FsyncInterval},
			Help: "with --fsync interval: time between flushes",
		},
		{
			Name: "storage", Type: SettingWord, Choices: []string{StorageDisk, StorageMemory}, Default: StorageDisk,
			Change: ChangeGuarded, CreateOnly: true,
			Help: "disk, or memory (lost on restart; not with --keep unsettled)",
		},
		{
			Name: "keep", Type: SettingWord, Choices: []string{KeepAll, KeepNewest, KeepUnsettled}, Change: ChangeGuarded,
			Help:        "records to retain: all, newest (per key) or unsettled (until every group has settled them); can change only from all",
			DefaultRule: "all for a stream, newest for a cache, unsettled for a queue",
			defaultOf:   func(l *Log) any { return l.defaultKeep() },
			loss:        lossOfKeep,
		},
		{
			Name: "partitioner", Type: SettingWord, Choices: []string{PartitionerXXH64, PartitionerMurmur2}, Implied: PartitionerXXH64,
			Change: ChangeGuarded, CreateOnly: true,
			Help:        "hash that maps keys to shards: murmur2 as in Kafka's Java client, or xxh64; cannot change later",
			DefaultRule: "murmur2, or xxh64 with --keep newest",
			defaultOf:   func(l *Log) any { return l.defaultPartitioner() },
		},
		{
			Name: "on_full", Type: SettingWord, Choices: []string{OnFullRefuse, OnFullDropOldest}, Default: OnFullRefuse,
			Help: "when the disk is full, or a queue is at --max-bytes: refuse new records, or drop-oldest to delete old ones (not with --keep newest)",
			loss: becoming(OnFullDropOldest, "deletes the oldest records whenever space runs out"),
		},
		{
			Name: "unmatched", Type: SettingWord, Choices: []string{UnmatchedKeep, UnmatchedRefuse, UnmatchedDrop}, Implied: UnmatchedKeep,
			Change: ChangeLasting, needs: &condition{Name: "keep", value: KeepUnsettled},
			Help: "with --keep unsettled: if no group selects a new message, keep it, refuse the push, or drop and count it",
			loss: becoming(UnmatchedDrop, "drops each new message that no group selects"),
		},
		{
			Name: "dedup_window", Type: SettingDuration, Min: int64(MinDedupWindow), Max: int64(MaxDedupWindow),
			Default: Duration(DefaultDedupWindow),
			Help:    "how long a --dedup-id is remembered after its first use",
		},
		{
			Name: "max_dedup_ids", Type: SettingNumber, Max: MaxMaxDedupIDs,
			// It has no implied value, because the default depends on the format version.
			DefaultRule: "2000000, or 600000 below format version 10",
			Help:        "refuse new dedup ids beyond this many in a shard, each of which takes about 50 bytes of memory; 0 means the default",
		},
		{
			Name: "max_age", Type: SettingDuration, Min: int64(MinMaxAge), Zero: noLimit,
			Help:     "remove records older than this, such as 7d; not with --keep newest",
			Lowering: "deletes the records older than %v",
		},
		{
			Name: "segment_age", Type: SettingDuration, Min: int64(MinSegmentAge), Zero: "the default",
			Help: "age at which a segment file is closed",
		},
		{
			Name: "segment_bytes", Type: SettingSize, Min: MinSegmentBytes, Max: MaxSegmentBytes, Zero: "the default",
			Help: "size at which a segment file is closed",
		},
		{
			Name: "max_bytes", Type: SettingSize, Zero: noLimit,
			Help:     "keep at most this much per shard, such as 10GiB; a queue then follows --on-full; not with --keep newest",
			Lowering: "deletes the oldest records beyond %v in a shard, unless it is a queue that refuses pushes instead",
		},
		{
			Name: "max_keys", Type: SettingNumber, Min: 1, Max: MaxMaxKeys, Default: DefaultMaxKeys, needs: newest,
			Help: "with --keep newest: refuse new keys beyond this many in a shard",
		},
		{
			Name: "ttl", Type: SettingDuration, Min: int64(MinTTL), Max: int64(MaxTTL), Zero: "no expiry", needs: newest,
			Help:     "with --keep newest: default time to live of a record, such as 30m",
			Lowering: "deletes any records older than %v that Kafka clients have stored", // other records have their own TTL
		},
		{
			Name: "tombstone_retention", Type: SettingDuration, Max: int64(MaxTTL), needs: newest,
			Help:        "with --keep newest on disk: keep the tombstones of deleted keys at least this long for slow readers",
			DefaultRule: "1d",
			defaultOf:   func(l *Log) any { return l.defaultTombstones() },
			Lowering:    "deletes the tombstones older than %v",
		},
		{
			Name: "compaction_lag", Type: SettingDuration, Max: int64(MaxTTL), needs: newest,
			Help:     "with --keep newest on disk: keep replaced records at least this long after their append, such as 1h",
			Lowering: "deletes the replaced records older than %v",
		},
		{Name: "kafka_name", Type: SettingText, Change: ChangeGuarded},
		{Name: "kafka_configs", Type: SettingText, Change: ChangeLasting},
		{Name: "append_timestamps", Type: SettingSwitch, Change: ChangeLasting},
		{Name: "import_source", Type: SettingText, Change: ChangeGuarded},
		{
			// A Log has no field for it, and stores it in kafka_configs. Log.changeMaxLag checks and sets it.
			Name: "max_compaction_lag", Type: SettingDuration, Min: int64(MinMaxCompactionLag), Max: int64(MaxTTL), Zero: noLimit,
			Change: ChangeGuarded, needs: newest,
			Help:        "with --keep newest on disk: erase replaced, deleted and expired values from the disks within this time",
			DefaultRule: "7d, or twice --compaction-lag if that is more",
			defaultOf:   func(l *Log) any { return l.defaultMaxLag() },
		},
		{
			Name: "tiered", Type: SettingSwitch, Change: ChangeGuarded, StreamOnly: true,
			Help: "copy closed segments to the brokers' store, so that the stream can outgrow their disks; cannot be turned off",
			loss: becoming(true, "ends gets, lists, watches, conditions and counters on the stream's keys"),
		},
		{
			Name: "local_max_age", Type: SettingDuration, Min: int64(MinMaxAge), Zero: noLimit, Default: Duration(DefaultLocalMaxAge),
			StreamOnly: true, needs: tiered,
			Help: "with --tiered: remove uploaded records older than this from the disks",
		},
		{
			Name: "local_max_bytes", Type: SettingSize, Zero: noLimit, StreamOnly: true, needs: tiered,
			Help: "with --tiered: remove uploaded records from the disks beyond this much per shard, such as 1GiB",
		},
	}
}

// appliesTo reports whether the log has the other setting that s needs.
func (s *LogSetting) appliesTo(l *Log) bool { return s.needs == nil || s.needs.Get(l) == s.needs.value }

// defaultFor returns the setting's default in a log, or nil for zero.
func (s *LogSetting) defaultFor(l *Log) any {
	switch {
	case !s.appliesTo(l):
		return nil
	case s.defaultOf != nil:
		return s.defaultOf(l)
	}
	return s.Default
}

// CanLose reports whether a change of the setting can need consent.
func (s *LogSetting) CanLose() bool { return s.Lowering != "" || s.loss != nil }

// LossOfLogUpdate describes the effects of a log's new settings that a later change cannot undo. The result
// completes "this permanently ...", and is empty if the change is harmless. Both documents may omit the settings
// that stay. Adding shards has its own consent, [LogPatch.MoveKeys].
func LossOfLogUpdate(from, to *LogDocument) string {
	// A document that omits these two settings may be of a log that deletes.
	refusesPushes := cmp.Or(to.Keep, from.Keep) == KeepUnsettled && cmp.Or(to.OnFull, from.OnFull) == OnFullRefuse
	var losses []string
	for _, s := range LogSettings() {
		switch {
		case s.loss != nil:
			losses = append(losses, s.loss(&s.Setting, from, to))
		case s.Name == "max_bytes" && refusesPushes: // the limit deletes nothing
		default:
			losses = append(losses, s.lossOfLowering(from, to))
		}
	}
	return joinLosses(losses)
}

func joinLosses(losses []string) string {
	return strings.Join(slices.DeleteFunc(losses, func(loss string) bool { return loss == "" }), ", and ")
}

func lossIf(happens bool, loss string) string {
	if happens {
		return loss
	}
	return ""
}

// becoming returns the rule that a change to one value has a loss.
func becoming(value any, loss string) lossRule {
	return func(s *Setting, from, to *LogDocument) string {
		return lossIf(s.Get(to) == value && s.Get(from) != value, loss)
	}
}

func lossOfKeep(_ *Setting, from, to *LogDocument) string {
	if to.Keep == KeepNewest {
		return lossIf(from.Keep == KeepAll, "deletes every record but the newest of each key")
	}
	return lossIf(from.Keep == KeepAll && to.Keep == KeepUnsettled, "deletes the records that every group has settled")
}

// lossOfFsync covers fsync_interval too: either can leave an acknowledged record unflushed for longer.
func lossOfFsync(_ *Setting, from, to *LogDocument) string {
	const loss = "loses the acknowledged records that are not yet flushed whenever the power fails"
	switch {
	case to.Fsync == FsyncAlways, from.Fsync == FsyncNever:
		return ""
	case to.Fsync != from.Fsync:
		return loss
	case from.FsyncInterval == nil, to.FsyncInterval == nil:
		return ""
	}
	return lossIf(*to.FsyncInterval > *from.FsyncInterval, loss)
}
