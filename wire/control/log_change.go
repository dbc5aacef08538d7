// SPDX-License-Identifier: Apache-2.0

package control

import (
	"cmp"
	"time"
)

// Log builds a catalog entry from the spec and returns it with all validation errors. Only omitted
// fields get defaults: an explicit shard count of 0 is an error.
func (s *LogSpec) Log(preset, tenant, namespace string) (Log, []Problem) {
	return s.LogFor(preset, tenant, namespace, 1)
}

// LogFor is like [LogSpec.Log] for a cluster with the given number of brokers.
func (s *LogSpec) LogFor(preset, tenant, namespace string, brokers int) (Log, []Problem) {
	l := Log{Tenant: tenant, Namespace: namespace, Name: s.Name, Preset: preset}
	if brokers >= DefaultReplicas {
		l.Replicas = DefaultReplicas
	}
	// Some defaults depend on these.
	set(&l.Ack, s.Ack)
	set(&l.Replicas, s.Replicas)
	set(&l.Fsync, s.Fsync)
	set(&l.Keep, s.Keep)
	l.SetDefaults()
	set(&l.Tenant, &tenant)
	set(&l.Namespace, &namespace)
	set(&l.Fsync, s.Fsync)
	set(&l.Shards, s.Shards)
	set(&l.Replicas, s.Replicas)
	set(&l.Ack, s.Ack)
	set(&l.MinAck, s.MinAck)
	set(&l.Storage, s.Storage)
	set(&l.Keep, s.Keep)
	set(&l.MaxKeys, s.MaxKeys)
	set(&l.MaxDedupIDs, s.MaxDedupIDs)
	set(&l.OnFull, s.OnFull)
	set(&l.MaxBytes, s.MaxBytes)
	set(&l.SegmentBytes, s.SegmentBytes)
	setDuration(&l.FsyncInterval, s.FsyncInterval)
	setDuration(&l.TTL, s.TTL)
	l.TombstoneRetention = l.DefaultTombstones()
	setDuration(&l.TombstoneRetention, s.TombstoneRetention)
	setDuration(&l.CompactionLag, s.CompactionLag)
	setDuration(&l.MaxAge, s.MaxAge)
	setDuration(&l.DedupWindow, s.DedupWindow)
	setDuration(&l.SegmentAge, s.SegmentAge)
	set(&l.KafkaName, s.KafkaName)
	set(&l.ImportSource, s.ImportSource)
	set(&l.KafkaConfigs, s.KafkaConfigs)
	set(&l.AppendTimestamps, s.AppendTimestamps)
	l.setUnmatched(s.Unmatched)
	l.setTier(s.Tiered, s.LocalMaxAge, s.LocalMaxBytes)
	l.Partitioner = l.DefaultPartitioner()
	set(&l.Partitioner, s.Partitioner)
	if l.Partitioner == PartitionerXXH64 {
		l.Partitioner = ""
	}
	var ps problems
	s.applyMaxLag(&l, &ps)
	return l, append(ps, l.ValidateFor(brokers)...)
}

// Apply changes the log and lists everything that is wrong with the result on a single node.
func (p *LogPatch) Apply(l *Log) []Problem { return p.ApplyFor(l, 1) }

