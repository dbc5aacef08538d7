// SPDX-License-Identifier: Apache-2.0

package storage_test

import (
	"errors"
	"math/rand/v2"
	"path"
	"testing"

	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/memfs"
)

func withNote(fs vfs.FS) storage.Options {
	o := options(fs)
	o.FlushNote = path.Join(dir, "note")
	return o
}

// notedLog returns a flushed log of three segments whose note is durable.
func notedLog(t *testing.T) (*memfs.FS, *storage.Disk) {
	t.Helper()
	fs := newFS(t)
	if err := fs.MkdirAll(dir); err != nil {
		t.Fatal(err)
	}
	put(t, fs, "note", nil)
	d, err := storage.Create(withNote(fs))
	if err != nil {
		t.Fatal(err)
	}
	l := &leader{t: t, log: d, gen: 1, time: 1000}
	l.must(l.checkpoint(1)...)
	l.fill(3, 3)
	l.flush()
	put(t, fs, "note", fileBytes(t, fs, "note"))
	return fs, d
}

func TestFlushNoteExposesAShortenedLog(t *testing.T) {
	for name, damage := range map[string]func(fs vfs.FS, file string, size int64){
		"removed":   func(fs vfs.FS, file string, _ int64) { _ = fs.Remove(path.Join(dir, file)) },
		"emptied":   func(fs vfs.FS, file string, _ int64) { put(t, fs, file, nil) },
		"shortened": func(fs vfs.FS, file string, size int64) { put(t, fs, file, fileBytes(t, fs, file)[:size-1]) },
	} {
		fs, d := notedLog(t)
		fs = fs.Crash(nil)
		newest := d.Segments()[d.State().Segments-1]
		damage(fs, segment.Name(newest.BaseSequence), newest.Bytes)
		_, _, err := storage.Open(withNote(fs), nil)
		if _, ok := errors.AsType[*storage.CorruptError](err); !ok {
			t.Errorf("newest segment %s: got %v, want damage", name, err)
		}
	}
}

func TestTruncationIsNeverMistakenForLoss(t *testing.T) {
	for seed := range uint64(20) {
		fs, d := notedLog(t)
		length := d.State().Length - 1 - seed%6
		if err := d.Truncate(length); err != nil {
			t.Fatal(err)
		}
		reopened, _, err := storage.Open(withNote(fs.Crash(rand.New(rand.NewPCG(seed, 1)))), nil)
		if err != nil || reopened.State().Length != length {
			t.Fatalf("after a truncation to %d and a power cut: %v", length, err)
		}
	}
}

func TestInvalidFlushNoteIsIgnored(t *testing.T) {
	fs, d := notedLog(t)
	note := fileBytes(t, fs, "note")
	if got, err := storage.ReadFlushNote(fs, withNote(fs).FlushNote); err != nil || got.Length != d.State().Length {
		t.Fatalf("got %+v, %v, want length %d", got, err, d.State().Length)
	}
	for i := range note {
		note[i] ^= 1
		put(t, fs, "note", note)
		if got, err := storage.ReadFlushNote(fs, withNote(fs).FlushNote); err != nil || got != (storage.FlushNote{}) {
			t.Errorf("with byte %d changed: got %+v, %v", i, got, err)
		}
		note[i] ^= 1
	}
}
