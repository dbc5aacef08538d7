// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"fmt"
	"path"
	"slices"

	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
	"margay.dev/wire/batch"
)

// MissingStart checks that the files in a shard's directory reach back to start, which a
// [StartFinder] finds. first is the base sequence of the oldest segment.
// It returns nil if they do, or if a repair has accepted the loss.
func MissingStart(fsys vfs.FS, dir string, gaps []Gap, start batch.LogStart, first uint64) *CorruptError {
	for _, g := range slices.Backward(gaps) {
		if g.ToSequence == first {
			first = g.FromSequence
		}
	}
	if first <= start.Sequence || repairedAt(fsys, dir, start.Sequence) {
		return nil
	}
	return &CorruptError{
		File: path.Join(dir, segment.Name(start.Sequence)), Sequence: start.Sequence, Offset: start.Offset,
		Reason: fmt.Sprintf("the oldest segment is missing: the log starts at sequence %d, but its files start at %d", start.Sequence, first),
	}
}

// MissingAfterGap returns the error for a log without segments that was flushed up to a length beyond
// its last gap.
func MissingAfterGap(dir string, last Gap, flushed uint64) *CorruptError {
	return &CorruptError{
		File: path.Join(dir, segment.Name(last.ToSequence)), Sequence: last.ToSequence, Offset: last.ToOffset,
		Reason: fmt.Sprintf("all segments are missing, but batches up to sequence %d were flushed", flushed),
	}
}

// repairedAt reports whether a repair has set aside the segment with this base sequence. A stored repair
// may have recorded no gap before the first segment.
func repairedAt(fsys vfs.FS, dir string, base uint64) bool {
	repairs, _ := fsys.List(path.Join(dir, LostName)) // without evidence of a repair, the loss is reported
	return slices.ContainsFunc(repairs, func(repair string) bool {
		_, err := fsys.Stat(path.Join(dir, LostName, repair, segment.Name(base)))
		return err == nil
	})
}

// CheckStart returns a [*CorruptError] if the log's files do not reach back to start. See
// [MissingStart].
func (l *Disk) CheckStart(start batch.LogStart) error {
	l.mu.Lock()
	gaps, first, empty := l.gaps, l.start(), len(l.segs) == 0
	l.mu.Unlock()
	// A repair that deletes every segment also deletes the entries that moved the start. If the
	// segments are missing for another reason, Open has refused the log.
	if empty && len(gaps) > 0 {
		return nil
	}
	if err := MissingStart(l.o.FS, l.o.Dir, gaps, start, first); err != nil {
		return err
	}
	return nil
}

// StartFinder finds, in the batches of a replay, the position from which the files must hold a log. That
// is the later of the log's start and, if the log is tiered, its local start.
type StartFinder struct {
	Start batch.LogStart
}

// Visit reads one batch. It never fails: entries that it cannot decode are for the shard to refuse.
func (f *StartFinder) Visit(b batch.Batch) error {
	entries, _ := b.Entries()
	var start, local batch.LogStart
	for _, e := range entries {
		switch e := e.(type) {
		case batch.LogStart:
			start = e // only the last of a batch is one; see docs/formats/batch.md
		case batch.LocalStart:
			local = batch.LogStart(e)
		}
	}
	// Neither start ever moves back.
	f.Start.Sequence = max(f.Start.Sequence, start.Sequence, local.Sequence)
	f.Start.Offset = max(f.Start.Offset, start.Offset, local.Offset)
	return nil
}
