// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"fmt"

	"margay.dev/storage/segment"
)

// Flush implements [Log]. It makes the segment itself durable, even if the journal already covers it.
func (l *Disk) Flush() (uint64, error) {
	l.flushing.Lock()
	defer l.flushing.Unlock()
	flushed, err := l.flush()
	if err != nil {
		return flushed, fmt.Errorf("flush log %s: %w", l.o.Dir, err)
	}
	return flushed, nil
}

// flush syncs the newest segment, unless an earlier flush already covered every batch. The caller
// holds the flushing lock.
func (l *Disk) flush() (uint64, error) {
	l.mu.Lock()
	target, offset := l.cursor.Sequence, l.cursor.Offset
	s := l.newest()
	if s != nil && l.cursor.InCheckpoint() {
		target, offset = s.Base, s.BaseOffset // until it is complete, recovery would drop the whole segment
	}
	flushed, err := l.flushed, l.usable()
	if err != nil || (flushed >= target && !l.journaled) || s == nil || s.h == nil {
		l.mu.Unlock()
		return flushed, err
	}
	h, linked, end := s.h.retain(), s.linked, s.Size
	l.mu.Unlock()
	defer h.release()
	if l.journaled {
		l.o.Journal.permits <- struct{}{}
		defer func() { <-l.o.Journal.permits }()
	}

	began := l.now()
	if err := h.file.Sync(); err != nil {
		return flushed, l.poisonWith(fmt.Errorf("flush %s: %w", segment.Name(s.Base), err))
	}
	l.observeFlush(l.now().Sub(began))
	if !linked {
		if err := l.o.FS.SyncDir(l.o.Dir); err != nil {
			return flushed, l.poisonWith(fmt.Errorf("flush directory entry of %s: %w", segment.Name(s.Base), err))
		}
	}
	l.mu.Lock()
	s.linked = true
	l.flushed, l.flushedOffset = target, offset
	s.unflushed.durable(end)
	l.mu.Unlock()
	l.noteFlush(!linked || l.journaled)
	l.scheduleFlushNote()
	if l.journaled {
		l.journaled = false
		l.o.Journal.segmentFlushed(l.key())
	}
	return target, nil
}
