// SPDX-License-Identifier: Apache-2.0

package storage_test

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"testing"

	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/batch"
)

// twoSegments writes a closed log whose segments begin at sequences 0 and 2. Batches after the first
// have the given generation.
func twoSegments(t *testing.T, generation uint64) (storage.Options, *memfs.FS) {
	t.Helper()
	disk := memfs.New(rand.New(rand.NewPCG(1, 1)))
	o := storage.Options{FS: disk, Dir: "/data/shards/log/0", ID: batch.LogID{1}}
	l, err := storage.Create(o)
	for seq := uint64(0); seq < 4 && err == nil; seq++ {
		b := batch.BuildControl(batch.LogStart{})
		if seq%2 == 0 {
			b = batch.BuildCheckpoint()[0]
		}
		b.Assign(batch.Assigned{Sequence: seq, Generation: max(1, min(seq, 1)*generation), AppendTime: 1})
		err = l.Append(b)
	}
	if err = errors.Join(err, l.Close()); err != nil {
		t.Fatal(err)
	}
	return o, disk
}

func TestReplacementSurvivesAPowerCut(t *testing.T) {
	source, _ := twoSegments(t, 1)
	o, disk := twoSegments(t, 1)
	name := o.Dir + "/" + segment.Name(0)
	want, _ := vfs.ReadFile(disk, name, 1<<20)
	if err := vfs.WriteFile(disk, name, []byte("damage")); err != nil {
		t.Fatal(err)
	}
	r, err := storage.NewReplacement(o, 0)
	if err != nil {
		t.Fatal(err)
	}
	for !r.Complete() && err == nil {
		if r.Install(nil) == nil {
			t.Fatal("an incomplete segment was installed")
		}
		var batches []batch.Batch
		if batches, err = storage.ReadPiece(source, r.Wanted(), 1); err == nil {
			err = r.Add(batches)
		}
	}
	if err = errors.Join(err, r.Install(nil)); err != nil {
		t.Fatal(err)
	}
	r.Close()
	disk = disk.Crash(nil)
	if got, err := vfs.ReadFile(disk, name, 1<<20); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the segment has %d bytes, want %d: %v", len(got), len(want), err)
	}
}

func TestReplacementRefusesAnotherHistory(t *testing.T) {
	o, _ := twoSegments(t, 1)
	other, _ := twoSegments(t, 2)
	if _, err := storage.NewReplacement(o, 2); !errors.Is(err, storage.ErrInvalid) {
		t.Errorf("replacing the newest segment: %v", err)
	}
	r, err := storage.NewReplacement(o, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if _, err := storage.ReadPiece(other, r.Wanted(), 1); !errors.Is(err, storage.ErrNotHeld) {
		t.Errorf("reading from a copy of another generation: %v", err)
	}
}
