// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"path"
	"slices"

	"margay.dev/storage/internal/journal"
	"margay.dev/storage/vfs"
	"margay.dev/wire/wait"
)

// This file writes the journal. Its methods are called under the io lock.

// JournalName is the journal's file in a data directory.
const JournalName = "journal"

const (
	minJournalBytes = 8 << 10
	// The file grows in doubling steps of zeros, so that flushing a frame changes no metadata.
	minJournalGrowth = 32 << 10
	maxJournalGrowth = 256 << 10
)

var errJournalFull = errors.New("the journal is full")

func (j *Journal) name() string { return path.Join(j.dir.path, JournalName) }

// journalID identifies the journal that was created in a run of a data directory. It is not zero, and
// is exact as a JSON number.
func journalID(disk string, run uint64) uint64 {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s/%d", disk, run))
	return binary.LittleEndian.Uint64(sum[:])>>11 | 1
}

// commit writes and flushes a frame. If its data does not fit, it writes only the voids.
func (j *Journal) commit(f *frame) {
	if j.closed {
		f.err = fmt.Errorf("write %s: %w", j.name(), ErrClosed)
		f.voidErr = f.err
		return
	}
	data, voids := f.count()
	h := j.ring.Header
	var refusal error
	if data > 0 { // voids always fit, because the ring reserves space for them
		h, refusal = j.makeSpace(f)
		f.refused = refusal != nil
	}
	j.mu.Lock()
	entries := j.entriesToWrite(f)
	if f.advance {
		h.Start = j.ring.NextStart()
		j.ring.NarrowFilter()
	}
	j.mu.Unlock()
	f.err = j.flush(h, entries)
	f.voidErr = f.err
	if f.err == nil && voids > 0 {
		// Without the proof, damage to this frame would pass for a torn tail, and a replay would
		// apply the entries that the voids cancel.
		f.voidErr = j.prove()
	}
	j.report(errors.Join(f.voidErr, refusal))
	j.recordOutcome(f, data)
}

// entriesToWrite returns a frame's entries without refused data and needless voids. The caller
// holds mu.
func (j *Journal) entriesToWrite(f *frame) []journal.Entry {
	return slices.DeleteFunc(slices.Clone(f.entries), func(e journal.Entry) bool {
		if e.IsVoid() {
			return !j.ring.NeedsVoid(e.Key) // the ring reserves space for only one void per shard
		}
		return f.refused
	})
}

// recordOutcome counts a committed frame's data entries, and notes which logs now depend on the
// journal.
func (j *Journal) recordOutcome(f *frame, data uint64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if f.err != nil || f.refused {
		// The next frames would probably fail too, and delay each log's own flush.
		j.stats.Refused += data
		j.pause.Store(int32(refusalPause * (j.o.Sharers - 1)))
	} else {
		j.stats.Entries += data
		for i, l := range f.logs {
			if l != nil {
				j.logs[f.entries[i].Key] = l
				wait.Signal(j.added)
			}
		}
	}
	if j.ring.Used() > 0 && (f.refused || j.ring.Crowded()) {
		wait.Signal(j.due)
	}
}