// ApplyFor is like [LogPatch.Apply] for a cluster with the given number of brokers. A log that has
// more replicas than that may keep them.
func (p *LogPatch) ApplyFor(l *Log, brokers int) []Problem {
	brokers = max(brokers, l.Replicas)
	var fixed problems
	p.applyShards(l, &fixed)
	if p.Storage != nil && *p.Storage != l.Storage {
		fixed.add("storage", "cannot change from %q to %q: create a new %s", l.Storage, *p.Storage, l.Preset)
	}
	p.applyKeep(l, &fixed)
	p.applyTier(l, &fixed)
	p.applyImportSource(l, &fixed)
	set(&l.Replicas, p.Replicas)
	set(&l.Ack, p.Ack)
	if l.Replicas > 1 && l.Ack == AckLeader && l.MinAck == AckQuorum {
		l.MinAck = AckLeader // its default follows the rule
	}
	set(&l.MinAck, p.MinAck)
	set(&l.MaxKeys, p.MaxKeys)
	set(&l.MaxDedupIDs, p.MaxDedupIDs)
	set(&l.OnFull, p.OnFull)
	set(&l.MaxBytes, p.MaxBytes)
	set(&l.SegmentBytes, p.SegmentBytes)
	set(&l.KafkaConfigs, p.KafkaConfigs)
	set(&l.AppendTimestamps, p.AppendTimestamps)
	l.setUnmatched(p.Unmatched)
	if p.Fsync != nil && *p.Fsync != l.Fsync {
		l.Fsync, l.FsyncInterval = *p.Fsync, 0
		if l.Fsync == FsyncInterval {
			l.FsyncInterval = DefaultFsyncInterval
		}
	}
	setDuration(&l.FsyncInterval, p.FsyncInterval)
	setDuration(&l.TTL, p.TTL)
	setDuration(&l.TombstoneRetention, p.TombstoneRetention)
	p.applyLags(l, &fixed)
	setDuration(&l.MaxAge, p.MaxAge)
	setDuration(&l.DedupWindow, p.DedupWindow)
	setDuration(&l.SegmentAge, p.SegmentAge)
	return append(fixed, l.ValidateFor(brokers)...)
}

// applyKeep allows Keep to change only from KeepAll, because only such a log has the records that
// the other modes need. In the other direction, replaced and settled records are already gone and
// relocated ones have no readable offset, so a replay would silently be incomplete.
func (p *LogPatch) applyKeep(l *Log, fixed *problems) {
	if p.Keep == nil || *p.Keep == l.Keep {
		return
	}
	const no = "cannot change from %q to %.100q: records that were %s are gone, and reading from the start would not return every remaining %s; create a new %s"
	switch l.Keep {
	case KeepNewest:
		fixed.add("keep", no, l.Keep, *p.Keep, "replaced", "key", l.Preset)
		return
	case KeepUnsettled:
		fixed.add("keep", no, l.Keep, *p.Keep, "settled", "message", l.Preset)
		return
	}
	l.Keep = *p.Keep
	if l.Keep == KeepNewest {
		l.MaxKeys = DefaultMaxKeys
		l.TombstoneRetention = l.DefaultTombstones()
	}
}

func set[T any](dst, v *T) {
	if v != nil {
		*dst = *v
	}
}

func setDuration(dst *time.Duration, v *Duration) {
	if v != nil {
		*dst = time.Duration(*v)
	}
}

// SettingsDiffer returns a problem for each setting that differs between have and want.
func SettingsDiffer(have, want *Log) []Problem {
	var ps problems
	diff := func(path string, h, w any) {
		if h != w {
			ps.add(path, "is %v, asked for %v", h, w)
		}
	}
	diff("preset", have.Preset, want.Preset)
	if !have.HadShards(want.Shards) {
		diff("shards", have.Shards, want.Shards)
	}
	diff("replicas", have.Replicas, want.Replicas)
	diff("ack", have.Ack, want.Ack)
	diff("min_ack", have.MinAck, want.MinAck)
	diff("fsync", have.Fsync, want.Fsync)
	diff("fsync_interval", Duration(have.FsyncInterval), Duration(want.FsyncInterval))
	diff("storage", have.Storage, want.Storage)
	diff("keep", have.Keep, want.Keep)
	diff("max_keys", have.MaxKeys, want.MaxKeys)
	diff("ttl", Duration(have.TTL), Duration(want.TTL))
	diff("tombstone_retention", Duration(have.TombstoneRetention), Duration(want.TombstoneRetention))
	diff("max_age", Duration(have.MaxAge), Duration(want.MaxAge))
	diff("max_bytes", have.MaxBytes, want.MaxBytes)
	diff("on_full", have.OnFull, want.OnFull)
	diff("unmatched", cmp.Or(have.Unmatched, UnmatchedKeep), cmp.Or(want.Unmatched, UnmatchedKeep))
	diff("tiered", have.Tiered, want.Tiered)
	diff("local_max_age", Duration(have.LocalMaxAge), Duration(want.LocalMaxAge))
	diff("local_max_bytes", have.LocalMaxBytes, want.LocalMaxBytes)
	diff("dedup_window", Duration(have.DedupWindow), Duration(want.DedupWindow))
	diff("max_dedup_ids", cmp.Or(have.MaxDedupIDs, DefaultMaxDedupIDs), cmp.Or(want.MaxDedupIDs, DefaultMaxDedupIDs))
	diff("segment_bytes", have.SegmentBytes, want.SegmentBytes)
	diff("segment_age", Duration(have.SegmentAge), Duration(want.SegmentAge))
	if have.FirstShards != 1 || want.Shards != 1 { // otherwise it may have changed with the added shards
		diff("partitioner", cmp.Or(have.Partitioner, PartitionerXXH64), cmp.Or(want.Partitioner, PartitionerXXH64))
	}
	diff("kafka_name", have.KafkaName, want.KafkaName)
	diff("compaction_lag", Duration(have.CompactionLag), Duration(want.CompactionLag))
	diff("max_compaction_lag", Duration(have.MaxCompactionLag()), Duration(want.MaxCompactionLag()))
	diff("append_timestamps", have.AppendTimestamps, want.AppendTimestamps)
	diff("kafka_configs", have.KafkaConfigs, want.KafkaConfigs)
	diff("import_source", cmp.Or(have.ImportSource, "absent"), cmp.Or(want.ImportSource, "absent"))
	return ps
}

