// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"errors"
	"math/rand/v2"
	"path"
	"testing"
	"time"

	"margay.dev/broker/internal/hosttest"
	"margay.dev/broker/shard"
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

// stopped is the shard of a stopped [archivedLog].
type stopped struct {
	*archivedLog
	t        *testing.T
	dir      string
	segments []inspect.Segment
}

func (x *archivedLog) stop(t *testing.T) stopped {
	t.Helper()
	x.Stop()
	dir := x.Dir.ShardDir(x.log.ID, 0)
	return stopped{x, t, dir, segmentsIn(t, x.FS, dir)}
}

func (x stopped) damageCheckpoints(segments ...inspect.Segment) {
	for _, s := range segments {
		flipBit(x.t, x.FS, path.Join(x.dir, s.File), segment.HeaderSize+s.Checkpoint-1)
	}
}

func (x stopped) remove(segments ...inspect.Segment) {
	for _, s := range segments {
		if err := x.FS.Remove(path.Join(x.dir, s.File)); err != nil {
			x.t.Fatal(err)
		}
	}
}

// wantServing restarts the host. The log must have the offsets below end, take a record and upload its segments.
func (x *archivedLog) wantServing(t *testing.T, end uint64) {
	t.Helper()
	x.restart(t)
	x.wantRecords(t, 0, end)
	if err := put(t, x.Shard(x.log.ID, 0), hosttest.NewAnswers(), 0); err != nil {
		t.Fatal(err)
	}
	hosttest.Eventually(t, "the uploads", func() bool { return x.Host.TierStats().BacklogBytes == 0 })
}

func TestRepairAfterAFetchLosesOnlyTheOpenSegment(t *testing.T) {
	for name, c := range map[string]struct {
		damage   func(x stopped, sealed []inspect.Segment, open inspect.Segment)
		lossless bool
	}{
		"the newest checkpoint": {damage: func(x stopped, _ []inspect.Segment, open inspect.Segment) { x.damageCheckpoints(open) }},
		"every checkpoint":      {damage: func(x stopped, _ []inspect.Segment, _ inspect.Segment) { x.damageCheckpoints(x.segments...) }},
		"two files gone":        {damage: func(x stopped, sealed []inspect.Segment, open inspect.Segment) { x.remove(sealed[len(sealed)-1], open) }},
		"every file gone":       {damage: func(x stopped, _ []inspect.Segment, _ inspect.Segment) { x.remove(x.segments...) }},
		"sealed segments":       {lossless: true, damage: func(x stopped, sealed []inspect.Segment, _ inspect.Segment) { x.damageCheckpoints(sealed...) }},
		"a sealed file gone":    {lossless: true, damage: func(x stopped, sealed []inspect.Segment, _ inspect.Segment) { x.remove(sealed[len(sealed)-1]) }},
	} {
		t.Run(name, func(t *testing.T) {
			x := newArchivedLog(t).stop(t)
			dir, sealed, open := x.dir, x.segments[:len(x.segments)-1], x.segments[len(x.segments)-1]
			c.damage(x, sealed, open)
			intact, losses := open.Summary.BaseOffset, 1
			if c.lossless {
				intact, losses = archivedRecords, 0
				if _, err := inspect.Repair(x.FS, dir, time.Now(), shard.NewSalvage(control.MaxDedupWindow)); !errors.Is(err, inspect.ErrFetchFirst) {
					t.Fatalf("a repair without a fetch returned %v", err)
				}
			}
			store := tier.NewDir(x.storeFS, "tier")
			if f, err := inspect.Fetch(t.Context(), x.FS, dir, store, time.Now()); err != nil || f.Incomplete || len(f.Files) == 0 {
				t.Fatalf("fetched %+v, %v", f, err)
			}
			if f, err := inspect.Fetch(t.Context(), x.FS, dir, store, time.Now()); err != nil || len(f.Files) > 0 {
				t.Fatalf("the second call fetched %+v, %v", f, err)
			}
			r, err := inspect.Repair(x.FS, dir, time.Now(), shard.NewSalvage(control.MaxDedupWindow))
			if err != nil || len(r.Losses) != losses || (losses > 0 && r.Losses[0].FromOffset != intact) {
				t.Fatalf("the repair lost %+v, %v; want only the offsets from %d", r, err, intact)
			}
			for range 2 {
				x.wantServing(t, intact)
			}
		})
	}
}

func TestSecondFetchCrossesTheFirstRepairsGap(t *testing.T) {
	log := newArchivedLog(t)
	store := tier.NewDir(log.storeFS, "tier")
	var intact uint64
	for round := range 2 {
		x := log.stop(t)
		if round == 0 {
			intact = x.segments[len(x.segments)-1].Summary.BaseOffset
		}
		x.damageCheckpoints(x.segments...)
		if f, err := inspect.Fetch(t.Context(), x.FS, x.dir, store, time.Now()); err != nil || f.Incomplete {
			t.Fatalf("round %d: fetched %+v, %v", round, f, err)
		}
		if _, err := inspect.Repair(x.FS, x.dir, time.Now(), shard.NewSalvage(control.MaxDedupWindow)); err != nil {
			t.Fatal(err)
		}
		log.wantServing(t, intact)
	}
}

func TestFetchAddsNothingFromABadStore(t *testing.T) {
	x := newArchivedLog(t).stop(t)
	m := x.shard.View().Manifest
	dir, before := x.dir, len(x.segments)-1
	x.remove(x.segments[0])
	row, _ := m.Row(m.LocalStart.Sequence)
	object := tier.NameOf(x.log.ID, 0, row).String()
	store := tier.NewDir(x.storeFS, "tier")

	if _, err := inspect.Fetch(t.Context(), x.FS, dir, tier.NewDir(x.storeFS, "unmounted"), time.Now()); !errors.Is(err, tier.ErrUnclaimed) {
		t.Errorf("a fetch from an unmounted store returned %v", err)
	}
	flipBit(t, x.storeFS, path.Join("tier", object), row.SegmentBytes-1)
	if _, err := inspect.Fetch(t.Context(), x.FS, dir, store, time.Now()); !errors.Is(err, tier.ErrDamaged) {
		t.Errorf("a fetch of a damaged object returned %v", err)
	}
	if err := store.Delete(t.Context(), object); err != nil {
		t.Fatal(err)
	}
	if f, err := inspect.Fetch(t.Context(), x.FS, dir, store, time.Now()); err != nil || !f.Incomplete {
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
	if _, err := inspect.Repair(x.FS, dir, time.Now(), shard.NewSalvage(control.MaxDedupWindow)); err != nil {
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
