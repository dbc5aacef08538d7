// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"fmt"
	"sort"

	"margay.dev/storage/segment"
	"margay.dev/wire/batch"
)

// FindOffset returns the sequence of the record batch or the skip that holds offset; see Log.
func (l *Disk) FindOffset(offset uint64) (uint64, error) {
	var seq uint64
	err := l.reading(func() error {
		l.mu.Lock()
		var err error
		switch {
		case offset > l.cursor.Offset:
			err = fmt.Errorf("the log ends before offset %d: %w", l.cursor.Offset, ErrOutOfRange)
		case len(l.segs) > 0 && offset < l.segs[0].BaseOffset:
			err = fmt.Errorf("log starts at offset %d: %w", l.segs[0].BaseOffset, ErrDropped)
		}
		// The first segment that ends after the offset holds it, or holds the next record.
		s := l.firstWith(func(s *seg) bool { return s.NextOffset > offset })
		for s != nil && s.BaseOffset == s.NextOffset { // it follows a gap, and has no record
			end := s.NextOffset
			s = l.firstWith(func(s *seg) bool { return s.NextOffset > end })
		}
		if err != nil || s == nil {
			seq = l.cursor.Sequence
			l.mu.Unlock()
			return err
		}
		v := l.viewOf(s)
		l.mu.Unlock()
		return l.searchIn(&v,
			func(entries []segment.Entry) (segment.Entry, bool) { return segment.ByOffset(entries, offset) },
			func(b batch.Batch, _ int64) bool {
				seq = b.Sequence()
				return b.TakesOffsets() && b.NextOffset() > offset
			})
	})
	if err != nil {
		return 0, fmt.Errorf("find offset %d in log %s: %w", offset, l.o.Dir, err)
	}
	return seq, nil
}

// FindTime returns the base offset of the first batch appended at us or later; see Log. A batch without offsets has
// the base offset of the record that follows it, which was appended no earlier.
func (l *Disk) FindTime(us int64) (uint64, error) {
	var offset uint64
	err := l.reading(func() error {
		l.mu.Lock()
		s := l.firstWith(func(s *seg) bool { return s.LastTime >= us })
		if s == nil {
			offset = l.cursor.Offset
			l.mu.Unlock()
			return nil
		}
		v := l.viewOf(s)
		l.mu.Unlock()
		return l.searchIn(&v,
			func(entries []segment.Entry) (segment.Entry, bool) { return segment.ByTime(entries, us) },
			func(b batch.Batch, _ int64) bool { offset = b.BaseOffset(); return b.AppendTime() >= us })
	})
	if err != nil {
		return 0, fmt.Errorf("find time %d in log %s: %w", us, l.o.Dir, err)
	}
	return offset, nil
}

// firstWith returns the first segment that satisfies reached, which must be monotonic. The caller
// holds mu.
func (l *Disk) firstWith(reached func(*seg) bool) *seg {
	i := sort.Search(len(l.segs), func(i int) bool { return reached(l.segs[i]) })
	if i == len(l.segs) {
		return nil
	}
	return l.segs[i]
}

func (l *Disk) searchIn(v *view, pick func([]segment.Entry) (segment.Entry, bool), found func(batch.Batch, int64) bool) error {
	if err := l.openView(v); err != nil {
		return err
	}
	defer v.h.release()
	return l.checkEpoch(v, l.search(v, pick, found))
}
