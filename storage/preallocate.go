// SPDX-License-Identifier: Apache-2.0

package storage

import "margay.dev/storage/segment"

const (
	// Preallocation grows in doubling steps, so an idle shard holds little and a busy one rarely asks.
	minPreallocate = 64 << 10
	maxPreallocate = 16 << 20
	// One step takes at most 1/spareShare of the free space above the disk reserve, because other
	// logs may be taking a step at the same time.
	spareShare = 16
)

// expectedSize bounds the space that is prepared for a segment. A segment outgrows SegmentBytes if its
// checkpoint is large. The bound then stays ahead of the segment by as much as it has outgrown
// SegmentBytes. With a fixed bound, every further append would preallocate.
func (l *Disk) expectedSize(s *seg) int64 {
	excess := max(s.Size-l.o.SegmentBytes, 0)
	return l.o.SegmentBytes + 2*excess
}

// preallocate allocates blocks up to at least end without changing the file's size, which makes
// flushes cheaper. It reports whether the blocks are allocated. A failure is not an error: if the
// disk is full, the write reports it.
func (l *Disk) preallocate(s *seg, end int64) bool {
	if end <= s.reserved {
		return end <= s.granted
	}
	step := min(max(minPreallocate, s.reserved), maxPreallocate)
	to := max(end, min(s.reserved+step, l.expectedSize(s)))
	if free, err := l.o.FS.Free(l.o.Dir); err == nil {
		spare := free - min(free, l.o.DiskReserve)
		if to = min(to, s.Size+int64(spare/spareShare)); to < end {
			return false
		}
	}
	s.reserved = to
	err := s.h.file.Preallocate(to)
	if err == nil {
		s.granted = to
		return true
	}
	l.log.Debug("preallocation failed", "file", segment.Name(s.Base), "bytes", to, "error", err)
	// On ext4 a failed fallocate keeps the blocks that it got, which may be all the disk had.
	// Truncating to the current size releases them. The file may be longer than s.Size here.
	s.granted = 0
	size, err := s.h.file.Size()
	if err == nil {
		err = s.h.file.Truncate(size)
	}
	if err != nil {
		l.log.Warn("cannot release preallocated space", "file", segment.Name(s.Base), "error", err)
	}
	return false
}