// Grown reports whether shards have been added to the log.
func (l *Log) Grown() bool { return l.FirstShards != 0 && l.Shards > l.FirstShards }

// HadShards reports whether n is between the log's original and its current number of shards. A
// program that states such a number was written for this log.
func (l *Log) HadShards(n int) bool { return hadShards(l.FirstShards, l.Shards, n) }

// HadShards is like [Log.HadShards].
func (d *LogDocument) HadShards(n int) bool { return hadShards(d.FirstShards, d.Shards, n) }

func hadShards(first, current, n int) bool {
	return n == current || first != 0 && first <= n && n < current
}

// CannotGrow returns the reason why the log cannot get more shards, or "" if it can.
func (l *Log) CannotGrow() string {
	switch {
	case l.Keep == KeepNewest || l.Preset == PresetCache:
		return "a cache or compacted topic cannot grow, because a key that moves would have two values"
	case l.Keep == KeepUnsettled || l.Preset == PresetQueue:
		return "a queue cannot grow, because a key's messages would lose their order, and one group could settle " +
			"a new shard's messages before the other groups exist there"
	case l.Storage == StorageMemory:
		return "a log in memory cannot grow"
	}
	return ""
}

// validateGrown keeps a stream with added shards from becoming a log that could not have grown.
func (l *Log) validateGrown(ps *problems) {
	switch {
	case l.FirstShards == 0:
	case l.FirstShards < 0 || l.FirstShards > l.Shards:
		ps.add("first_shards", "%d is not between 1 and the number of shards, %d", l.FirstShards, l.Shards)
	case l.CannotGrow() != "":
		ps.add("keep", "a log with added shards must be a stream on disk that keeps %q: %s", KeepAll, l.CannotGrow())
	}
}

// applyShards adds shards, and changes the partitioner if it has not mattered so far.
func (p *LogPatch) applyShards(l *Log, fixed *problems) {
	had := l.Shards
	switch {
	case p.Shards == nil || *p.Shards == had:
	case *p.Shards < had:
		fixed.add("shards", "cannot change from %d to %d: shards cannot be removed; create a new %s", had, *p.Shards, l.Preset)
	case l.CannotGrow() != "":
		fixed.add("shards", "cannot change from %d to %d: %s; create a new %s", had, *p.Shards, l.CannotGrow(), l.Preset)
	case !p.MoveKeys:
		fixed.add("shards", "cannot change from %d to %d without move_keys (--move-keys): keys move to other shards, so their order does "+
			"not hold across the change, and conditions, counters and watches stop working",
			had, *p.Shards)
	default:
		l.Shards = *p.Shards
		if l.FirstShards == 0 {
			l.FirstShards = had
		}
	}
	if p.Partitioner == nil {
		return
	}
	wanted := *p.Partitioner
	if wanted == PartitionerXXH64 {
		wanted = ""
	}
	if wanted != l.Partitioner && (had > 1 || l.Shards == 1) {
		fixed.add("partitioner", "can change only while a stream of one shard gets more")
		return
	}
	l.Partitioner = wanted
}
