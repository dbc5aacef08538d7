// SPDX-License-Identifier: Apache-2.0

package durable

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// powerCuts models what a power cut leaves of one path. A file keeps the contents of its last
// flush. The path names either the file of its directory's last flush, or the current file.
type powerCuts struct {
	path    string
	named   fs.FileInfo // the path's file at the last flush of its directory
	flushed []flushedFile
	seen    []string // every outcome of a power cut so far
}

type flushedFile struct {
	info fs.FileInfo
	text string
}

// newPowerCuts returns the model of a path that durably holds "old".
func newPowerCuts(t *testing.T) *powerCuts {
	t.Helper()
	p := &powerCuts{path: filepath.Join(t.TempDir(), "file")}
	must(0, os.WriteFile(p.path, []byte("old"), 0o600))
	p.named = must(os.Stat(p.path))
	p.flushed = []flushedFile{{p.named, "old"}}
	return p
}

func (p *powerCuts) flush(f *os.File) error {
	p.seen = append(p.seen, p.outcomes()...)
	switch info := must(f.Stat()); {
	case !info.IsDir():
		p.flushed = append(p.flushed, flushedFile{info, string(must(os.ReadFile(f.Name())))})
	case f.Name() == filepath.Dir(p.path):
		p.named = must(os.Stat(p.path))
	}
	return nil
}

// outcomes returns the contents that the path may have after a power cut now.
func (p *powerCuts) outcomes() []string {
	return slices.Compact([]string{p.contents(p.named), p.contents(must(os.Stat(p.path)))})
}

func (p *powerCuts) contents(file fs.FileInfo) string {
	for _, f := range slices.Backward(p.flushed) {
		if os.SameFile(f.info, file) {
			return f.text
		}
	}
	return "unflushed bytes"
}

func eachWriter(t *testing.T, test func(t *testing.T, write func(d disk, path string, data []byte) error)) {
	t.Helper()
	if runtime.GOOS == "windows" {
		t.Skip("the model needs inodes and modes")
	}
	t.Run("WriteFile", func(t *testing.T) { test(t, disk.writeFile) })
	t.Run("WriteFileAlone", func(t *testing.T) {
		test(t, func(d disk, path string, data []byte) error { return d.writeFileAlone(path, data, nil) })
	})
}

func TestPowerCutLeavesTheOldFileOrTheNew(t *testing.T) {
	eachWriter(t, func(t *testing.T, write func(disk, string, []byte) error) {
		p := newPowerCuts(t)
		must(0, write(disk{p.flush}, p.path, []byte("new")))
		for _, text := range p.seen {
			if text != "old" && text != "new" {
				t.Errorf("a power cut during the write leaves %q", text)
			}
		}
		if got := p.outcomes(); !slices.Equal(got, []string{"new"}) {
			t.Errorf("a power cut after the write leaves one of %q", got)
		}
		if mode := must(os.Stat(p.path)).Mode(); mode != 0o600 {
			t.Errorf("the file has mode %v", mode)
		}
	})
}

func TestFailedFlushReportsWhetherTheFileWasReplaced(t *testing.T) {
	failure := errors.New("input/output error")
	eachWriter(t, func(t *testing.T, write func(disk, string, []byte) error) {
		for dirFails, want := range map[bool]string{false: "old", true: "new"} {
			path := newPowerCuts(t).path
			failing := disk{func(f *os.File) error {
				if must(f.Stat()).IsDir() == dirFails {
					return failure
				}
				return nil
			}}
			err := write(failing, path, []byte("new"))
			if !errors.Is(err, failure) || errors.Is(err, ErrDirNotFlushed) != dirFails {
				t.Errorf("directory fails: %t: got error %v", dirFails, err)
			}
			if got := string(must(os.ReadFile(path))); got != want {
				t.Errorf("directory fails: %t: the file holds %q, want %q", dirFails, got, want)
			}
			if left := must(os.ReadDir(filepath.Dir(path))); len(left) != 1 {
				t.Errorf("directory fails: %t: the directory holds %v", dirFails, left)
			}
		}
	})
}

func TestWriteFileAloneStampsAndReusesALeftover(t *testing.T) {
	path := newPowerCuts(t).path
	must(0, os.WriteFile(path+".new", []byte("left by a crash"), 0o600))
	var stamped, current string
	must(0, WriteFileAlone(path, []byte("new"), func(temp string) {
		stamped, current = string(must(os.ReadFile(temp))), string(must(os.ReadFile(path)))
	}))
	if stamped != "new" || current != "old" {
		t.Errorf("stamp saw %q, while the path held %q", stamped, current)
	}
	if left := must(os.ReadDir(filepath.Dir(path))); len(left) != 1 {
		t.Errorf("the directory holds %v", left)
	}
}

func TestNewNamesOfDirectoriesAreFlushed(t *testing.T) {
	root := t.TempDir()
	var flushed []string
	d := disk{func(f *os.File) error {
		for _, entry := range must(f.ReadDir(0)) {
			flushed = append(flushed, entry.Name())
		}
		return nil
	}}
	must(0, d.makeDir(filepath.Join(root, "a", "b")))
	must(0, d.rename(filepath.Join(root, "a"), filepath.Join(root, "c")))
	if want := []string{"a", "b", "c"}; !slices.Equal(flushed, want) {
		t.Errorf("flushed the names %q, want %q", flushed, want)
	}
}
