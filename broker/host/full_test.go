// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"errors"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"

	"margay.dev/broker/internal/hosttest"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// A disk that repeatedly fills up and is emptied holds only segments and their indexes. Retention
// continues, and no acknowledged record within the retention limits is lost.
func TestRepeatedFullDisk(t *testing.T) {
	mem := memfs.New(rand.New(rand.NewPCG(1, 1)))
	capacity := int64(1 << 20)
	mem.SetCapacity(capacity)
	limited := hosttest.Log(func(l *control.Log) { l.SegmentBytes, l.MaxBytes = 16<<10, 128<<10 })
	grows := hosttest.Log(func(l *control.Log) { l.Name, l.SegmentBytes = "grows", 16<<10 })
	r := hosttest.Start(t, mem, hosttest.NewPlane(limited, grows))
	kept, grown := hosttest.NewAnswers(), hosttest.NewAnswers()
	var corr uint64
	for cycle := range 10 {
		full := false
		for n := 0; !full; n++ {
			corr++
			if err := putBatch(t, r.Shard(grows.ID, 0), grown, corr, 20); err != nil {
				if full = errors.Is(err, code.StorageFull); !full {
					t.Fatal(err)
				}
			}
			if n > 20_000 {
				t.Fatal("the disk never fills")
			}
			if err := putBatch(t, r.Shard(limited.ID, 0), kept, corr, 20); err != nil && !errors.Is(err, code.StorageFull) {
				t.Fatal(err)
			}
		}
		capacity += 256 << 10
		mem.SetCapacity(capacity)
		hosttest.Eventually(t, "writing to resume", func() bool {
			corr++
			return putBatch(t, r.Shard(limited.ID, 0), kept, corr, 20) == nil
		})
		for _, s := range []*control.Log{&limited, &grows} {
			segments := 0
			for _, name := range segmentsOf(t, r, r.Shard(s.ID, 0)) {
				if strings.HasSuffix(name, ".seg") {
					segments++
				} else if !strings.HasSuffix(name, ".idx") {
					t.Errorf("cycle %d: %s is neither a segment nor an index", cycle, name)
				}
			}
			if s == &limited && segments > 16 {
				t.Errorf("cycle %d: %d segments in a log of 128 KiB: retention has stopped", cycle, segments)
			}
		}
	}
	if r.Shard(limited.ID, 0).View().Start.Offset == 0 {
		t.Error("retention deleted nothing, so the test did not exercise it")
	}
	r.Stop()
	r = hosttest.Start(t, mem, r.Plane)
	checkAcked(t, r.Shard(grows.ID, 0), grown)
	begin := r.Shard(limited.ID, 0).View().Start.Offset
	for c, ack := range kept.Acks { // those that retention has left
		if ack.BaseOffset < begin {
			delete(kept.Acks, c)
		}
	}
	checkAcked(t, r.Shard(limited.ID, 0), kept)
}

// sharedDisk reports almost no free space once another program has filled it. Writes still succeed.
type sharedDisk struct {
	vfs.FS
	filled  atomic.Bool
	queries atomic.Int32 // calls of Free since the disk was filled
}

func (d *sharedDisk) Free(dir string) (uint64, error) {
	if !d.filled.Load() {
		return d.FS.Free(dir)
	}
	d.queries.Add(1)
	return 1, nil
}

func TestSingleNodeNoticesADiskThatAnotherProgramHasFilled(t *testing.T) {
	disk := &sharedDisk{FS: memfs.New(rand.New(rand.NewPCG(1, 1)))}
	l := hosttest.Log(nil)
	s := hosttest.Start(t, disk, hosttest.NewPlane(l)).Shard(l.ID, 0)
	answers := hosttest.NewAnswers()
	if err := putBatch(t, s, answers, 1, 1); err != nil {
		t.Fatal(err)
	}
	disk.filled.Store(true)
	// One small write is far from the amount that causes a measurement by itself.
	if err := putBatch(t, s, answers, 2, 1); err == nil {
		hosttest.Eventually(t, "a measurement", func() bool { return disk.queries.Load() >= 1 })
	}
	next := uint64(2)
	hosttest.Eventually(t, "a publish into the reserve to be refused", func() bool {
		next++
		return errors.Is(putBatch(t, s, answers, next, 1), code.StorageFull)
	})
}
