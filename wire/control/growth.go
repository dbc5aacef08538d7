// SPDX-License-Identifier: Apache-2.0

package control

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
