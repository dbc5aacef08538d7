// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"sync"

	"margay.dev/storage/internal/journal"
	"margay.dev/storage/segment"
	"margay.dev/wire/batch"
)

// This file is a log's side of the [Journal].

// unflushed is a copy of the newest segment's bytes after its last durable position. It is kept in
// memory because, after a failed write-back, the file may no longer return them. Disk.mu guards it.
type unflushed struct {
	from int64
	data *[]byte // pooled; nil if there is nothing or too much to keep
}

var entryBuffers = sync.Pool{New: func() any { return new([]byte) }} //nolint:gochecknoglobals // a cache

// upTo returns the copy if it covers all bytes before end, and otherwise nil.
func (u *unflushed) upTo(end int64) []byte {
	if u.data == nil || u.from+int64(len(*u.data)) != end {
		return nil
	}
	return *u.data
}

// add copies batches that were written at pos, unless that would leave a gap or exceed the limit.
func (u *unflushed) add(pos, end, limit int64, batches []batch.Batch) {
	if end-u.from > limit {
		return
	}
	if pos != u.from && u.upTo(pos) == nil { // an entry must cover all bytes since the last flush
		return
	}
	if u.data == nil {
		u.data = entryBuffers.Get().(*[]byte)
	}
	for _, b := range batches {
		*u.data = append(*u.data, b...)
	}
}

// durable drops the bytes before pos. The caller also holds the flushing lock, so no frame uses them.
func (u *unflushed) durable(pos int64) {
	if u.data != nil {
		b := *u.data
		dropped := min(pos-u.from, int64(len(b)))
		kept := copy(b, b[dropped:])
		*u.data = b[:kept]
		if len(*u.data) == 0 {
			entryBuffers.Put(u.data)
			u.data = nil
		}
	}
	u.from = pos
}

func (l *Disk) key() journal.Key { return journal.Key{Log: l.o.ID, Shard: l.o.Shard} }

// sharesFlushes reports whether the log may add entries to a journal.
func (l *Disk) sharesFlushes() bool {
	return l.o.ShareFlushes && l.o.Journal != nil && l.o.Journal.o.Bytes > 0
}

// FlushShared is like Flush, but shares one flush of [Options.Journal] with other logs if that is
// cheaper. Otherwise it returns the result of alone, which must call Flush. A caller that limits
// concurrent flushes should do so in alone.
func (l *Disk) FlushShared(alone func() (uint64, error)) (uint64, error) {
	if !l.sharesFlushes() {
		return alone()
	}
	j := l.o.Journal
	share := j.enter(1)
	defer j.leave(1)
	length, durable := l.flushToJournal(share)
	if durable {
		return length, nil
	}
	return alone()
}

// flushToJournal reports whether all earlier appends are durable. If share is set, it uses the
// journal to that end.
func (l *Disk) flushToJournal(share bool) (uint64, bool) {
	l.flushing.Lock()
	defer l.flushing.Unlock()
	if state := l.State(); state.Flushed >= state.Length {
		return state.Flushed, l.isUsable()
	}
	if share {
		if p, ok := l.pendingEntry(); ok && l.o.Journal.add(p) {
			return p.end.Sequence, true
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastShared = false
	return 0, false
}

// isUsable reports whether the log has a segment, and is neither closed nor poisoned.
func (l *Disk) isUsable() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.newest() != nil && l.usable() == nil
}

// FlushLogs makes the earlier appends of several of the directory's logs durable with one frame. If it
// cannot or should not do so for a log, it calls skipped with the log's index as soon as it knows, and
// the caller must flush that log. skipped must not block.
func (j *Journal) FlushLogs(logs []*Disk, skipped func(i int)) {
	share := j.enter(len(logs))
	defer j.leave(len(logs))
	entries, indexes := make([]pendingEntry, 0, len(logs)), make([]int, 0, len(logs))
	for i, l := range logs {
		// Waiting for the lock would let one hung segment hold up all logs.
		if !share || !l.sharesFlushes() || !l.flushing.TryLock() {
			skipped(i)
			continue
		}
		p, ok := l.pendingEntry()
		if !ok {
			l.flushing.Unlock()
			skipped(i)
			continue
		}
		entries, indexes = append(entries, p), append(indexes, i)
	}
	durable := len(entries) == 0 || j.add(entries...)
	for n, p := range entries {
		p.log.flushing.Unlock()
		if !durable {
			skipped(indexes[n])
		}
	}
}

// pendingEntry is a log's unflushed bytes on their way into the journal. It is valid while the log's
// flushing lock is held.
type pendingEntry struct {
	journal.Entry
	log *Disk
	seg *seg
	end segment.Cursor // the log's position after these bytes
}

// pendingEntry returns the entry that would flush the log, if there is one. The caller holds the
// flushing lock.
func (l *Disk) pendingEntry() (pendingEntry, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s, c := l.newest(), l.cursor
	// The flushed length never lies inside a checkpoint, so an entry must not end there.
	if s == nil || l.usable() != nil || l.flushed >= c.Sequence || c.InCheckpoint() {
		return pendingEntry{}, false
	}
	e := journal.Entry{Key: l.key(), Base: s.Base, Position: s.unflushed.from, Data: s.unflushed.upTo(s.Size)}
	// Without data, the copy is incomplete, and the entry would cancel the others.
	return pendingEntry{e, l, s, c}, !e.IsVoid()
}

// durable records that the journal has flushed the entry. The flush note can wait for the segment's
// own flush, because a replay raises it.
func (p pendingEntry) durable() {
	l := p.log
	l.mu.Lock()
	defer l.mu.Unlock()
	// Not the current size: the entry lacks what was appended meanwhile.
	p.seg.unflushed.durable(p.Position + int64(len(p.Data)))
	l.flushed = p.end.Sequence
	l.flushedOffset = p.end.Offset
	l.journaled = true
	l.lastShared = true
}

// voidEntries flushes the segment and cancels its entries, so that no replay writes to it. The
// caller holds the writer and flushing locks.
func (l *Disk) voidEntries() error {
	if !l.o.Journal.holds(l.key()) {
		return nil
	}
	// Until this flush, the entries may be the only durable copy of acknowledged batches.
	if _, err := l.flush(); err != nil {
		return err
	}
	return l.o.Journal.void(l.key())
}

// leaveSegment is voidEntries for a segment that is about to be sealed. The caller holds the writer lock.
func (l *Disk) leaveSegment() error {
	l.flushing.Lock()
	defer l.flushing.Unlock()
	return l.voidEntries()
}

// lockForWriteBack takes the flushing lock, and reports whether it did.
func (l *Disk) lockForWriteBack() bool {
	if l.o.Journal.o.Scheduler != nil { // a coroutine must not block; the next write-back retries
		return l.flushing.TryLock()
	}
	l.flushing.Lock()
	return true
}

// writeBack flushes the segment if it depends on the journal.
func (l *Disk) writeBack() {
	j := l.o.Journal
	locked := l.lockForWriteBack()
	if !locked {
		return
	}
	defer l.flushing.Unlock()
	l.mu.Lock()
	closed := l.closed
	l.mu.Unlock()
	if closed || !l.journaled {
		return
	}
	if _, err := l.flush(); err == nil {
		return
	}
	// An idle log may stay poisoned for long. It must not hold up the journal, or serve lost pages.
	if err := j.restore(l.key()); err != nil {
		l.log.Warn("cannot rewrite the segment from the journal; its entries are kept", "error", err)
	}
}
