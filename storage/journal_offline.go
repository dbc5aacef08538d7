// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"path"

	"margay.dev/storage/internal/journal"
	"margay.dev/storage/vfs"
)

// This file lets tools work on the directory of a node that did not stop cleanly.

// dirAbove returns the unlocked data directory that contains a shard's directory. It returns nil if
// there is none, or if it has no journal.
func dirAbove(fsys vfs.FS, shardDir string) (*Dir, error) {
	shards := path.Dir(path.Dir(path.Clean(shardDir)))
	if path.Base(shards) != shardsName {
		return nil, nil
	}
	root := path.Dir(shards)
	s, err := loadStamp(fsys, root)
	if err != nil {
		// Without a journal, a tool can work on the shard even if the identity file is unreadable.
		_, statErr := fsys.Stat(path.Join(root, JournalName))
		if errors.Is(statErr, ErrNotExist) {
			return nil, nil
		}
		return nil, fmt.Errorf("read the journal of %s: %w", root, err)
	}
	if s.Journal == 0 {
		return nil, nil
	}
	d := &Dir{fs: fsys, path: root, stamp: *s, saved: newSavedStamp(*s, nil)}
	d.journal = newJournal(d)
	return d, nil
}

// ReplayJournal replays the journal of the data directory that contains a shard's directory, as the
// node's next start would. The caller must hold the data directory's lock. If ReplayJournal
// succeeds, the journal will never write to that shard again.
func ReplayJournal(fsys vfs.FS, shardDir string) error {
	d, err := dirAbove(fsys, shardDir)
	if d == nil {
		return err
	}
	err = d.journal.replay()
	defer d.journal.closeFile()
	// The ring still holds shards if any replay failed. Their entries must not outlive a repair.
	for _, k := range d.journal.ring.Held() {
		if err == nil && d.ShardDir(k.Log, k.Shard) == path.Clean(shardDir) {
			err = d.journal.release(k)
		}
	}
	if err != nil {
		return fmt.Errorf("replay the journal of %s: %w", d.path, err)
	}
	return nil
}

// ReplayedView returns a view of fsys for reading, in which the data directory that contains a shard's
// directory looks as it would after [ReplayJournal]. It changes no file. To examine several shards
// with one read of the journal, pass the result as fsys again.
func ReplayedView(fsys vfs.FS, shardDir string) (vfs.FS, error) {
	root := path.Join(shardDir, "../../..")
	if v, ok := fsys.(*replayedView); ok {
		if v.root == root {
			return v, nil
		}
		fsys = v.FS
	}
	d, err := dirAbove(fsys, shardDir)
	if d == nil {
		return fsys, err
	}
	v := &replayedView{FS: fsys, root: root, patches: map[string][]journal.Run{}, whole: map[string]bool{}}
	if err := v.load(d); err != nil {
		return nil, fmt.Errorf("read the journal of %s: %w", d.path, err)
	}
	return v, nil
}

type replayedView struct {
	vfs.FS
	root    string
	patches map[string][]journal.Run // by file
	lost    bool                     // every shard that is not whole has [JournalLostName]
	whole   map[string]bool          // by shard directory
}

func (v *replayedView) load(d *Dir) error {
	file, err := readJournalFile(d.fs, d.path)
	if err != nil {
		return err
	}
	c, err := d.parseJournal(file, math.MaxUint64)
	if errors.Is(err, journal.ErrDamaged) {
		// A running node may have changed the file during the read. Its segments need no replay.
		again, err := readJournalFile(d.fs, d.path)
		s, stampErr := loadStamp(d.fs, d.path)
		if err := errors.Join(err, stampErr); err != nil {
			return err
		}
		if *s != d.stamp || !bytes.Equal(file, again) {
			return nil
		}
		v.lost = true
		return v.salvage(d, file)
	}
	if err != nil {
		return err
	}
	for k, t := range c.Tails {
		if err := v.patch(d, k, t); err != nil {
			return err
		}
	}
	return nil
}

// salvage shows the effect of [Journal.salvage].
func (v *replayedView) salvage(d *Dir, file []byte) error {
	for k, r := range d.journalRemains(file) {
		s, err := d.planSalvage(k, r)
		if err == nil && s.Write != nil {
			err = v.patch(d, k, s.Write)
		}
		if err != nil {
			return err
		}
		v.whole[d.ShardDir(k.Log, k.Shard)] = s.Whole
	}
	return nil
}

// patch shows the effect of [Journal.applyTail].
func (v *replayedView) patch(d *Dir, k journal.Key, t *journal.Tail) error {
	fits, err := d.tailFits(k, t)
	note, raised, noteErr := d.noteAfter(k, t)
	if err := errors.Join(err, noteErr); err != nil {
		return err
	}
	if fits {
		v.patches[d.tailPath(k, t)] = t.Runs
	}
	if raised {
		v.patches[d.Marker(k.Log, k.Shard)] = []journal.Run{{Data: note.encode()}}
	}
	return nil
}

func (v *replayedView) Stat(name string) (vfs.Info, error) {
	if v.lost && path.Base(name) == JournalLostName && !v.whole[path.Dir(name)] {
		return vfs.Info{}, nil
	}
	info, err := v.FS.Stat(name)
	info.Size = patchedSize(info.Size, v.patches[name])
	return info, err
}

func (v *replayedView) OpenRead(name string) (vfs.File, error) {
	f, err := v.FS.OpenRead(name)
	if err != nil || v.patches[name] == nil {
		return f, err
	}
	return patchedFile{f, v.patches[name]}, nil
}

func patchedSize(size int64, runs []journal.Run) int64 {
	for _, r := range runs {
		size = max(size, r.Position+int64(len(r.Data)))
	}
	return size
}

// patchedFile is a file with runs laid over it. They leave no hole after its end.
type patchedFile struct {
	vfs.File
	runs []journal.Run
}

func (f patchedFile) Size() (int64, error) {
	size, err := f.File.Size()
	return patchedSize(size, f.runs), err
}

func (f patchedFile) ReadAt(p []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(p, off)
	if err != nil && !errors.Is(err, io.EOF) {
		return n, err
	}
	for _, r := range f.runs {
		from, to := max(r.Position, off), min(r.Position+int64(len(r.Data)), off+int64(len(p)))
		if from < to {
			copy(p[from-off:], r.Data[from-r.Position:to-r.Position])
			n = max(n, int(to-off))
		}
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}
