// SPDX-License-Identifier: Apache-2.0

package shardkeys

import (
	"errors"
	"path"
	"slices"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/storage/keyindex"
	"margay.dev/storage/vfs"
)

const (
	// saveAtClose is the number of new log bytes that makes a snapshot at shutdown worthwhile.
	saveAtClose = 256 << 10
	// The index's memory use varies between runs, and would make a simulation irreproducible. So savedKey
	// is a fixed estimate of one key's bytes in a snapshot.
	savedKey = 120
	// An index copies the entries that change while its snapshot is written. So indexes wait for each other
	// if they take more than one part in savingShare of the key memory.
	savingShare = 8
)

// load starts the index from a follower's index or from a snapshot that matches the log. It
// returns the first sequence still to be read. An unusable snapshot is ignored.
func (k *State) load(b *shard.BuildKeys) (from uint64) {
	if k.Config.Memory || !k.Config.KeepNewest {
		return b.From
	}
	if warm := k.Warm; warm.Index != nil {
		k.Warm = Standby{}
		if b.From <= warm.Next && warm.Next <= b.Until {
			b.Index = warm.Index
			return warm.Next
		}
	}
	index, meta, err := keyindex.Load(k.Options.FS, k.Options.Dir, k.Options.ID, k.Options.Shard)
	switch {
	case errors.Is(err, vfs.ErrNotExist):
		return b.From
	case err != nil:
		k.Logger.Warn("the key index snapshot is unusable; reading the whole log", "error", err)
		return b.From
	case !b.Agrees(meta.Generation, meta.Sequence): // it may hold batches that were truncated since
		return b.From
	case k.repairedWithin(b.From, meta.Sequence):
		// If it stayed, it would be trusted again once compaction has passed the gap.
		if err := k.Options.FS.Remove(path.Join(k.Options.Dir, keyindex.FileName)); err != nil {
			k.Logger.Warn("removing the key index snapshot of a repaired log failed", "error", err)
		}
		return b.From
	}
	b.Index = index
	return meta.Sequence
}

// repairedWithin reports whether a repair may have deleted batches that a snapshot of a range lists. A gap that
// ends at the range's start counts, because the repair may have moved the log's start there.
func (k *State) repairedWithin(from, until uint64) bool {
	gaps, err := storage.ReadGaps(k.Options.FS, k.Options.Dir)
	return err != nil || slices.ContainsFunc(gaps, func(g storage.Gap) bool { return g.ToSequence >= from && g.FromSequence < until })
}

// Wrote counts bytes appended to the log.
func (k *State) Wrote(n int64) { k.unsaved += n }

// SaveIfDue writes a snapshot in the background if the log has grown enough since the last one.
func (k *State) SaveIfDue(v *shard.View, core *shard.Core) {
	// The threshold grows with the index, so that snapshots write at most half as much as the log.
	if k.saving.Load() || v.Keys == nil || !k.saves() || k.unsaved < max(k.SaveEvery, 2*savedKey*int64(v.Keys.Len())) {
		return
	}
	if !fitsSnapshot(v.Keys) {
		k.unsaved = 0
		return
	}
	size := sizeOf(v.Keys)
	all := k.Memory.GrowSaving(size)
	if all > max(size, k.Memory.Limit()/savingShare) { // a later round tries again
		k.Memory.GrowSaving(-size)
		return
	}
	k.unsaved = 0
	k.saving.Store(true)
	shot, meta := v.Keys.Snapshot(), k.meta(v, core)
	k.Tasks.Start(func() {
		defer k.saving.Store(false)
		defer k.Memory.GrowSaving(-size)
		k.save(shot, meta, all)
	})
}

func (k *State) saves() bool { return k.Config.KeepNewest && !k.Config.Memory }

// sizeOf estimates the memory of an index, and exceeds the size of its snapshot.
func sizeOf(x *keyindex.Index) int64 { return x.KeyBytes() + savedKey*int64(x.Len()) }

// fitsSnapshot reports whether a snapshot would restore all of an index. Relocated tombstones can
// only be found by reading the log.
func fitsSnapshot(x *keyindex.Index) bool { return x.TombstoneBytes() == 0 }

func (k *State) meta(v *shard.View, core *shard.Core) keyindex.Meta {
	return keyindex.Meta{Log: k.Options.ID, Shard: k.Options.Shard, Generation: core.GenerationAt(v.Mark), Sequence: v.Mark, Offset: v.Ceiling}
}

// save writes and closes a snapshot, unless the disk is short of space. all is the size of the indexes that are being
// saved, including this one.
func (k *State) save(shot *keyindex.Snapshot, meta keyindex.Meta, all int64) {
	// Records are appended meanwhile, so snapshots take only half of the space above the reserve.
	if free, err := k.Options.FS.Free(k.Options.Dir); err == nil && free < k.Options.DiskReserve+2*uint64(all) {
		k.Logger.Info("the disk has no space for a key index snapshot; the next opening reads more of the log")
		shot.Close()
		return
	}
	began := k.Log.Clock()
	if err := keyindex.Save(k.Options.FS, k.Options.Dir, meta, shot); err != nil {
		k.Logger.Warn("writing the key index snapshot failed; the next opening reads more of the log", "error", err)
	} else if took := k.Log.Clock().Sub(began); took > 5*time.Second {
		k.Logger.Info("wrote a snapshot of the keys", "took", took)
	}
	// A compaction may have passed the snapshot while it was written.
	if start := k.View.Load().Start.Sequence; start > meta.Sequence {
		if err := keyindex.DropStale(k.Options.FS, k.Options.Dir, start); err != nil {
			k.Logger.Warn("cannot remove a stale snapshot of the keys", "error", err)
		}
	}
}

// SaveAtClose writes a snapshot so that the next opening reads less of the log.
func (k *State) SaveAtClose(v *shard.View, core *shard.Core) {
	if v.Keys == nil || !k.saves() || k.unsaved < min(saveAtClose, k.SaveEvery) {
		return
	}
	if fitsSnapshot(v.Keys) {
		size := sizeOf(v.Keys)
		defer k.Memory.GrowSaving(-size)
		k.save(v.Keys.Snapshot(), k.meta(v, core), k.Memory.GrowSaving(size))
	}
}
