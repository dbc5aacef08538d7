// SPDX-License-Identifier: Apache-2.0

package inspect

import (
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"time"

	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
)

// LostDir is the subdirectory of a shard in which repairs back up the original files.
const LostDir = storage.LostName

// lockPath is the data directory's lock file, relative to a shard's directory.
const lockPath = "../../../LOCK"

// Repaired is what a repair did, or would do.
type Repaired struct {
	Losses []Loss
	Aside  string   // directory that holds the originals of all files that were changed
	Files  []string // files that were changed or removed
	Saved  []string // new segments of intact batches found after damage
	// Kept are the entries of the data directory's lost/ with batches from a journal that do not fit into the
	// log. It is set only by a [Repair] that deletes something.
	Kept []string
	// FetchFirst means that [Repair] refuses the shard with [ErrFetchFirst]. Only [Plan] sets it.
	FetchFirst bool
}

// ErrFetchFirst means that a repair would lose records that a tiered log's store should have. See [Fetch].
var ErrFetchFirst = errors.New("the store of tiered streams may have records that the repair would lose")

// Plan reports what [Repair] would delete, without changing anything.
func Plan(fsys vfs.FS, dir string) (*Repaired, error) {
	s, err := look(fsys, dir, Options{})
	if err != nil {
		return nil, fmt.Errorf("plan repair of %s: %w", dir, err)
	}
	p, err := s.plan()
	if err != nil {
		return nil, fmt.Errorf("plan repair of %s: %w", dir, err)
	}
	r := p.result("")
	r.FetchFirst = p.needsFetch(s)
	return r, nil
}

// Repair deletes the unreadable data of a shard so that it can be opened. The caller must have an
// operator's consent to the loss.
//
// Repair replays the journal, if there is one. It then copies the original files durably to lost/<time>/. It records deleted ranges as
// gaps, which are reported to readers. Sequences and offsets are never reused. An undamaged shard
// is left unchanged. The intact batches after the newest segment's damage need a new checkpoint,
// which state computes. If Repair is interrupted, calling it again completes it.
//
// If the shard needs a [Fetch], Repair changes no segment, and its error matches [ErrFetchFirst].
func Repair(fsys vfs.FS, dir string, now time.Time, state Checkpointer) (*Repaired, error) {
	r, err := repair(fsys, dir, now, state, false)
	if err != nil {
		return nil, fmt.Errorf("repair %s: %w", dir, err)
	}
	return r, nil
}

// RepairWithoutStore is like [Repair], but also accepts the loss of the segments that [Fetch] would copy.
func RepairWithoutStore(fsys vfs.FS, dir string, now time.Time, state Checkpointer) (*Repaired, error) {
	r, err := repair(fsys, dir, now, state, true)
	if err != nil {
		return nil, fmt.Errorf("repair %s: %w", dir, err)
	}
	return r, nil
}

// prepareChange locks the data directory above a shard, and replays its journal. Unless it fails, the
// caller must call unlock.
func prepareChange(fsys vfs.FS, dir string) (unlock func(), err error) {
	unlock = func() {}
	// A running broker would keep using the old files.
	lock := path.Join(dir, lockPath)
	if _, absent := fsys.Stat(lock); absent == nil {
		held, lockErr := fsys.Lock(lock)
		if lockErr != nil {
			return nil, lockErr
		}
		unlock = func() { _ = held.Close() } // an error here does not affect the change
		// A killed node may have left the journal's removal unflushed.
		err = fsys.SyncDir(path.Dir(lock))
	}
	if err == nil {
		err = storage.ReplayJournal(fsys, dir)
	}
	if err != nil {
		unlock()
		return nil, err
	}
	return unlock, nil
}

// asideName returns the subdirectory of a shard for the originals of files that change now.
func asideName(now time.Time) string {
	return path.Join(LostDir, now.UTC().Format("20060102T150405.000000Z"))
}

