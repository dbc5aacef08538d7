// SPDX-License-Identifier: Apache-2.0

package powercut

import (
	"fmt"
	"hash/crc32"
	"hash/fnv"
	"iter"
	"maps"
	"path"
	"regexp"
	"strings"
	"testing"

	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/transfer/disk"
	"margay.dev/wire/batch"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// entriesOf iterates over all that is below dir, by relative name. A directory's data is nil. dir may be
// missing.
func entriesOf(fsys vfs.FS, dir string) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) { walk(fsys, dir, "", yield) }
}

func walk(fsys vfs.FS, root, dir string, yield func(string, []byte) bool) bool {
	names, _ := fsys.List(path.Join(root, dir))
	for _, name := range names {
		name = path.Join(dir, name)
		data, err := vfs.ReadFile(fsys, path.Join(root, name), 1<<30)
		isDir := err != nil
		if !yield(name, data) || (isDir && !walk(fsys, root, name, yield)) {
			return false
		}
	}
	return true
}

// filesOf returns the files below dir, by relative name.
func filesOf(fsys vfs.FS, dir string) map[string][]byte {
	files := maps.Collect(entriesOf(fsys, dir))
	maps.DeleteFunc(files, func(_ string, data []byte) bool { return data == nil })
	return files
}

// holdsData reports whether a file is a segment or an object.
func holdsData(name string) bool {
	isObject := strings.Contains(name, "tier/") && !strings.HasSuffix(name, vfs.TempSuffix)
	return isObject || strings.HasSuffix(name, segment.Suffix)
}

// dataOf returns the segments and objects below dir.
func dataOf(fsys vfs.FS, dir string) map[string][]byte {
	files := filesOf(fsys, dir)
	maps.DeleteFunc(files, func(name string, _ []byte) bool { return !holdsData(name) })
	return files
}

// fingerprint is a hash of all that is below dir, except for locks.
func fingerprint(fsys vfs.FS, dir string) uint64 {
	sum := fnv.New64a()
	for name, data := range entriesOf(fsys, dir) {
		if path.Base(name) != "LOCK" {
			fmt.Fprintln(sum, name, len(data), crc32.ChecksumIEEE(data))
		}
	}
	return sum.Sum64()
}

// piece is a batch of a shard, or an object.
type piece struct {
	place string // the shard's directory or the object's name, relative to a data directory
	sum   uint32
}

var inLost = regexp.MustCompile(`^lost/[^/]+/`)

// piecesOf returns the batches and objects in a data directory, including those in lost/.
func piecesOf(fsys vfs.FS, dir string) map[piece]bool {
	pieces := map[piece]bool{}
	for name, data := range dataOf(fsys, dir) {
		name = inLost.ReplaceAllString(name, "")
		if !strings.HasSuffix(name, segment.Suffix) {
			pieces[piece{name, crc32.ChecksumIEEE(data)}] = true
			continue
		}
		for run := data[min(len(data), segment.HeaderSize):]; len(run) > 0; {
			b, err := batch.CheckStored(run)
			if err != nil {
				break
			}
			pieces[piece{path.Dir(name), crc32.ChecksumIEEE(b)}] = true
			run = run[len(b):]
		}
	}
	return pieces
}

// checkKept returns an error unless each piece is in a data directory, either in its place or in lost/.
func checkKept(fsys vfs.FS, dir string, want map[piece]bool) error {
	got := piecesOf(fsys, dir)
	for p := range want {
		if !got[p] {
			return fmt.Errorf("data of %s is neither in its place nor in lost/", p.place)
		}
	}
	return nil
}

// flushAll makes everything durable, as the kernel does after a while.
func flushAll(t *testing.T, d *memfs.FS) *memfs.FS {
	t.Helper()
	must(t, d.SyncDir("/"))
	for name := range entriesOf(d, "/") {
		must(t, disk.Flush(d, name))
	}
	return d
}

// export copies a directory's files to the real file system.
func export(t *testing.T, fsys vfs.FS, dir, to string) {
	t.Helper()
	for name, data := range filesOf(fsys, dir) {
		name = path.Join(to, name)
		must(t, disk.MkdirAll(disk.OS(), path.Dir(name)))
		must(t, disk.WriteUnflushed(disk.OS(), name, data))
	}
}
