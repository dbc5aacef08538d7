// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"slices"

	"margay.dev/wire/batch"
)

// passesPerRetention is the resolution of the passes. A tombstone may outlive its retention by that
// fraction.
const passesPerRetention = 8

// notePass records where the committed start is now. No rollback can make that false.
//
// A tombstone's retention counts from the first pass above it, and not from its append: until compaction
// reaches it, a replay can still read the value that it deletes. Passes are stored with the start. If a
// stored start has none, the retention begins again.
func (seq *sequencer) notePass(now int64) {
	at, kept := seq.at(now), seq.cfg.TombstoneRetention.Microseconds()
	n := len(seq.passes)
	if seq.hold.active { // the retention would count from too early a time
		return
	}
	if kept == 0 || seq.start.Offset == 0 || (n > 0 && seq.passes[n-1].Offset >= seq.start.Offset) {
		return
	}
	// Forgetting a pass is safe, because a later one covers its offsets.
	if n >= 2 && at-seq.passes[n-2].Time < kept/passesPerRetention {
		seq.passes = seq.passes[:n-1]
	}
	seq.passes = append(seq.passes, batch.Pass{Offset: seq.start.Offset, Time: at})
	// A shorter retention may have made the passes more frequent.
	for len(seq.passes) > batch.MaxPasses || (len(seq.passes) > 1 && at-seq.passes[1].Time >= kept) {
		seq.passes = slices.Delete(seq.passes, 0, 1)
	}
}

// retainedFrom returns the offset from which tombstones are still within their retention.
func (seq *sequencer) retainedFrom(at int64) uint64 {
	kept := seq.cfg.TombstoneRetention.Microseconds()
	for _, p := range slices.Backward(seq.passes) {
		if at-p.Time >= kept {
			return p.Offset
		}
	}
	return 0
}

// Rules returns the settings that the compaction applies.
func (h *ReclaimHead) Rules() Cleanup { return h.settings.cleanup }

// RetainsTombstoneOf reports whether a deleted key's tombstone must be relocated. It has the given
// origin, offset and append time (us).
func (h *ReclaimHead) RetainsTombstoneOf(origin batch.Origin, offset uint64, appended int64) bool {
	if appended <= h.expiredUntil && h.settings.cleanup.covers(origin) {
		return false
	}
	return h.KeepsTombstone(appended) || (h.TombstonesAfter != 0 && offset >= h.tombstonesFrom)
}

// RetainsExpiries reports whether [ReclaimHead.RetainsTombstoneOf] also covers the tombstones of expiries.
// Otherwise none is relocated, because a cache of short-lived keys would hold every key of the whole
// retention. A Kafka topic keeps them, since its delete.retention.ms promises every tombstone.
func (h *ReclaimHead) RetainsExpiries() bool { return h.settings.cleanup.KafkaTopic }

// planTombstones decides which tombstones a compaction keeps.
func (c *compactor) planTombstones(at int64, head *ReclaimHead) {
	kept := c.cfg.TombstoneRetention
	if kept == 0 {
		return
	}
	head.TombstonesAfter = max(at-kept.Microseconds(), 1)
	if c.staleLimits { // both retentions may have been raised, so all are kept
		return
	}
	head.tombstonesFrom = c.log.retainedFrom(at)
	if age := c.cfg.Cleanup.Retention; age > 0 {
		head.expiredUntil = at - age.Microseconds()
	}
}

// maxDeletionBytes bounds the memory of [Deletions].
const maxDeletionBytes = 8 << 20

// Deletions holds the offset of the newest tombstone that was seen for each key, so that compaction
// can drop the older ones. The key index cannot tell them apart, because it has no entry for a deleted
// key. If it is full, it ignores further keys, whose tombstones then all stay. The zero value is empty.
type Deletions struct {
	newest map[string]uint64
	bytes  int
}

// Add notes the tombstones of a committed batch.
func (d *Deletions) Add(b batch.Batch) error {
	// An expiry replaces nothing, because Kafka consumers do not receive a silent one.
	if b.IsExpired() || (!b.HasOffsets() && !b.IsCarried()) {
		return nil
	}
	var m batch.Meta
	for metas := b.Metas(); ; {
		ok, err := metas.Next(&m)
		if err != nil || !ok {
			return err
		}
		if m.Key != nil && m.Null && !metas.IsExpiry(&m) {
			d.note(m.Key, metas.Offset())
		}
	}
}

func (d *Deletions) note(key []byte, offset uint64) {
	const entryBytes = 64
	was, known := d.newest[string(key)]
	if !known {
		if d.bytes >= maxDeletionBytes {
			return
		}
		d.bytes += len(key) + entryBytes
	}
	if d.newest == nil {
		d.newest = map[string]uint64{}
	}
	d.newest[string(key)] = max(was, offset)
}

// Replaced reports whether the key has a tombstone after the given offset.
func (d *Deletions) Replaced(key []byte, offset uint64) bool { return d.newest[string(key)] > offset }