func repair(fsys vfs.FS, dir string, now time.Time, state Checkpointer, withoutStore bool) (*Repaired, error) {
	unlock, err := prepareChange(fsys, dir)
	if err != nil {
		return nil, err
	}
	defer unlock()
	s, err := look(fsys, dir, Options{})
	if err != nil {
		return nil, err
	}
	p, err := s.plan()
	if err != nil {
		return nil, err
	}
	if p.needsFetch(s) && !withoutStore {
		return nil, ErrFetchFirst
	}
	if err := s.flushCuts(); err != nil {
		return nil, err
	}
	if len(p.changes) == 0 && len(p.saves) == 0 && p.gaps == nil && s.note == nil {
		return p.result(""), nil
	}
	aside := asideName(now)
	if err := s.addFiles(p, aside, state); err != nil {
		return nil, err
	}
	for i := range p.gaps {
		if p.gaps[i].RepairedAt == 0 {
			p.gaps[i].RepairedAt, p.gaps[i].Lost = now.UnixMicro(), aside
		}
	}
	// Record the gaps before changing any segment, so that no hole is ever unexplained.
	if p.gaps != nil || s.note != nil {
		if err := storage.WriteGaps(fsys, s.dir, p.gaps); err != nil {
			return nil, err
		}
	}
	// Newest first, so that an interrupted repair looks like damage and not like a shorter log.
	for _, c := range slices.Backward(p.changes) {
		if err := s.apply(c); err != nil {
			return nil, err
		}
	}
	if s.marked != nil {
		if err := errors.Join(fsys.Remove(s.marked.File), fsys.SyncDir(s.dir)); err != nil {
			return nil, err
		}
	}
	r := p.result(path.Join(s.dir, aside))
	r.Kept = p.leftInJournalTails(s)
	return r, nil
}

// addFiles is the part of a repair that removes no batch: it saves the originals, and writes the new segments.
func (s *findings) addFiles(p *plan, aside string, state Checkpointer) (err error) {
	var checkpoint []byte
	if p.beforeCheckpoint != nil {
		if checkpoint, err = p.newCheckpoint(s, state); err != nil {
			return err
		}
	}
	if err := s.setAside(p, aside); err != nil {
		s.discardAside(aside)
		return err
	}
	if err := storage.RemoveStateNote(s.fs, s.dir); err != nil {
		return err
	}
	// The checkpoint comes first. It seals the damaged segment, whose later batches can then never pass for a
	// torn tail, whatever the gaps excuse.
	if checkpoint != nil {
		if err := s.writeCheckpoint(p.beforeCheckpoint.ToSequence, checkpoint); err != nil {
			return err
		}
	}
	for _, x := range p.saves {
		if err := s.write(x.from, x.f, x.pos, x.end); err != nil {
			return err
		}
	}
	return nil
}

// discardAside removes the copies of an attempt that has changed no file. They would fill the disk for the next one.
func (s *findings) discardAside(aside string) {
	dir := path.Join(s.dir, aside)
	names, _ := s.fs.List(dir) // the error that ended the attempt is the one to report
	for _, name := range names {
		_ = s.fs.Remove(path.Join(dir, name))
	}
	_ = s.fs.Remove(dir)
}

// flushCuts flushes any truncation that an interrupted repair left unflushed.
func (s *findings) flushCuts() error {
	for _, f := range s.found {
		for _, g := range s.gaps {
			if f.scan.Batches > 0 && g.FromSequence == f.scan.Cursor.Sequence && f.scan.Summary.Size == f.size {
				if err := s.apply(change{f: f, keep: f.size}); err != nil {
					return err
				}
			}
		}
	}
	if len(s.gaps) > 0 {
		return s.fs.SyncDir(s.dir)
	}
	return nil
}

