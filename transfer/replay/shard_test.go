// SPDX-License-Identifier: Apache-2.0

package replay

import (
	"errors"
	"slices"
	"testing"

	"margay.dev/storage"
	"margay.dev/storage/inspect"
	"margay.dev/storage/segment"
	"margay.dev/storage/storagetest"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

func TestALaterGenerationBeatsALongerCopy(t *testing.T) {
	ending := func(generation, length uint64) *inspect.Report {
		empty := segment.Summary{Base: length, Next: length}
		return &inspect.Report{Segments: []inspect.Segment{{Summary: segment.Summary{Generation: generation, Next: length}}, {Summary: empty}}}
	}
	if compareCopies(ending(2, 5), ending(1, 9)) <= 0 {
		t.Error("a deposed leader's copy is preferred")
	}
	if compareCopies(ending(2, 6), ending(2, 5)) <= 0 {
		t.Error("a lagging follower's copy is preferred")
	}
}

func TestSkipIsNoMissingRecord(t *testing.T) {
	id := batch.LogID{1}
	c := shardCopy{files: memfs.New(nil), dataDir: "data", dir: "data/shards/" + id.String() + "/0"}
	if err := vfs.MakeDir(c.files, ".", "data/shards"); err != nil {
		t.Fatal(err)
	}
	log, err := storage.Create(storage.Options{FS: c.files, Dir: c.dir, ID: id})
	if err != nil {
		t.Fatal(err)
	}
	w := storagetest.NewWriter()
	err = log.Append(w.Assign(batch.BuildCheckpoint()[0]), w.Record(10), w.Assign(batch.BuildSkip(99)), w.Record(10))
	if err := errors.Join(err, log.Close()); err != nil {
		t.Fatal(err)
	}
	s, err := openShard(t.Context(), []shardCopy{c}, Offsets{To: endless}, nil)
	if err != nil {
		t.Fatal(err)
	}
	var offsets []uint64
	err = s.records(t.Context(), control.KeepAll, func(r *record) error {
		offsets = append(offsets, r.offset)
		return nil
	})
	if err != nil || !slices.Equal(offsets, []uint64{0, 100}) || len(s.problems) > 0 {
		t.Errorf("got the offsets %v and the problems %q: %v", offsets, s.problems, err)
	}
}
