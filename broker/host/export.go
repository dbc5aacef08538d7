// SPDX-License-Identifier: Apache-2.0

package host

import "margay.dev/storage"

// Export passes the files of the shard's committed log to emit, as [storage.Disk.Export] does. A
// memory log has no files.
func (s *Shard) Export(emit func(file string, data []byte) error) error {
	l := s.log.Load()
	if l == nil {
		return nil
	}
	disk, ok := l.Log.(*storage.Disk)
	if !ok {
		if s.Memory() {
			return nil
		}
		return storage.ErrInvalid
	}
	freed, err := disk.Export(func() (uint64, error) {
		mark := s.View().Mark
		if err := s.CheckLease(); err != nil {
			return 0, err
		}
		return mark, nil
	}, emit)
	s.metrics.deletedBytes.Add(float64(freed))
	return s.log.Check(err)
}
