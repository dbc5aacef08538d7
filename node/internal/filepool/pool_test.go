// SPDX-License-Identifier: Apache-2.0

package filepool

import (
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/storage/vfs/memfs"
)

func newDisk() *memfs.FS { return memfs.New(rand.New(rand.NewPCG(1, 2))) }

func newPool(t *testing.T, fs vfs.FS, limit int) *Pool {
	t.Helper()
	p := New(fs, slog.New(slog.DiscardHandler))
	p.SetLimit(limit)
	must(t, errors.Join(p.MkdirAll("/d"), p.SyncDir("/")))
	return p
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func create(t *testing.T, fs vfs.FS, name, text string) vfs.File {
	t.Helper()
	f, err := fs.Create(name)
	must(t, err)
	_, err = f.WriteAt([]byte(text), 0)
	must(t, err)
	return f
}

func wantText(t *testing.T, f vfs.File, want string) {
	t.Helper()
	got := make([]byte, len(want))
	if _, err := f.ReadAt(got, 0); err != nil || string(got) != want {
		t.Errorf("read %q, %v; want %q", got, err, want)
	}
}

func TestFlushOfParkedFileSurvivesPowerCut(t *testing.T) {
	disk := newDisk()
	p := newPool(t, disk, 1)
	a := create(t, p, "/d/a.seg", "first")
	create(t, p, "/d/b.seg", "second")
	must(t, errors.Join(a.Sync(), p.SyncDir("/d")))
	for seed := range uint64(20) {
		f, err := disk.Crash(rand.New(rand.NewPCG(seed, 0))).OpenRead("/d/a.seg")
		must(t, err)
		wantText(t, f, "first")
	}
}

func TestFailedFlushOfParkedFileReachesItsOwner(t *testing.T) {
	broken := errors.New("broken")
	p := newPool(t, faultfs.Wrap(newDisk(), &faultfs.Rule{Ops: []faultfs.Op{faultfs.Sync}, Max: 1, Err: broken}), 1)
	a := create(t, p, "/d/a.seg", "first")
	must(t, create(t, p, "/d/b.seg", "second").Sync())
	for _, state := range []string{"parked", "reopened"} {
		if err := a.Sync(); !errors.Is(err, broken) {
			t.Errorf("flush of the %s file: %v", state, err)
		}
		_, err := a.Size()
		must(t, err)
	}
}

func TestParkedFileOutlivesItsName(t *testing.T) {
	for name, change := range map[string]func(*Pool) error{
		"removed":         func(p *Pool) error { return p.Remove("/d/a.seg") },
		"renamed":         func(p *Pool) error { return p.Rename("/d/a.seg", "/d/c.seg") },
		"replaced":        func(p *Pool) error { return p.Rename("/d/b.seg", "/d/a.seg") },
		"directory moved": func(p *Pool) error { return p.Rename("/d", "/lost") },
	} {
		t.Run(name, func(t *testing.T) {
			p := newPool(t, newDisk(), 1)
			a := create(t, p, "/d/a.seg", "first")
			create(t, p, "/d/b.seg", "second")
			must(t, change(p))
			create(t, p, "/other.seg", "third")
			wantText(t, a, "first")
		})
	}
}

// scarceFS fails if more files are opened than it has descriptors.
type scarceFS struct {
	vfs.FS
	free atomic.Int64
}

func (s *scarceFS) Create(name string) (vfs.File, error)   { return s.count(s.FS.Create(name)) }
func (s *scarceFS) OpenFile(name string) (vfs.File, error) { return s.count(s.FS.OpenFile(name)) }

func (s *scarceFS) count(f vfs.File, err error) (vfs.File, error) {
	if s.free.Add(-1) < 0 {
		err = errors.New("too many open files")
	}
	return scarceFile{f, s}, err
}

type scarceFile struct {
	vfs.File
	fs *scarceFS
}

func (f scarceFile) Close() error {
	f.fs.free.Add(1)
	return f.File.Close()
}

func TestConcurrentFilesStayWithinTheLimit(t *testing.T) {
	const limit, writes = 3, 100
	fs := &scarceFS{FS: newDisk()}
	fs.free.Store(limit)
	p := newPool(t, fs, limit)
	var writers sync.WaitGroup
	for i := range 26 {
		f, letter := create(t, p, fmt.Sprintf("/d/%d.seg", i), ""), byte('a'+i)
		writers.Go(func() {
			for at := range int64(writes) {
				if _, err := f.WriteAt([]byte{letter}, at); err != nil {
					t.Error(err)
				}
			}
			wantText(t, f, strings.Repeat(string(letter), writes))
			if err := f.Close(); err != nil {
				t.Error(err)
			}
		})
	}
	writers.Wait()
	if fs.free.Load() != limit || p.used != 0 || len(p.named) != 0 {
		t.Errorf("after all files closed: %d descriptors free, %d used, %d names", fs.free.Load(), p.used, len(p.named))
	}
}
