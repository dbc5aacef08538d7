// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"path"
	"slices"

	"margay.dev/storage/internal/journal"
	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
	"margay.dev/wire/batch"
)

// This file writes the journal's entries into the segments.

// readJournalFile returns the bytes of a data directory's journal, which are nil if it is missing.
func readJournalFile(fsys vfs.FS, dir string) ([]byte, error) {
	file, err := vfs.ReadFile(fsys, path.Join(dir, JournalName), journal.RingOffset+journal.MaxCapacity)
	if errors.Is(err, ErrNotExist) {
		return nil, nil
	}
	return file, err
}

// parseJournal reads the journal that the identity file records.
func (d *Dir) parseJournal(file []byte, limit uint64) (*journal.Contents, error) {
	if file == nil {
		return nil, fmt.Errorf("%w: the file is missing", journal.ErrDamaged)
	}
	c, err := journal.Read(file, d.features().Journal, limit)
	if errors.Is(err, journal.ErrNewer) {
		err = fmt.Errorf("%s: %w; use a newer release", JournalName, ErrNewerFormat)
	}
	return c, err
}

// replay writes the journal of an earlier run into the segments, and removes it. If a segment cannot
// be written, the journal stays in use, and [Open] retries for that shard.
func (j *Journal) replay() error {
	d := j.dir
	if d.features().Journal == 0 { // a file that the identity file does not record has no needed entry
		return j.remove()
	}
	file, err := readJournalFile(d.fs, d.path)
	if err != nil {
		return fmt.Errorf("%w; if the file stays unreadable, move it away, which marks every shard as damaged", err)
	}
	c, err := d.parseJournal(file, math.MaxUint64)
	if errors.Is(err, journal.ErrDamaged) {
		return j.abandon(file, err)
	}
	if err != nil {
		return err
	}
	if c.Corrected > 0 {
		j.logAtStart(slog.LevelWarn, "corrected flipped bits in the journal; no record was lost, but check the disk and the memory", "frames", c.Corrected)
	}
	j.ring = journal.Resume(c)
	for _, k := range c.Keys() {
		j.unsaved[k] = c.Tails[k]
		if err := j.restore(k); err != nil {
			j.logAtStart(slog.LevelError, "cannot replay the journal into a shard; its entries are kept", "log", k.Log, "shard", k.Shard, "error", err)
		}
	}
	j.logAtStart(slog.LevelInfo, "replayed the journal after an unclean stop", "shards", len(c.Tails), "bytes", j.ring.Used())
	if len(j.unsaved) == 0 { // otherwise the journal has the only copy of some batches
		return j.remove()
	}
	return j.resume(file)
}

func (j *Journal) logAtStart(level slog.Level, message string, args ...any) {
	j.startLog = append(j.startLog, logLine{level, message, args})
}

// resume makes the file on disk equal to what was read, which may have come from the page cache. It
// also erases the start of a torn frame.
func (j *Journal) resume(file []byte) error {
	r := j.ring
	if at := r.Head % r.Capacity; at < r.Size {
		clear(file[journal.RingOffset+at:][:journal.Sector])
	}
	f, err := j.dir.fs.OpenFile(j.name())
	if err != nil {
		return err
	}
	j.file = f
	_, err = writeAt(j.file, file, 0)
	if err == nil {
		err = j.file.Sync()
	}
	if err == nil {
		err = j.prove()
	}
	if err != nil {
		j.closeFile()
		return fmt.Errorf("rewrite %s: %w", JournalName, err)
	}
	return nil
}

// restore rewrites and flushes the bytes for which a shard depends on the journal. Its log must be
// closed or poisoned.
func (j *Journal) restore(k journal.Key) (err error) {
	j.mu.Lock()
	depends := j.ring.Depends(k)
	t := j.unsaved[k]
	j.mu.Unlock()
	if !depends {
		return nil
	}
	if t == nil {
		j.withFile(func() { t, err = j.readTail(k) })
	}
	if errors.Is(err, journal.ErrDamaged) {
		// Neither file is known to hold the acknowledged batches, so the copy must not pass as whole.
		j.o.Logger.Error("a shard's flush failed, and its journal entries are unreadable", "log", k.Log, "shard", k.Shard, "error", err)
		j.withFile(func() { err = j.dir.markJournalLost([]ShardRef{ShardRef(k)}) })
	} else if err == nil {
		err = j.applyTail(k, t)
	}
	if err != nil {
		return fmt.Errorf("rewrite the segment from the journal: %w", err)
	}
	j.segmentFlushed(k)
	return nil
}

