// SPDX-License-Identifier: Apache-2.0

package logs

import (
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/wire/control"
)

// logFlags are a log's settings as flags. Only the given flags are sent; the rest keep the server's
// default or the current value. The server does all other validation and reports all faults at
// once.
type logFlags struct {
	shards, replicas                  int
	moveKeys                          bool
	ack, minAck, fsync, storage       string
	keep, onFull, partitioner         string
	unmatched                         string
	maxKeys, maxDedupIDs              int64
	fsyncInterval, maxAge, segmentAge command.Duration
	ttl, dedupWindow, tombstones      command.Duration
	compactionLag, maxCompactionLag   command.Duration
	maxBytes, segmentBytes            command.ByteSize

	tiered        bool
	localMaxAge   command.Duration
	localMaxBytes command.ByteSize
}

func (f *logFlags) define(cmd *cobra.Command, k collection, create bool) {
	flags := cmd.Flags()
	// An update has no defaults: omitted settings stay unchanged.
	word, keys := func(string) string { return "" }, int64(0)
	replicas := "number of copies of each shard, each on a different broker"
	defaults := control.Log{Preset: k.preset}
	defaults.SetDefaults()
	keep := "records to retain: all, newest (per key) or unsettled (until every group has settled them)"
	if !create {
		keep += "; can change only from all"
	}
	minAck := "lowest acknowledgement level that a publish may request: none, leader or quorum"
	if create {
		word, keys = func(s string) string { return s }, control.DefaultMaxKeys
		replicas += " (default 3 with three or more brokers, otherwise 1)"
		minAck += " (default: that of --ack if the log is replicated, otherwise none)"
		f.fsyncInterval = command.Duration(control.DefaultFsyncInterval)
		f.dedupWindow = command.Duration(control.DefaultDedupWindow)
		later := "cannot change later"
		if k.preset == control.PresetStream {
			later = "can only rise later"
		}
		flags.IntVar(&f.shards, "shards", 1, "number of shards (partitions) that the "+k.preset+" has; "+later)
		flags.StringVar(&f.storage, "storage", control.StorageDisk, "disk, or memory (lost on restart; not with --keep unsettled)")
		flags.StringVar(&f.partitioner, "partitioner", "", "hash that maps keys to shards: murmur2 as in Kafka's Java client, or xxh64; "+
			"cannot change later (default murmur2, or xxh64 with --keep newest)")
		command.Complete(cmd, "partitioner", control.PartitionerXXH64, control.PartitionerMurmur2)
		command.Complete(cmd, "storage", control.StorageDisk, control.StorageMemory)
	}
	if !create && k.preset == control.PresetStream {
		flags.IntVar(&f.shards, "shards", 0, "higher number of shards (partitions); the new ones start empty; needs --move-keys")
		flags.BoolVar(&f.moveKeys, "move-keys", false, command.MoveKeysHelp)
	}
	if k.preset == control.PresetStream {
		f.defineTier(flags)
	}
	flags.IntVar(&f.replicas, "replicas", 0, replicas)
	flags.StringVar(&f.ack, "ack", word(control.AckQuorum), "replicas that must store a record before it is committed: leader or quorum")
	flags.StringVar(&f.minAck, "min-ack", "", minAck)
	flags.StringVar(&f.fsync, "fsync", word(control.FsyncAlways), "when records are flushed to the disk: always (before the ack), interval or never")
	flags.Var(&f.fsyncInterval, "fsync-interval", "with --fsync interval: time between flushes")
	flags.StringVar(&f.keep, "keep", word(defaults.Keep), keep)
	flags.Int64Var(&f.maxKeys, "max-keys", keys, "with --keep newest: refuse new keys beyond this many in a shard")
	flags.Var(&f.ttl, "ttl", "with --keep newest: default time to live of a record, such as 30m; 0s means no expiry")
	flags.Var(&f.tombstones, "tombstone-retention", "with --keep newest: keep the tombstones of deleted keys at least this long for slow readers; 1d on disk unless set")
	flags.Var(&f.compactionLag, "compaction-lag", "with --keep newest: keep replaced records at least this long after their append, such as 1h")
	flags.Var(&f.maxCompactionLag, "max-compaction-lag", "with --keep newest: erase replaced, deleted and expired values from the disks within this time; 0s is no limit; 7d for a new log on disk")
	flags.Var(&f.maxAge, "max-age", "remove records older than this, such as 7d; 0s is no limit; not with --keep newest")
	flags.Var(&f.maxBytes, "max-bytes", "keep at most this much per shard, such as 10GiB; a queue then follows --on-full; 0 is no limit; not with --keep newest")
	flags.StringVar(&f.onFull, "on-full", word(control.OnFullRefuse), "when the disk is full, or a queue is at --max-bytes: refuse new records, or drop-oldest to delete old ones (not with --keep newest)")
	flags.StringVar(&f.unmatched, "unmatched", word(control.UnmatchedKeep), "with --keep unsettled: if no group selects a new message, keep it, refuse the push, or drop and count it")
	flags.Var(&f.dedupWindow, "dedup-window", "how long a --dedup-id is remembered after its first use")
	flags.Int64Var(&f.maxDedupIDs, "max-dedup-ids", 0, "refuse new dedup ids beyond this many in a shard, each of which takes about 200 bytes of memory; 0 is 600000")
	flags.Var(&f.segmentBytes, "segment-bytes", "size at which a segment file is closed; 0 is the default")
	flags.Var(&f.segmentAge, "segment-age", "age at which a segment file is closed; 0s is the default")
	command.Complete(cmd, "ack", control.AckLeader, control.AckQuorum)
	command.Complete(cmd, "min-ack", control.AckNone, control.AckLeader, control.AckQuorum)
	command.Complete(cmd, "keep", control.KeepAll, control.KeepNewest, control.KeepUnsettled)
	command.Complete(cmd, "on-full", control.OnFullRefuse, control.OnFullDropOldest)
	command.Complete(cmd, "unmatched", control.UnmatchedKeep, control.UnmatchedRefuse, control.UnmatchedDrop)
	command.Complete(cmd, "fsync", control.FsyncAlways, control.FsyncInterval, control.FsyncNever)
}

