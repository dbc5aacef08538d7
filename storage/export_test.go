// SPDX-License-Identifier: Apache-2.0

package storage_test

import (
	"bytes"
	"errors"
	"math"
	"path"
	"testing"

	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
)

// exported opens an export of d. It calls meanwhile once, just after the mark has been read.
func exported(t *testing.T, d *storage.Disk, meanwhile func()) (*storage.Disk, error) {
	t.Helper()
	files := map[string][]byte{}
	_, err := d.Export(func() (uint64, error) {
		defer meanwhile()
		return d.State().Length, nil
	}, func(name string, data []byte) error {
		files[name] = append(files[name], data...)
		return nil
	})
	fs := newFS(t)
	if err := errors.Join(err, fs.MkdirAll(dir)); err != nil {
		return nil, err
	}
	for name, data := range files {
		put(t, fs, name, data)
	}
	_, copied, _ := open(t, fs)
	return copied, nil
}

func TestExportPostponesDeletion(t *testing.T) {
	l, d := create(t, newFS(t))
	l.fill(4, 5)
	want := all(t, d)
	copied, err := exported(t, d, func() {
		l.must(l.records(1)...)
		l.fill(2, 5)
		l.flush()
		if _, err := d.DropBefore(d.State().Length); err != nil {
			t.Error(err)
		}
	})
	if err != nil || !bytes.Equal(all(t, copied), want) {
		t.Errorf("the export differs from the log at the high-water mark: %v", err)
	}
	if n := d.State().Segments; n != 1 {
		t.Errorf("%d segments remain after the export, want 1", n)
	}
}

func TestExportFailsAfterTruncation(t *testing.T) {
	l, d := create(t, newFS(t))
	l.fill(2, 5)
	_, err := exported(t, d, func() {
		d.Truncate(d.State().Length - 1)
		l.must(l.records(1)...)
		l.flush()
	})
	if err == nil {
		t.Error("the export has a batch that replaced the one at its mark")
	}
	if freed, err := d.DropBefore(d.State().Length); freed == 0 {
		t.Errorf("the failed export still holds segments: %v", err)
	}
}

func TestExportKeepsGaps(t *testing.T) {
	fs := newFS(t)
	l, d := create(t, fs)
	l.fill(3, 5)
	s := d.Segments()[2]
	gap := storage.Gap{
		FromSequence: s.BaseSequence, ToSequence: s.NextSequence, FromOffset: s.BaseOffset, ToOffset: s.NextOffset,
	}
	err := errors.Join(d.Close(), fs.Remove(path.Join(dir, segment.Name(s.BaseSequence))),
		storage.WriteGaps(fs, dir, []storage.Gap{gap}))
	if err != nil {
		t.Fatal(err)
	}
	_, d, _ = open(t, fs)
	copied, err := exported(t, d, func() {})
	if err != nil {
		t.Fatal(err)
	}
	_, err = copied.Read(s.BaseSequence, s.NextSequence, 1)
	if !errors.As(err, new(*storage.GapError)) || copied.State() != d.State() {
		t.Errorf("the export has %+v and %v, want %+v and a gap", copied.State(), err, d.State())
	}
}

func TestWalkFindsAllDamage(t *testing.T) {
	fs := newFS(t)
	l, d := create(t, fs)
	l.fill(2, 2)
	damaged := func() bool {
		err := storage.Walk(d, 0, math.MaxUint64, func(uint64, []byte) error { return nil })
		return errors.As(err, new(*storage.CorruptError))
	}
	for _, s := range d.Segments() {
		name := segment.Name(s.BaseSequence)
		intact := fileBytes(t, fs, name)
		f, err := fs.OpenFile(path.Join(dir, name))
		if err != nil || damaged() {
			t.Fatalf("the intact log is reported as damaged, or %v", err)
		}
		for pos := int64(0); pos < s.Bytes; pos += 3 {
			if f.WriteAt([]byte{intact[pos] ^ 1}, pos); !damaged() {
				t.Errorf("%s: missed a flipped bit in byte %d", name, pos)
			}
			f.WriteAt(intact, 0)
		}
		if f.Truncate(s.Bytes - 1); !damaged() {
			t.Errorf("%s: missed a truncation", name)
		}
		f.WriteAt(intact, 0)
	}
	if fs.Remove(path.Join(dir, segment.Name(d.Segments()[2].BaseSequence))); !damaged() {
		t.Error("missed the removal of an open file")
	}
}

func TestWalkSkipsDroppedSegments(t *testing.T) {
	l, d := create(t, newFS(t))
	l.fill(4, 2)
	l.flush()
	runs := 0
	err := storage.Walk(d, 0, math.MaxUint64, func(uint64, []byte) error {
		runs++
		_, err := d.DropBefore(d.State().Length)
		return err
	})
	if err != nil || runs != 2 {
		t.Errorf("walked %d segments, want the first and the last: %v", runs, err)
	}
}

func TestInstallDirIsAllOrNothing(t *testing.T) {
	fs, id := newFS(t), storage.Identity{Node: "n", Cluster: "c"}
	install := func(result error) error {
		return storage.InstallDir(fs, "new", id, func(d *storage.Dir) error {
			if _, err := storage.ReadIdentity(fs, "new"); !errors.Is(err, storage.ErrIncomplete) {
				t.Errorf("a node could start on the unfinished directory: %v", err)
			}
			return errors.Join(vfs.WriteFile(fs, path.Join(d.Path(), "file"), nil), result)
		})
	}
	if err := install(storage.ErrFull); !errors.Is(err, storage.ErrFull) {
		t.Fatal(err)
	}
	if err := install(nil); err != nil {
		t.Fatalf("after a failure: %v", err)
	}
	if err := install(nil); !errors.Is(err, storage.ErrExist) {
		t.Errorf("over existing data: %v", err)
	}
	_, missing := fs.Stat("new/file")
	if _, err := storage.OpenDir(fs, "new", id); err != nil || missing != nil {
		t.Error(err, missing)
	}
}
