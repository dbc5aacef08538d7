// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"fmt"
	"slices"

	"margay.dev/storage/internal/recovery"
	"margay.dev/storage/segment"
)

// apply carries out the recovery plan: steps 5 to 9 of [opening].
func (r *opening) apply() error {
	l := r.l
	if r.hasNote && r.note == nil {
		l.removeNoteFile()
	}
	for _, base := range r.drop {
		name := l.path(segment.Name(base))
		if err := l.removeSegment(base); err != nil {
			return err
		}
		r.report.Dropped = append(r.report.Dropped, name)
		l.log.Warn("removed a segment that held no flushed data", "file", name)
	}
	if r.file == nil {
		return nil
	}
	if err := r.truncateTail(); err != nil {
		return err
	}
	if err := r.rewrite(); err != nil {
		return err
	}
	if err := l.makeDir(); err != nil { // its creator may have been killed before flushing the entry
		return err
	}
	if err := l.o.FS.SyncDir(l.o.Dir); err != nil {
		return err
	}
	if r.cut != nil {
		if err := l.removeCutNote(); err != nil { // before any append, which the note would truncate
			return err
		}
	}
	r.install()
	r.tidy()
	return nil
}

func (r *opening) truncateTail() error {
	end := r.scan.Summary.Size
	// Even at the same size, this releases the blocks that a killed process had preallocated.
	if err := r.file.Truncate(end); err != nil {
		return fmt.Errorf("truncate tail: %w", err)
	}
	if end == r.size || r.verdict.Action != recovery.Cut {
		return nil
	}
	c := &Cut{
		File: r.l.path(segment.Name(r.scan.Summary.Base)), Pos: end, Bytes: r.size - end,
		Sequence: r.verdict.Sequence, Offset: r.verdict.Offset, Reason: r.verdict.Reason,
	}
	r.report.Tail = c
	r.l.log.Warn("truncated a torn tail (an incomplete write at the end of the log)", "file", c.File, "position", c.Pos, "bytes", c.Bytes, "sequence", c.Sequence, "reason", c.Reason)
	return nil
}

// rewrite writes the bytes after the last provable flush again, in place, and flushes them.
func (r *opening) rewrite() error {
	end := r.scan.Summary.Size
	from, ok := segment.BySequence(r.scan.Sparse.Entries, r.verdict.Proven)
	if !ok {
		from = segment.Entry{Sequence: r.scan.Summary.Base, Position: segment.HeaderSize}
	}
	if r.note != nil {
		if noted := r.note.Index.Summary; from.Sequence < noted.Next && noted.Next <= r.verdict.Proven {
			from = segment.Entry{Sequence: noted.Next, Position: noted.Size}
		}
	}
	w := segment.NewWindow(r.file, end, replayChunk)
	pos := from.Position
	for seq := from.Sequence; seq < r.verdict.Proven && pos < end; seq++ {
		_, n, err := w.Head(pos)
		if err != nil {
			return fmt.Errorf("rewrite tail: %w", err)
		}
		pos += int64(n)
	}
	if r.verdict.Proven <= r.scan.Summary.Base {
		pos = 0 // not even the checkpoint is proven, nor the header before it
	}
	for pos < end {
		b, err := w.Bytes(pos, replayChunk)
		if err != nil {
			return fmt.Errorf("rewrite tail: %w", err)
		}
		if pos, err = writeAt(r.file, b, pos); err != nil {
			return fmt.Errorf("rewrite tail: %w", err)
		}
		r.report.Rewritten += int64(len(b))
	}
	if err := r.file.Sync(); err != nil {
		return fmt.Errorf("flush tail: %w", err)
	}
	return nil
}

// install initializes the log from the recovered segments, which are now flushed.
func (r *opening) install() {
	l := r.l
	active := &seg{linked: true}
	l.segs = append(r.sealed, active)
	l.adopt(active, r.scan, newHandle(r.file.File))
	if r.note != nil {
		l.note = r.note.info()
	}
	l.recount()
	r.resumeAfterGap()
}

func (r *opening) resumeAfterGap() {
	c := &r.l.cursor
	if g := r.tailGap; g != nil {
		c.Sequence, c.Offset = g.ToSequence, g.ToOffset
		c.Generation, c.AppendTime = max(c.Generation, g.Generation), max(c.AppendTime, g.AppendTime)
	}
	r.l.flushed, r.l.flushedOffset = c.Sequence, c.Offset
}

// tidy writes rebuilt indexes and removes stray files. Its failures are only logged.
func (r *opening) tidy() {
	l := r.l
	for _, x := range r.rebuilt {
		l.writeIndex(x)
		r.report.Rebuilt = append(r.report.Rebuilt, l.path(segment.IndexName(x.Summary.Base)))
	}
	var stray []string
	for _, base := range r.indexes {
		// The newest segment must have no index, because the next append would make it stale.
		if !slices.ContainsFunc(r.sealed, func(s *seg) bool { return s.Base == base }) {
			stray = append(stray, segment.IndexName(base))
		}
	}
	for _, name := range append(stray, r.temps...) {
		if err := removeFile(l.o.FS, l.path(name)); err != nil {
			l.log.Warn("cannot remove stray file", "file", name, "error", err)
		}
	}
}
