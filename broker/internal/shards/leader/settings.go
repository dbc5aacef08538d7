// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"time"

	"margay.dev/broker/shard"
	"margay.dev/wire/control"
)

// shardSettings is a log's settings in the form in which a shard applies them.
type shardSettings struct {
	core          shard.Config
	fsyncInterval time.Duration
}

// MustReopen reports whether a change of a log's settings needs different indexes, so that [Loop.Update]
// cannot apply it.
func MustReopen(old, l *control.Log) bool { return old.Keep != l.Keep || old.Storage != l.Storage }

// Update passes changed settings to the shard, which applies them before its next request. It ignores
// those for which the shard must reopen. Any goroutine may call it, but only one at a time.
func (s *Loop) Update(l *control.Log) {
	sharedIDs := s.factory.SharedIDs.Load()
	if MustReopen(s.latest, l) || (*s.latest == *l && s.sharedIDs == sharedIDs) {
		return
	}
	s.latest, s.sharedIDs = l, sharedIDs
	s.describer.Settings.Store(l)
	s.settings.Store(&shardSettings{core: s.factory.config(l, s.cfg.Generation), fsyncInterval: l.FsyncInterval})
	s.inbox.kick()
}

// cleanupOf returns the time limits of a cache. Kafka clients cannot see one in memory.
func cleanupOf(l *control.Log) shard.Cleanup {
	if l.Keep != control.KeepNewest || l.Storage == control.StorageMemory {
		return shard.Cleanup{}
	}
	expireUnknown, decided := l.ExpiresUnknownOrigin()
	return shard.Cleanup{
		MinLag: l.CompactionLag, MaxLag: l.MaxCompactionLag(), Retention: l.KafkaRetention(),
		DeletePolicy: l.HasDeletePolicy(), CompactPolicy: l.HasCompactPolicy(), KafkaTopic: l.IsKafkaTopic(),
		ExpireUnknown: expireUnknown, KeepUnknown: decided && !expireUnknown,
	}
}

func unmatchedOf(l *control.Log) shard.Unmatched {
	switch l.Unmatched {
	case control.UnmatchedRefuse:
		return shard.UnmatchedRefuse
	case control.UnmatchedDrop:
		return shard.UnmatchedDrop
	}
	return shard.UnmatchedKeep
}

// applySettings applies the latest update, if any. An open log keeps its preallocation hints.
func (s *Shard) applySettings() {
	update := s.settings.Swap(nil)
	if update == nil {
		return
	}
	next := update.core
	if next.Fsync != s.cfg.Fsync && s.writer.schedule.dirty() {
		s.eff.Flush = true // the new mode may never flush what the old one left
	}
	if next.Cleanup != s.cfg.Cleanup {
		s.retention.unknown.Store(0) // the scans begin again
	}
	if next.DedupWindow > s.cfg.DedupWindow {
		s.core.ForgetExpiredIDs(s.Now())
	}
	s.cfg.Update(next)
	s.core.Update(next)
	s.inbox.kick() // the next turn commits by the new rule
	s.writer.schedule.interval = update.fsyncInterval
	s.retention.checkSoon()
}
