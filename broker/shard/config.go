// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"cmp"
	"time"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Config holds a shard's settings. Zero limits take their defaults.
type Config struct {
	Node         string // leader's node id, named in the opening batch
	Generation   uint64 // fresh from the catalog: a broker never leads twice at one generation
	Rule         AckLevel
	MinAck       AckLevel
	Fsync        Fsync
	Memory       bool // the log has no files and is lost at a restart
	MaxAge       time.Duration
	MaxBytes     int64
	SegmentBytes int64
	SegmentAge   time.Duration
	MaxProducers int
	MaxExternals int
	// MaxKept limits the kept producers. Zero means [MaxKeptProducers].
	MaxKept      int
	MaxCursors   int
	MaxLasts     int
	MaxSchedules int
	DropOldest   bool // on a full disk, or in a queue at MaxBytes, delete the oldest segments instead of refusing records

	// Tiered permits the entries of tiering. It cannot be unset, and a log that has such entries is tiered
	// without it. MaxAge and MaxBytes then cover both tiers.
	Tiered bool
	// LocalMaxAge and LocalMaxBytes limit the files of a tiered log. Zero means no limit.
	LocalMaxAge   time.Duration
	LocalMaxBytes int64

	// Replicas names the members of a replicated shard, whose batches commit only as far as [Quorum]
	// events allow. It may have a single member. It is empty if the shard is not replicated.
	Replicas []string
	// Forced marks the opening batch as lossy: an operator promoted this replica without a majority.
	Forced bool
	// SkipTo is the lowest offset of a new record. If the log ends before it, the shard skips there.
	// If it is set, an empty shard in memory raises it to the time in microseconds.
	SkipTo uint64
	// Importing lets only an [Import] take offsets.
	Importing bool

	// SharedIDs is set from format version 10. It permits independent batches, and the entries that they and the
	// dedup ids' keys need. It cannot be unset.
	SharedIDs   bool
	DedupWindow time.Duration
	MaxDedupIDs int // 0 for a default, which yields to the node's memory budget

	// Shard is the shard's number among the log's Shards, which divide the limits of each throttle. Zero Shards means 1.
	Shard, Shards uint32
	// Added is set if the shard was added to a queue. It is then closed until [Adopt].
	Added bool

	GroupLimits group.Limits
	GroupMemory *group.Budget // shared by the node's shards; nil for no limit

	// KeepNewest makes the log a cache: it is always indexed, and compaction keeps only the newest
	// record of each key.
	KeepNewest bool
	MaxKeys    int // beyond it a cache refuses new keys, and other logs drop their index
	// TombstoneRetention is how long a cache's compaction keeps the tombstone of a deleted key,
	// from the first compaction that passes it.
	TombstoneRetention time.Duration
	Cleanup            Cleanup // with KeepNewest
	// KeepUnsettled keeps a record until every group, and at least one, has settled it.
	KeepUnsettled bool
	Unmatched     Unmatched // with KeepUnsettled
	// Read returns a copy of a committed record, by the sequence of its batch and its offset. It never changes.
	Read func(sequence, offset uint64) (batch.Record, error)
	// Zone returns the time zone with an IANA name, and must keep returning one that it has found. Nil
	// means that no name is known.
	Zone func(name string) (*time.Location, error)
	// Charge counts a record of a schedule against the log's quotas, or returns their refusal. It must not
	// block. Nil means no quotas.
	Charge func(bytes int) *code.Error
}

func (cfg *Config) replicated() bool { return len(cfg.Replicas) > 0 }

// hasWeakDurability reports whether a crash or a failover can remove committed records.
func (cfg *Config) hasWeakDurability() bool {
	return (cfg.Fsync != FsyncAlways && !cfg.Memory) || (cfg.replicated() && cfg.Rule < AckQuorum)
}