// flush makes a header and a frame at the head durable, unless there is nothing new.
func (j *Journal) flush(h journal.Header, entries []journal.Entry) error {
	if len(entries) == 0 && h == j.ring.Header {
		return nil
	}
	// A frame whose flush fails may still be replayed, so its shards need voids from now on.
	j.mu.Lock()
	j.ring.Writing(entries)
	j.mu.Unlock()
	if err := j.writeFrame(h, entries); err != nil {
		j.erased = 0 // part of the frame may be in the free space
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.ring.Flushed(h, entries)
	j.stats.Flushes++
	return nil
}

// prove records in the header that all frames have been flushed.
func (j *Journal) prove() error {
	h := j.ring.Header
	h.Proven = j.ring.Head
	return j.flush(h, nil)
}

// report logs the first of a series of failures.
func (j *Journal) report(err error) {
	failing := err != nil && !errors.Is(err, errJournalFull)
	if failing && !j.failing {
		j.o.Logger.Warn("cannot write the journal; shards flush their own segments instead", "error", err)
	}
	j.failing = failing
}

// writeFrame writes the header, if it has changed, and a frame at the head, and flushes both. After a
// failure, the next call writes the same places again, so that its flush covers them.
func (j *Journal) writeFrame(h journal.Header, entries []journal.Entry) (err error) {
	if h != j.ring.Header || j.ring.FilterChanged() {
		_, err = writeAt(j.file, j.ring.HeaderBlock(h), 0)
	}
	b := h.EncodeFrame(j.buf, j.ring.Head, entries)
	if cap(b) <= joinBytes { // one large frame must not pin its memory
		j.buf = b
	}
	// A frame that reaches the end of the ring continues at its beginning.
	for at := j.ring.Head % h.Capacity; len(b) > 0 && err == nil; at = 0 {
		n := min(uint64(len(b)), h.Capacity-at)
		_, err = writeAt(j.file, b[:n], int64(journal.RingOffset+at))
		b = b[n:]
	}
	if err == nil {
		err = j.file.Sync()
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", j.name(), err)
	}
	return nil
}

// makeSpace creates or grows the file for a frame, and returns the header to write with it.
func (j *Journal) makeSpace(f *frame) (journal.Header, error) {
	if err := j.create(f.reserve); err != nil {
		return j.ring.Header, fmt.Errorf("create %s: %w", j.name(), err)
	}
	j.mu.Lock()
	h := j.ring.Header
	need, fits := j.ring.Need(f.entries)
	j.mu.Unlock()
	if !fits {
		return h, errJournalFull
	}
	if need <= h.Size {
		return h, nil
	}
	step := min(max(h.Size, minJournalGrowth), maxJournalGrowth)
	size := min(max(need, h.Size+step), h.Capacity)
	// If the frame after the last growth failed, the header lacks that growth, and voids may be in it.
	used := min(max(h.Size, j.ring.Head), size)
	if err := j.grow(used, size, f.reserve); err != nil {
		return h, fmt.Errorf("grow %s: %w", j.name(), err)
	}
	h.Size = size
	return h, nil
}

// spare returns the disk's free space above the reserve.
func (j *Journal) spare(reserve uint64) (uint64, error) {
	free, err := j.dir.fs.Free(j.dir.path)
	return free - min(free, reserve), err
}

// grow durably extends the ring with zeros.
func (j *Journal) grow(from, to, reserve uint64) error {
	spare, err := j.spare(reserve)
	if err != nil {
		return err
	}
	if to-from > spare/2 { // leave the rest for records
		return errJournalFull
	}
	for at := from; at < to && err == nil; at += uint64(len(zeros)) {
		_, err = writeAt(j.file, zeros[:min(to-at, uint64(len(zeros)))], int64(journal.RingOffset+at))
	}
	if err == nil {
		err = j.file.Sync()
	}
	return err
}

// create makes an empty journal durable, and then records it in the identity file. From then on a
// missing journal is noticed.
func (j *Journal) create(reserve uint64) error {
	d := j.dir
	if j.file == nil {
		spare, err := j.spare(reserve)
		if err != nil {
			return err
		}
		capacity := min(uint64(j.o.Bytes), spare/spareShare) / journal.Sector * journal.Sector
		if capacity < minJournalBytes {
			return errJournalFull
		}
		if err := j.createFile(journal.Header{ID: journalID(d.Disk(), d.Starts()), Capacity: capacity}); err != nil {
			return err
		}
	}
	return d.changeStamp(func(s *stamp) { s.Journal = j.ring.ID })
}

func (j *Journal) createFile(h journal.Header) error {
	fsys := j.dir.fs
	ring := journal.NewRing(h)
	err := vfs.WriteFile(fsys, j.name(), ring.HeaderBlock(h))
	if err != nil {
		return err
	}
	f, err := fsys.OpenFile(j.name())
	if err != nil {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.file, j.ring = f, ring
	j.erased = 0
	return nil
}

// remove deletes a journal that no shard depends on. The identity file changes first, because a
// journal that it does not record is never replayed.
func (j *Journal) remove() error {
	if err := j.dir.changeStamp(func(s *stamp) { s.Journal = 0 }); err != nil {
		return err
	}
	j.closeFile()
	j.mu.Lock()
	j.ring = journal.NewRing(journal.Header{})
	j.mu.Unlock()
	if _, err := j.dir.fs.Stat(j.name()); err != nil {
		return nil //nolint:nilerr // there is usually no file, and a leftover is harmless
	}
	return removeFile(j.dir.fs, j.name())
}

func (j *Journal) closeFile() {
	if j.file != nil {
		_ = j.file.Close() // every frame that counts has been flushed
		j.file = nil
	}
}
