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

const (
	// zeroRuns is how many appends of the latest size the zeros cover. The savings on that many
	// flushes must outweigh writing the zeros and flushing their metadata once.
	zeroRuns = 16
	minZero  = 16 << 10
)

var zeros [64 << 10]byte //nolint:gochecknoglobals // never written to

// zeroAhead writes more zeros past the end of the newest segment once an append of run bytes has
// used up the previous ones. Overwriting needs no metadata update, so its flush takes half as long
// as one that extends the file or fills preallocated blocks.
//
// Recovery treats trailing zeros like the end of the file. That is safe because every batch starts
// with nonzero bytes, so a flushed batch is always visible.
func (l *Disk) zeroAhead(s *seg, end, run int64) {
	if !l.o.ZeroAhead || end < s.zeroed || run > l.twiceLimit() {
		return
	}
	to := min(end+max(zeroRuns*run, minZero), l.expectedSize(s))
	if !l.preallocate(s, to) {
		return // leave the remaining space for records
	}
	for pos := max(end, s.zeroed); pos < to; {
		n := min(to-pos, int64(len(zeros)))
		// The batches are already written, so a failure here is harmless.
		s.zeroed = pos + n
		if _, err := writeAt(s.h.file, zeros[:n], pos); err != nil {
			l.log.Debug("cannot zero-fill the segment's preallocated space", "file", segment.Name(s.Base), "error", err)
			return
		}
		pos += n
	}
}