func (cfg *Config) setDefaults() {
	if cfg.SegmentBytes <= 0 {
		cfg.SegmentBytes = DefaultSegmentBytes
	}
	if cfg.MaxProducers <= 0 {
		cfg.MaxProducers = MaxProducers
	}
	if cfg.MaxExternals <= 0 {
		cfg.MaxExternals = MaxExternalProducers
	}
	if cfg.MaxKept <= 0 {
		cfg.MaxKept = MaxKeptProducers
	}
	if cfg.MaxCursors <= 0 {
		cfg.MaxCursors = MaxCursors
	}
	if cfg.MaxLasts <= 0 {
		cfg.MaxLasts = MaxLasts
	}
	if cfg.MaxSchedules <= 0 {
		cfg.MaxSchedules = MaxSchedules
	}
	if cfg.Rule == AckDefault {
		cfg.Rule = AckQuorum
	}
	if cfg.MinAck == AckDefault {
		cfg.MinAck = cfg.Rule
	}
	if cfg.DedupWindow <= 0 {
		cfg.DedupWindow = DefaultDedupWindow
	}
	if cfg.MaxKeys <= 0 {
		cfg.MaxKeys = MaxKeys
		if cfg.KeepNewest {
			cfg.MaxKeys = MaxNewestKeys
		}
	}
}

// Update copies from next the settings that can change while a shard is open. It writes no other
// field, so those may be read concurrently.
func (cfg *Config) Update(next Config) {
	next.setDefaults()
	cfg.Rule, cfg.MinAck, cfg.Fsync = next.Rule, next.MinAck, next.Fsync
	cfg.MaxAge, cfg.MaxBytes, cfg.DropOldest = next.MaxAge, next.MaxBytes, next.DropOldest
	cfg.SegmentBytes, cfg.SegmentAge = next.SegmentBytes, next.SegmentAge
	cfg.Tiered = cfg.Tiered || next.Tiered
	cfg.SharedIDs = cfg.SharedIDs || next.SharedIDs
	cfg.LocalMaxAge, cfg.LocalMaxBytes = next.LocalMaxAge, next.LocalMaxBytes
	cfg.DedupWindow, cfg.MaxKeys = next.DedupWindow, next.MaxKeys
	cfg.MaxDedupIDs = next.MaxDedupIDs
	cfg.Unmatched = next.Unmatched
	cfg.Shards = next.Shards
	cfg.Importing = next.Importing
	cfg.SkipTo = max(cfg.SkipTo, next.SkipTo) // a shard in memory may have raised it
	cfg.TombstoneRetention, cfg.Cleanup = next.TombstoneRetention, next.Cleanup
}

// Update changes the settings that [Config.Update] copies. Claims and pending batches are unaffected.
func (c *Core) Update(next Config) {
	if c.cfg.Rule == AckQuorum {
		c.log.durable.strict = c.log.length
	}
	if next.Cleanup != c.cfg.Cleanup {
		c.compactor.expiry = expiry{} // other records may be too old now
		c.compactor.erasure.lag = lagErasure{}
	}
	c.cfg.Update(next)
	c.queue.fill.valid = false // its refusal names the old limit
	c.queue.groups.SetShare(c.cfg.Shard, c.cfg.Shards)
	if c.log.tiered() {
		c.keys.drop(nil, 0) // a build would read the archive
	}
	c.dedups.configure()
}

// Limits overrides the fixed limits of a shard, mainly so that tests can reach them. A zero field
// takes the default named in its comment.
type Limits struct {
	Producers   int // MaxProducers
	Cursors     int // MaxCursors
	LastRecords int // MaxLasts
	Schedules   int // MaxSchedules
	DedupIDs    int // MaxDedupIDs; a log's own setting overrides it
	Keys        int // MaxKeys; a cache uses its own setting instead
	Groups      group.Limits
}

// Apply copies the limits into cfg.
func (l Limits) Apply(cfg *Config) {
	cfg.MaxProducers, cfg.MaxCursors, cfg.MaxLasts = l.Producers, l.Cursors, l.LastRecords
	cfg.MaxSchedules = l.Schedules
	cfg.MaxDedupIDs, cfg.GroupLimits = cmp.Or(cfg.MaxDedupIDs, l.DedupIDs), l.Groups
	if !cfg.KeepNewest {
		cfg.MaxKeys = l.Keys
	}
}
