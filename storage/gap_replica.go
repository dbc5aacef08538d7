// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"fmt"
	"slices"

	"margay.dev/storage/segment"
	"margay.dev/wire/batch"
)

// This file lets the copies of a shard have the same gaps.

// UnsharedGap returns the last gap that is not [Gap.Shared], unless it ends before the log's start.
func UnsharedGap(gaps []Gap, start uint64) (Gap, bool) {
	for _, g := range slices.Backward(gaps) {
		if !g.Shared && g.ToSequence >= start {
			return g, true
		}
	}
	return Gap{}, false
}

// ShareGaps durably marks all gaps as [Gap.Shared]. The log must be its shard's only copy.
func (l *Disk) ShareGaps() error {
	l.writer.Lock()
	defer l.writer.Unlock()
	gaps := l.Gaps()
	for i := range gaps {
		gaps[i].Shared = true
	}
	if err := WriteGaps(l.o.FS, l.o.Dir, gaps); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.gaps = gaps
	return nil
}

// PastGap returns the end of the gap that contains a sequence, or else the sequence itself.
func (l *Disk) PastGap(sequence uint64) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, g := range l.gaps {
		if g.FromSequence <= sequence && sequence < g.ToSequence {
			sequence = g.ToSequence
		}
	}
	return sequence
}

// AppendAfterGap appends the batches that follow a gap in another copy, and records the same gap.
// They begin a segment. It needs no checkpoint, because a repair may have salvaged it. The log is
// then reported as damaged if it is opened before a checkpoint follows.
func (l *Disk) AppendAfterGap(batches ...batch.Batch) error {
	if len(batches) == 0 {
		return nil
	}
	l.writer.Lock()
	defer l.writer.Unlock()
	if err := l.skipTo(batches); err != nil {
		return fmt.Errorf("append to log %s after a gap: %w", l.o.Dir, err)
	}
	return l.appendAdmitted(batches)
}

// skipTo validates the batches, and durably moves the end of the log to the first.
func (l *Disk) skipTo(batches []batch.Batch) error {
	l.mu.Lock()
	end, empty, err := l.cursor, l.neverAppended, l.usable()
	l.mu.Unlock()
	if err == nil {
		err = admit(end, true, false, batches) // among themselves
	}
	if err != nil {
		return err
	}
	if empty {
		return nil // an empty log begins wherever its first batch does
	}
	first := batches[0]
	switch {
	case first.Sequence() < end.Sequence, first.BaseOffset() < end.Offset, first.Generation() < end.Generation:
		return fmt.Errorf("batch %d is before the end of the log: %w", first.Sequence(), ErrOrder)
	case first.Sequence() == end.Sequence: // an earlier call has recorded the gap
		return nil
	}
	// A repair may have cut a checkpoint short. A flush would wait for the rest of it.
	end = segment.Cursor{Sequence: end.Sequence, Offset: end.Offset, Generation: end.Generation, AppendTime: end.AppendTime}
	l.mu.Lock()
	l.cursor = end
	l.mu.Unlock()
	l.flushing.Lock()
	defer l.flushing.Unlock()
	if _, err := l.flush(); err != nil { // the gap vouches for everything before it
		return err
	}
	gaps := withCopiedGap(l.Gaps(), end, first)
	if err := WriteGaps(l.o.FS, l.o.Dir, gaps); err != nil {
		// The file may have the gap all the same, so nothing else may be appended.
		return l.poisonWith(err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.gaps = gaps
	l.cursor.Sequence, l.cursor.Offset, l.cursor.Generation = first.Sequence(), first.BaseOffset(), first.Generation()
	l.flushed, l.flushedOffset = first.Sequence(), first.BaseOffset()
	return nil
}

// withCopiedGap adds the gap between the end of a log and the next batch.
func withCopiedGap(gaps []Gap, end segment.Cursor, next batch.Batch) []Gap {
	g := Gap{
		FromSequence: end.Sequence, ToSequence: next.Sequence(), FromOffset: end.Offset, ToOffset: next.BaseOffset(),
		Generation: next.Generation(), AppendTime: end.AppendTime, Reason: "deleted by a repair of another copy", Shared: true,
	}
	if n := len(gaps); n > 0 && gaps[n-1].ToSequence == end.Sequence { // recovery expects one gap between two segments
		g.FromSequence, g.FromOffset = gaps[n-1].FromSequence, gaps[n-1].FromOffset
		gaps = gaps[:n-1]
	}
	return append(gaps, g)
}
