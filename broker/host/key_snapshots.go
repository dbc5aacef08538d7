// SPDX-License-Identifier: Apache-2.0

package host

import (
	"errors"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/storage/keyindex"
	"margay.dev/storage/vfs"
)

const (
	// defaultSaveKeys is the minimum number of log bytes between two key index snapshots. It bounds
	// how much an opening must read after the snapshot.
	defaultSaveKeys = 64 << 20
	// saveAtClose is the number of new log bytes that makes a snapshot at shutdown worthwhile.
	saveAtClose = 256 << 10
	// savedKey estimates the snapshot size of one key. The index's memory use is not used for this,
	// because it varies between runs.
	savedKey = 120
)

// load starts the index from a follower's index or from a snapshot that matches the log. It
// returns the first sequence still to be read. An unusable snapshot is ignored.
func (k *keyState) load(b *shard.BuildKeys) (from uint64) {
	if k.cfg.Memory || !k.cfg.KeepNewest {
		return b.From
	}
	if warm := k.warm; warm.index != nil {
		k.warm = standby{}
		if b.From <= warm.next && warm.next <= b.Until {
			b.Index = warm.index
			return warm.next
		}
	}
	index, meta, err := keyindex.Load(k.opts.FS, k.opts.Dir, k.opts.ID, k.opts.Shard)
	switch {
	case errors.Is(err, vfs.ErrNotExist):
		return b.From
	case err != nil:
		k.logger.Warn("the key index snapshot is unusable; reading the whole log", "error", err)
		return b.From
	case !b.Agrees(meta.Generation, meta.Sequence): // it may hold batches that were truncated since
		return b.From
	}
	b.Index = index
	return meta.Sequence
}

// wrote counts bytes appended to the log.
func (k *keyState) wrote(n int64) { k.unsaved += n }

// saveIfDue writes a snapshot in the background if the log has grown enough since the last one.
func (k *keyState) saveIfDue(v *shard.View, core *shard.Core) {
	// The threshold grows with the index, so that snapshots write at most half as much as the log.
	if k.saving.Load() || v.Keys == nil || !k.saves() || k.unsaved < max(k.saveEvery, 2*savedKey*int64(v.Keys.Len())) {
		return
	}
	k.unsaved = 0
	if !fitsSnapshot(v.Keys) {
		return
	}
	k.saving.Store(true)
	shot, meta := v.Keys.Snapshot(), k.meta(v, core)
	k.tasks.start(func() {
		defer k.saving.Store(false)
		k.save(shot, meta)
	})
}

func (k *keyState) saves() bool { return k.cfg.KeepNewest && !k.cfg.Memory }

// fitsSnapshot reports whether a snapshot would restore all of an index. Relocated tombstones can
// only be found by reading the log.
func fitsSnapshot(x *keyindex.Index) bool { return x.TombstoneBytes() == 0 }

func (k *keyState) meta(v *shard.View, core *shard.Core) keyindex.Meta {
	return keyindex.Meta{Log: k.opts.ID, Shard: k.opts.Shard, Generation: core.GenerationAt(v.Mark), Sequence: v.Mark, Offset: v.Ceiling}
}

func (k *keyState) save(shot *keyindex.Snapshot, meta keyindex.Meta) {
	began := k.log.clock()
	if err := keyindex.Save(k.opts.FS, k.opts.Dir, meta, shot); err != nil {
		k.logger.Warn("writing the key index snapshot failed; the next opening reads more of the log", "error", err)
	} else if took := k.log.clock().Sub(began); took > 5*time.Second {
		k.logger.Info("wrote a snapshot of the keys", "took", took)
	}
}

// saveAtClose writes a snapshot so that the next opening reads less of the log.
func (k *keyState) saveAtClose(v *shard.View, core *shard.Core) {
	if v.Keys == nil || !k.saves() || k.unsaved < min(saveAtClose, k.saveEvery) {
		return
	}
	if fitsSnapshot(v.Keys) {
		k.save(v.Keys.Snapshot(), k.meta(v, core))
	}
}

func (s *Shard) saveKeysAtClose() {
	if s.writer.failure == nil { // otherwise the index may hold batches that the reopened log will not
		s.keys.saveAtClose(s.view.Load(), s.core)
	}
}