// readTail reads a shard's entries, and keeps them for another attempt.
func (j *Journal) readTail(k journal.Key) (*journal.Tail, error) {
	file, err := readJournalFile(j.dir.fs, j.dir.path)
	if err != nil {
		return nil, err
	}
	c, err := j.dir.parseJournal(file, j.ring.Head)
	if err != nil {
		return nil, err
	}
	// This process flushed every frame before the head, so an earlier end is not a torn tail.
	if c.End < j.ring.Head || c.Tails[k] == nil {
		return nil, fmt.Errorf("%w: its last frames are unreadable", journal.ErrDamaged)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.unsaved[k] = c.Tails[k]
	return c.Tails[k], nil
}

// applyTail makes a shard's entries durable outside the journal. If the segment is missing, too short or
// another's, they go to lost/. In both cases the flush note then proves that they were flushed, so a log
// that lacks them opens as damaged.
func (j *Journal) applyTail(k journal.Key, t *journal.Tail) error {
	d := j.dir
	fits, err := d.tailFits(k, t)
	if err != nil {
		return err
	}
	if fits {
		err = d.writeTail(k, t)
	} else {
		err = d.keepJournalTail(k, t)
	}
	if err != nil {
		return err
	}
	note, raised, err := d.noteAfter(k, t)
	if err == nil && raised {
		durably := !fits // the note is then the only evidence that batches are missing
		err = note.write(d.fs, d.Marker(k.Log, k.Shard), durably)
	}
	if fits { // a stale note is safe if the batches are in place
		return nil
	}
	if errors.Is(err, ErrNotExist) { // the shard has no note to raise
		return nil
	}
	return err
}

func (d *Dir) tailPath(k journal.Key, t *journal.Tail) string {
	return path.Join(d.ShardDir(k.Log, k.Shard), segment.Name(t.Base))
}

// tailFits reports whether the segment is the one that the entries continue.
func (d *Dir) tailFits(k journal.Key, t *journal.Tail) (bool, error) {
	f, err := d.fs.OpenRead(d.tailPath(k, t))
	if errors.Is(err, ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer func() { _ = f.Close() }() // nothing is written through it
	size, err := f.Size()
	owner := Disk{o: Options{ID: k.Log, Shard: k.Shard}}
	return err == nil && t.Fits(size) && owner.mayOwn(f, size, t.Base), err
}

// noteAfter returns the flush note for the end of a tail, and whether it exceeds the shard's note.
func (d *Dir) noteAfter(k journal.Key, t *journal.Tail) (note FlushNote, raised bool, err error) {
	old, err := ReadFlushNote(d.fs, d.Marker(k.Log, k.Shard))
	note.Length, note.NextOffset = t.End()
	return note, note.Length > old.Length, err
}

func (d *Dir) writeTail(k journal.Key, t *journal.Tail) error {
	f, err := d.fs.OpenFile(d.tailPath(k, t))
	if err != nil {
		return err
	}
	for _, r := range t.Runs {
		if _, err := writeAt(f, r.Data, r.Position); err != nil {
			return errors.Join(err, f.Close())
		}
	}
	return errors.Join(f.Sync(), f.Close())
}

func (d *Dir) keptTailPath(k journal.Key, t *journal.Tail) string {
	length, _ := t.End()
	first := batch.Batch(t.Runs[0].Data)
	return path.Join(d.path, LostName, fmt.Sprintf("%s-%d-%d-%d-%d-journal%s", k.Log, k.Shard, first.Generation(), first.Sequence(), length, TailSuffix))
}

// keepJournalTail writes a tail to lost/. It ignores the limit, because the journal's size bounds it.
func (d *Dir) keepJournalTail(k journal.Key, t *journal.Tail) error {
	dir := d.keptTailPath(k, t)
	err := vfs.MakeDir(d.fs, d.path, dir)
	for i := 0; err == nil && i < len(t.Runs); i++ {
		data := t.Runs[i].Data
		base := batch.Batch(data).Sequence()
		file := segment.Header{ID: k.Log, Shard: k.Shard, Base: base}.Append(nil)
		err = vfs.WriteFile(d.fs, path.Join(dir, segment.Name(base)), append(file, data...))
	}
	return err
}

// release makes a closed shard's files complete, and voids its entries. The files may then be
// recovered, moved or changed. j may be nil.
func (j *Journal) release(k journal.Key) error {
	if !j.holds(k) {
		return nil
	}
	// After a failed flush, the segment's pages may never reach the disk unless they are rewritten.
	if err := j.restore(k); err != nil {
		return err
	}
	return j.void(k)
}

// voidLog voids the entries of a log whose files are to be deleted.
func (j *Journal) voidLog(id batch.LogID) error {
	j.mu.Lock()
	keys := slices.DeleteFunc(j.ring.Held(), func(k journal.Key) bool { return k.Log != id })
	j.mu.Unlock()
	return j.void(keys...)
}

// close removes the journal. If a shard still depends on it, the file stays for the next start.
func (j *Journal) close() {
	j.mu.Lock()
	keys := j.ring.Dependents()
	j.mu.Unlock()
	var err error
	for _, k := range keys {
		err = errors.Join(err, j.restore(k))
	}
	j.withFile(func() {
		if err == nil && j.file != nil { // only if every segment has its entries
			err = j.remove()
		}
		if err == nil && !j.closed {
			err = j.dir.forgetJournalLost()
		}
		j.closeFile()
		j.closed = true
	})
	if err != nil {
		j.o.Logger.Error("the journal could not be emptied; the next start replays it", "error", err)
	}
}
