// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"context"

	"margay.dev/broker/internal/reading/historypool"
	"margay.dev/broker/internal/reading/shardlog"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/wire/code"
)

// ExportTiers passes the files of the shard's committed log to emit, as [storage.Disk.Export] does. A
// memory log has no files.
//
// The objects of a tiered shard follow, each under the last part of its name. Unless withObjects is set,
// the data of each is only its size. They come last, so that the files are held only briefly. If the
// leader changes meanwhile, the next one may delete an object, and the export then fails.
func (s *Shard) ExportTiers(ctx context.Context, withObjects bool, emit func(file string, data []byte) error) error {
	release := s.uploads.Hold()
	defer release()
	manifest, err := s.exportFiles(emit)
	if err != nil || manifest == nil {
		return err
	}
	for _, row := range manifest.Rows {
		if err := s.uploads.Export(ctx, row, !withObjects, emit); err != nil {
			s.uploads.Suspect(row)
			return err
		}
	}
	return nil
}

// exportFiles returns the manifest that a replay of the exported files yields, if the shard is tiered.
func (s *Shard) exportFiles(emit func(file string, data []byte) error) (manifest *shard.Manifest, _ error) {
	l := s.log.Load()
	if l == nil {
		return nil, nil
	}
	disk, ok := l.Log.(*storage.Disk)
	if !ok {
		if s.Memory() {
			return nil, nil
		}
		return nil, storage.ErrInvalid
	}
	freed, err := disk.Export(func() (uint64, error) {
		v := s.View()
		if err := s.CheckLease(); err != nil {
			return 0, err
		}
		manifest = v.Manifest // of the same view as the mark, or a restore could need an object that is left out
		return v.Mark, nil
	}, emit)
	s.writer.store.CountDeleted(freed)
	return manifest, s.log.Check(err)
}

// Source is the side of a [Shard] that keeps a remote copy current. Unlike an export, it holds back no
// file. It is safe for concurrent use.
type Source struct{ shard *Shard }

// SourceOf returns a shard's source. Two sources are equal if their shards are.
func SourceOf(s *Shard) Source { return Source{s} }

// View returns a view with every batch that any leader had committed before the call. The caller must
// not modify it.
func (s Source) View() (*shard.View, error) {
	v := s.shard.view.Load()
	if err := s.shard.CheckLease(); err != nil {
		return nil, err
	}
	if s.shard.tasks.Closing() { // the lease of a lone copy never ends
		return nil, shardlog.ErrClosing
	}
	return v, nil
}

// Lineage returns the history of a view's committed batches.
func (s Source) Lineage(v *shard.View) shard.Lineage {
	return shard.Lineage{Openings: s.shard.openings, End: shard.LogStart{Sequence: v.Mark, Offset: v.Ceiling}}
}

// Files returns the first sequence of the oldest file, and the ranges that repairs have deleted.
func (s Source) Files() (first uint64, gaps []storage.Gap) {
	l := s.shard.log.Load()
	if l == nil {
		return 0, nil
	}
	if disk, ok := l.Log.(*storage.Disk); ok {
		gaps = disk.Gaps()
	}
	return l.State().StartSequence, gaps
}

// Read reads about len(buf) bytes of the files, like [storage.Log.ReadTo]. The range must be committed and
// not empty. If history is set, the read yields to live traffic.
func (s Source) Read(buf []byte, from, until uint64, history bool) ([]byte, error) {
	if history {
		job := s.shard.log.Job(historypool.Upkeep)
		defer job.End()
		job.Wait()
	}
	run, err := s.shard.log.Load().ReadTo(buf, from, until, len(buf))
	if _, deposed := s.View(); deposed != nil { // the files may now hold another leader's batches
		return nil, deposed
	}
	if err == nil && len(run) == 0 {
		err = storage.ErrOutOfRange
	}
	return run, s.shard.log.Check(err)
}

// Object passes the object of the row that holds a sequence to emit, like [Shard.ExportTiers].
func (s Source) Object(ctx context.Context, sequence uint64, emit func(file string, data []byte) error) error {
	release := s.shard.uploads.Hold()
	defer release()
	row, ok := s.shard.View().Manifest.Row(sequence)
	if !ok {
		return code.New(code.Unavailable, "no object holds sequence %d any more", sequence)
	}
	err := s.shard.uploads.Export(ctx, row, false, emit)
	if err != nil {
		s.shard.uploads.Suspect(row)
	}
	return err
}