func (f *logFlags) defineTier(flags *pflag.FlagSet) {
	flags.BoolVar(&f.tiered, "tiered", false, "copy closed segments to the brokers' store, so that the stream can outgrow their disks; cannot be turned off")
	flags.Var(&f.localMaxAge, "local-max-age", "with --tiered: remove uploaded records older than this from the disks; 0s is no limit; 1d unless set")
	flags.Var(&f.localMaxBytes, "local-max-bytes", "with --tiered: remove uploaded records from the disks beyond this much per shard, such as 1GiB; 0 is no limit")
}

var logSettings = []string{
	"shards", "replicas", "ack", "min-ack", "fsync", "fsync-interval", "storage", "partitioner",
	"keep", "max-keys", "ttl", "max-age", "max-bytes", "on-full", "dedup-window", "segment-bytes", "segment-age",
	"tombstone-retention", "compaction-lag", "max-compaction-lag", "max-dedup-ids", "tiered", "local-max-age", "local-max-bytes", "unmatched",
}

func (f *logFlags) any(flags *pflag.FlagSet) bool {
	return slices.ContainsFunc(logSettings, flags.Changed)
}

func (f *logFlags) spec(flags *pflag.FlagSet, name string) control.LogSpec {
	return control.LogSpec{
		Name: name, Partitioner: command.Given(flags, "partitioner", f.partitioner),
		Shards: command.Given(flags, "shards", f.shards), Replicas: command.Given(flags, "replicas", f.replicas),
		Ack: command.Given(flags, "ack", f.ack), MinAck: command.Given(flags, "min-ack", f.minAck),
		Fsync: command.Given(flags, "fsync", f.fsync), FsyncInterval: command.Given(flags, "fsync-interval", control.Duration(f.fsyncInterval)),
		Storage: command.Given(flags, "storage", f.storage), OnFull: command.Given(flags, "on-full", f.onFull),
		Keep: command.Given(flags, "keep", f.keep), MaxKeys: command.Given(flags, "max-keys", f.maxKeys), TTL: command.Given(flags, "ttl", control.Duration(f.ttl)),
		DedupWindow: command.Given(flags, "dedup-window", control.Duration(f.dedupWindow)),
		MaxAge:      command.Given(flags, "max-age", control.Duration(f.maxAge)), MaxBytes: command.Given(flags, "max-bytes", int64(f.maxBytes)),
		SegmentBytes: command.Given(flags, "segment-bytes", int64(f.segmentBytes)), SegmentAge: command.Given(flags, "segment-age", control.Duration(f.segmentAge)),
		TombstoneRetention: command.Given(flags, "tombstone-retention", control.Duration(f.tombstones)),
		CompactionLag:      command.Given(flags, "compaction-lag", control.Duration(f.compactionLag)),
		MaxCompactionLag:   command.Given(flags, "max-compaction-lag", control.Duration(f.maxCompactionLag)),
		MaxDedupIDs:        command.Given(flags, "max-dedup-ids", f.maxDedupIDs),
		Unmatched:          command.Given(flags, "unmatched", f.unmatched),
		Tiered:             command.Given(flags, "tiered", f.tiered),
		LocalMaxAge:        command.Given(flags, "local-max-age", control.Duration(f.localMaxAge)),
		LocalMaxBytes:      command.Given(flags, "local-max-bytes", int64(f.localMaxBytes)),
	}
}

