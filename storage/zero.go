// SPDX-License-Identifier: Apache-2.0

package storage

import "margay.dev/storage/segment"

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
