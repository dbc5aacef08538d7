// SPDX-License-Identifier: Apache-2.0

package host

import (
	"errors"
	"sync/atomic"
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

// savedKeys tracks a shard's key index snapshot.
type savedKeys struct {
	written int64 // log bytes since the last snapshot
	saving  atomic.Bool
}

// loadKeys starts the index from a follower's index or from a snapshot that matches the log. It
// returns the first sequence still to be read. An unusable snapshot is ignored.
func (s *Shard) loadKeys(b *shard.BuildKeys) (from uint64) {
	if s.cfg.Memory || !s.cfg.KeepNewest {
		return b.From
	}
	if s.lead != nil {
		warm := s.lead.warm
		s.lead.warm = standby{}
		if warm.index != nil && b.From <= warm.next && warm.next <= b.Until {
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

// saveKeys writes a snapshot in the background if the log has grown enough since the last one.
func (s *Shard) saveKeys() {
	v := s.View()
	if s.saved.saving.Load() || v.Keys == nil || !s.savesKeys() || s.saved.written < max(s.host.cfg.SaveKeys, 2*savedKey*int64(v.Keys.Len())) {
		return
	}
	s.saved.written = 0
	s.saved.saving.Store(true)
	shot, meta := v.Keys.Snapshot(), s.keysMeta(v)
	s.host.background(&s.tasks, func() {
		defer s.saved.saving.Store(false)
		s.save(shot, meta)
	})
}

func (s *Shard) savesKeys() bool { return s.cfg.KeepNewest && !s.cfg.Memory }

func (s *Shard) keysMeta(v shard.View) keyindex.Meta {
	return keyindex.Meta{Log: s.Ref.Log, Shard: s.Ref.Shard, Generation: s.core.GenerationAt(v.Mark), Sequence: v.Mark, Offset: v.Ceiling}
}

func (s *Shard) save(shot *keyindex.Snapshot, meta keyindex.Meta) {
	began := s.host.cfg.Clock()
	if err := keyindex.Save(s.opts.FS, s.opts.Dir, meta, shot); err != nil {
		s.host.log.Warn("writing the key index snapshot failed; the next opening reads more of the log", "log", s.Ref.Log, "shard", s.Ref.Shard, "error", err)
	} else if took := s.host.cfg.Clock().Sub(began); took > 5*time.Second {
		s.host.log.Info("wrote a snapshot of the keys", "log", s.Ref.Log, "shard", s.Ref.Shard, "took", took)
	}
}

// saveKeysAtClose writes a snapshot so that the next opening reads less of the log.
func (s *Shard) saveKeysAtClose() {
	v := s.View()
	if v.Keys == nil || !s.savesKeys() || s.failure != nil || s.saved.written < min(saveAtClose, s.host.cfg.SaveKeys) {
		return
	}
	s.save(v.Keys.Snapshot(), s.keysMeta(v))
}
