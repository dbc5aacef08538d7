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
	s := k.shard
	if s.cfg.Memory || !s.cfg.KeepNewest {
		return b.From
	}
	if warm := k.warm; warm.index != nil {
		k.warm = standby{}
		if b.From <= warm.next && warm.next <= b.Until {
			b.Index = warm.index
			return warm.next
		}
	}
	index, meta, err := keyindex.Load(s.opts.FS, s.opts.Dir, s.Ref.Log, s.Ref.Shard)
	switch {
	case errors.Is(err, vfs.ErrNotExist):
		return b.From
	case err != nil:
		s.host.log.Warn("the key index snapshot is unusable; reading the whole log", "log", s.Ref.Log, "shard", s.Ref.Shard, "error", err)
		return b.From
	case !b.Agrees(meta.Generation, meta.Sequence):
		return b.From
	}
	b.Index = index
	return meta.Sequence
}

// wrote counts bytes appended to the log.
func (k *keyState) wrote(n int64) { k.unsaved += n }

// saveIfDue writes a snapshot in the background if the log has grown enough since the last one.
func (k *keyState) saveIfDue() {
	s := k.shard
	v := s.View()
	if k.saving.Load() || v.Keys == nil || !k.saves() || k.unsaved < max(s.host.cfg.SaveKeys, 2*savedKey*int64(v.Keys.Len())) {
		return
	}
	if k.unsaved = 0; !fitsSnapshot(v.Keys) {
		return
	}
	k.saving.Store(true)
	shot, meta := v.Keys.Snapshot(), k.meta(v)
	s.host.background(&s.tasks, func() {
		defer k.saving.Store(false)
		k.save(shot, meta)
	})
}

func (k *keyState) saves() bool { return k.shard.cfg.KeepNewest && !k.shard.cfg.Memory }

// fitsSnapshot reports whether a snapshot would restore all of an index. Relocated tombstones can
// only be found by reading the log.
func fitsSnapshot(x *keyindex.Index) bool { return x.TombstoneBytes() == 0 }

func (k *keyState) meta(v shard.View) keyindex.Meta {
	s := k.shard
	return keyindex.Meta{Log: s.Ref.Log, Shard: s.Ref.Shard, Generation: s.core.GenerationAt(v.Mark), Sequence: v.Mark, Offset: v.Ceiling}
}

func (k *keyState) save(shot *keyindex.Snapshot, meta keyindex.Meta) {
	s := k.shard
	began := s.host.cfg.Clock()
	if err := keyindex.Save(s.opts.FS, s.opts.Dir, meta, shot); err != nil {
		s.host.log.Warn("writing the key index snapshot failed; the next opening reads more of the log", "log", s.Ref.Log, "shard", s.Ref.Shard, "error", err)
	} else if took := s.host.cfg.Clock().Sub(began); took > 5*time.Second {
		s.host.log.Info("wrote a snapshot of the keys", "log", s.Ref.Log, "shard", s.Ref.Shard, "took", took)
	}
}

// saveAtClose writes a snapshot so that the next opening reads less of the log.
func (k *keyState) saveAtClose() {
	s := k.shard
	v := s.View()
	if v.Keys == nil || !k.saves() || s.writer.failure != nil || k.unsaved < min(saveAtClose, s.host.cfg.SaveKeys) {
		return
	}
	if fitsSnapshot(v.Keys) {
		k.save(v.Keys.Snapshot(), k.meta(v))
	}
}
