// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"errors"
	"math/rand/v2"
	"path"
	"testing"
	"time"

	"margay.dev/broker/internal/hosttest"
	"margay.dev/storage/inspect"
	"margay.dev/storage/segment"
	"margay.dev/storage/tier"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/control"
)

// flipBit damages a file at a position.
func flipBit(t *testing.T, fsys vfs.FS, name string, pos int64) {
	t.Helper()
	data, err := vfs.ReadFile(fsys, name, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	data[pos] ^= 1
	if err := vfs.WriteFile(fsys, name, data); err != nil {
		t.Fatal(err)
	}
}

// segmentsIn lists the segments of a stopped shard.
func segmentsIn(t *testing.T, fsys vfs.FS, dir string) []inspect.Segment {
	t.Helper()
	r, err := inspect.Read(fsys, dir, inspect.Options{})
	if err != nil {
		t.Fatal(err)
	}
	return r.Segments
}

// damageNewest stops the host, and damages the checkpoints of the newest n segments. It returns the first
// offset of the oldest of them.
func (x *archivedLog) damageNewest(t *testing.T, n int) (dir string, offset uint64) {
	t.Helper()
	x.Stop()
	dir = x.Dir.ShardDir(x.log.ID, 0)
	segments := segmentsIn(t, x.FS, dir)
	segments = segments[max(len(segments)-n, 0):]
	for _, s := range segments {
		flipBit(t, x.FS, path.Join(dir, s.File), segment.HeaderSize+s.Checkpoint-1)
	}
	return dir, segments[0].Summary.BaseOffset
}

// The rows of the newest objects, or of all, are only in the damaged segments.
func TestFetchKeepsTheArchiveThroughARepair(t *testing.T) {
	for name, damaged := range map[string]int{"the newest checkpoint": 1, "every checkpoint": archivedRecords} {
		t.Run(name, func(t *testing.T) {
			x := newArchivedLog(t)
			dir, intact := x.damageNewest(t, damaged)
			if _, err := inspect.Repair(x.FS, dir, time.Now()); !errors.Is(err, inspect.ErrFetchFirst) {
				t.Fatalf("a repair without a fetch returned %v", err)
			}
			store := tier.NewDir(x.storeFS, "tier")
			if f, err := inspect.Fetch(t.Context(), x.FS, dir, store); err != nil || f.Incomplete || len(f.Files) == 0 {
				t.Fatalf("fetched %+v, %v", f, err)
			}
			if f, err := inspect.Fetch(t.Context(), x.FS, dir, store); err != nil || len(f.Files) > 0 {
				t.Fatalf("the second call fetched %+v, %v", f, err)
			}
			r, err := inspect.Repair(x.FS, dir, time.Now())
			if err != nil || len(r.Losses) != 1 || r.Losses[0].FromOffset != intact {
				t.Fatalf("the repair lost %+v, %v; want only the offsets from %d", r, err, intact)
			}
			for range 2 {
				x.restart(t)
				x.wantRecords(t, 0, intact)
				if err := put(t, x.Shard(x.log.ID, 0), hosttest.NewAnswers(), 0); err != nil {
					t.Fatal(err)
				}
				hosttest.Eventually(t, "the uploads", func() bool { return x.Host.TierStats().BacklogBytes == 0 })
			}
		})
	}
}

func TestFetchAddsNothingFromABadStore(t *testing.T) {
	x := newArchivedLog(t)
	m := x.shard.View().Manifest
	row, _ := m.Row(m.LocalStart.Sequence - 1)
	object := tier.NameOf(x.log.ID, 0, row).String()
	dir, _ := x.damageNewest(t, archivedRecords)
	before := len(segmentsIn(t, x.FS, dir))
	store := tier.NewDir(x.storeFS, "tier")

	if _, err := inspect.Fetch(t.Context(), x.FS, dir, tier.NewDir(x.storeFS, "unmounted")); !errors.Is(err, tier.ErrUnclaimed) {
		t.Errorf("a fetch from an unmounted store returned %v", err)
	}
	flipBit(t, x.storeFS, path.Join("tier", object), row.SegmentBytes-1)
	if _, err := inspect.Fetch(t.Context(), x.FS, dir, store); !errors.Is(err, tier.ErrDamaged) {
		t.Errorf("a fetch of a damaged object returned %v", err)
	}
	if err := store.Delete(t.Context(), object); err != nil {
		t.Fatal(err)
	}
	if f, err := inspect.Fetch(t.Context(), x.FS, dir, store); err != nil || !f.Incomplete {
		t.Errorf("a fetch of a missing object returned %+v, %v", f, err)
	}
	if after := len(segmentsIn(t, x.FS, dir)); after != before {
		t.Errorf("the shard has %d segments, and had %d", after, before)
	}
}

// Only the deleted segment said that the log no longer starts at zero.
func TestShardOpensAfterARepairDeletesItsOnlySegment(t *testing.T) {
	const records = 100
	log := hosttest.Log(func(l *control.Log) { l.SegmentBytes = 4 << 10 })
	x := hosttest.Start(t, memfs.New(rand.New(rand.NewPCG(1, 1))), hosttest.NewPlane(log))
	s, a := x.Shard(log.ID, 0), hosttest.NewAnswers()
	for i := range uint64(records) {
		if err := put(t, s, a, i); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := s.Trim(hosttest.Within(t), records); err != nil {
		t.Fatal(err)
	}
	hosttest.Eventually(t, "the old segments to be deleted", func() bool {
		state, _ := s.LogState()
		return state.Segments == 1
	})
	x.Stop()
	dir := x.Dir.ShardDir(log.ID, 0)
	only := segmentsIn(t, x.FS, dir)[0]
	flipBit(t, x.FS, path.Join(dir, only.File), segment.HeaderSize+only.Checkpoint-1)
	if _, err := inspect.Repair(x.FS, dir, time.Now()); err != nil {
		t.Fatal(err)
	}
	for i := range uint64(2) {
		x = hosttest.Start(t, x.FS, x.Plane)
		if err := put(t, x.Shard(log.ID, 0), a, records+i); err != nil {
			t.Fatal(err)
		}
		if got := a.Acks[records+i].BaseOffset; got < records+i {
			t.Errorf("offset %d was used again", got)
		}
		x.Stop()
	}
}
