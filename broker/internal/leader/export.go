// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"context"

	"margay.dev/broker/shard"
	"margay.dev/storage"
)

// Export is [Shard.ExportTiers] with the objects, and without a context.
func (s *Shard) Export(emit func(file string, data []byte) error) error {
	return s.ExportTiers(context.Background(), true, emit)
}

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