func (f *logFlags) patch(flags *pflag.FlagSet) control.LogPatch {
	return control.LogPatch{
		Shards: command.Given(flags, "shards", f.shards), MoveKeys: f.moveKeys,
		Replicas: command.Given(flags, "replicas", f.replicas),
		Ack:      command.Given(flags, "ack", f.ack), MinAck: command.Given(flags, "min-ack", f.minAck), OnFull: command.Given(flags, "on-full", f.onFull),
		Keep: command.Given(flags, "keep", f.keep), MaxKeys: command.Given(flags, "max-keys", f.maxKeys), TTL: command.Given(flags, "ttl", control.Duration(f.ttl)),
		DedupWindow: command.Given(flags, "dedup-window", control.Duration(f.dedupWindow)),
		Fsync:       command.Given(flags, "fsync", f.fsync), FsyncInterval: command.Given(flags, "fsync-interval", control.Duration(f.fsyncInterval)),
		MaxAge: command.Given(flags, "max-age", control.Duration(f.maxAge)), MaxBytes: command.Given(flags, "max-bytes", int64(f.maxBytes)),
		SegmentBytes: command.Given(flags, "segment-bytes", int64(f.segmentBytes)), SegmentAge: command.Given(flags, "segment-age", control.Duration(f.segmentAge)),
		TombstoneRetention: command.Given(flags, "tombstone-retention", control.Duration(f.tombstones)),
		CompactionLag:      command.Given(flags, "compaction-lag", control.Duration(f.compactionLag)),
		MaxCompactionLag:   command.Given(flags, "max-compaction-lag", control.Duration(f.maxCompactionLag)),
		MaxDedupIDs:        command.Given(flags, "max-dedup-ids", f.maxDedupIDs),
		Unmatched:          command.Given(flags, "unmatched", f.unmatched),
		Tiered:             command.Given(flags, "tiered", f.tiered),
		LocalMaxAge:        command.Given(flags, "local-max-age", control.Duration(f.localMaxAge)),
		LocalMaxBytes:      command.Given(flags, "local-max-bytes", int64(f.localMaxBytes)),
	}
}