func (p *plan) result(aside string) *Repaired {
	r := &Repaired{Losses: p.losses, Aside: aside}
	for _, c := range p.changes {
		r.Files = append(r.Files, segment.Name(c.f.base))
	}
	for _, v := range p.saves {
		r.Saved = append(r.Saved, segment.Name(v.from))
	}
	return r
}

// setAside copies every file that is going to change.
func (s *findings) setAside(p *plan, aside string) error {
	to := path.Join(s.dir, aside)
	if err := vfs.MakeDir(s.fs, s.dir, to); err != nil {
		return err
	}
	if s.note != nil {
		b, err := vfs.ReadFile(s.fs, path.Join(s.dir, storage.GapsName), 1<<26)
		if err == nil {
			err = vfs.WriteFile(s.fs, path.Join(to, storage.GapsName), b)
		}
		if err != nil {
			return err
		}
	}
	for _, c := range p.changes {
		if err := s.backUp(c.f, path.Join(to, segment.Name(c.f.base))); err != nil {
			return err
		}
	}
	return s.fs.SyncDir(to)
}

// backUp copies a whole file.
func (s *findings) backUp(f *file, to string) error {
	err := s.withFile(f, func(src io.ReaderAt) error { return s.copyFile(src, to, nil, 0, f.size) })
	if err != nil {
		return fmt.Errorf("back up the original: %w", err)
	}
	return nil
}

func (s *findings) withFile(f *file, read func(io.ReaderAt) error) error {
	src, err := s.fs.OpenRead(f.name)
	if err != nil {
		return err
	}
	defer func() { _ = src.Close() }() // nothing was written through it
	return read(src)
}

// write creates a segment from a new header and the bytes of f from pos to end.
func (s *findings) write(base uint64, f *file, pos, end int64) error {
	return s.withFile(f, func(src io.ReaderAt) error { return s.writeSegment(base, src, pos, end) })
}

func (s *findings) writeSegment(base uint64, src io.ReaderAt, pos, end int64) error {
	head := segment.Header{ID: s.id, Shard: s.shard, Base: base}.Append(nil)
	temp := s.path(base) + vfs.TempSuffix
	if err := s.copyFile(src, temp, head, pos, end); err != nil {
		_ = s.fs.Remove(temp) // to free the space; a start removes a leftover
		return err
	}
	if err := s.fs.Rename(temp, s.path(base)); err != nil {
		return err
	}
	return s.fs.SyncDir(s.dir)
}

// copyFile writes head and the bytes of src from pos to end to a file, and flushes them.
func (s *findings) copyFile(src io.ReaderAt, to string, head []byte, pos, end int64) (err error) {
	if err := s.fs.Remove(to); err != nil && !errors.Is(err, vfs.ErrNotExist) {
		return err
	}
	dst, err := s.fs.Create(to)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dst.Close()) }()
	at := int64(0)
	if len(head) > 0 {
		if _, err := dst.WriteAt(head, 0); err != nil {
			return err
		}
		at = int64(len(head))
	}
	w := segment.NewWindow(src, end, 1)
	for pos < end {
		b, err := w.Bytes(pos, 1<<20)
		if err != nil {
			return err
		}
		if _, err := dst.WriteAt(b, at); err != nil {
			return err
		}
		pos, at = pos+int64(len(b)), at+int64(len(b))
	}
	return dst.Sync()
}

func (s *findings) apply(c change) error {
	name := s.path(c.f.base)
	if err := s.fs.Remove(path.Join(s.dir, segment.IndexName(c.f.base))); err != nil && !errors.Is(err, vfs.ErrNotExist) {
		return err
	}
	switch {
	case c.keep == 0:
		if err := s.fs.Remove(name); err != nil {
			return err
		}
		return s.fs.SyncDir(s.dir)
	case c.header:
		return s.write(c.f.base, c.f, segment.HeaderSize, c.keep)
	}
	f, err := s.fs.OpenFile(name)
	if err != nil {
		return err
	}
	if err = f.Truncate(c.keep); err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}
