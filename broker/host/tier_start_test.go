// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"errors"
	"math/rand/v2"
	"path"
	"syscall"
	"testing"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/hosttest"
	"margay.dev/broker/internal/tiering/tierread"
	"margay.dev/broker/shard"
	"margay.dev/router"
	"margay.dev/storage/inspect"
	"margay.dev/storage/segment"
	"margay.dev/storage/tier"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// archivedLog is a tiered stream of archivedRecords records, of which at most 8 KiB and a segment are local.
type archivedLog struct {
	*hosttest.Rig
	log     control.Log
	shard   *host.Shard
	storeFS *faultfs.FS
	times   []int64 // append time of each record
}

const archivedRecords = 400

func newArchivedLog(t *testing.T) *archivedLog {
	t.Helper()
	x := &archivedLog{storeFS: faultfs.Wrap(memfs.New(nil))}
	x.log = hosttest.Log(func(l *control.Log) { l.Tiered, l.SegmentBytes, l.LocalMaxBytes = true, 4<<10, 8<<10 })
	store := tier.NewDir(x.storeFS, "tier")
	if err := errors.Join(store.Create(), tier.Claim(t.Context(), store, tier.Owner{Cluster: "c1"})); err != nil {
		t.Fatal(err)
	}
	x.Rig = hosttest.Start(t, memfs.New(rand.New(rand.NewPCG(1, 1))), hosttest.NewPlane(x.log), x.withStore)
	x.shard = x.Shard(x.log.ID, 0)
	a := hosttest.NewAnswers()
	for i := range uint64(archivedRecords) {
		if err := put(t, x.shard, a, i); err != nil {
			t.Fatal(err)
		}
		x.times = append(x.times, a.Acks[i].AppendTime)
	}
	hosttest.Eventually(t, "the old segments to leave the disk", func() bool {
		state, _ := x.shard.LogState()
		return x.Host.TierStats().BacklogBytes == 0 && state.Segments <= 3
	})
	return x
}

func (x *archivedLog) withStore(cfg *host.Config) { cfg.Tier.Store = tier.NewDir(x.storeFS, "tier") }

func (x *archivedLog) restart(t *testing.T) {
	t.Helper()
	x.Stop()
	x.Rig = hosttest.Start(t, x.FS, x.Plane, x.withStore)
}

// wantRecordsFrom checks that the log starts at an offset, and that each record from there on can be found.
func (x *archivedLog) wantRecordsFrom(t *testing.T, start uint64) {
	t.Helper()
	x.wantRecords(t, start, archivedRecords)
}

func (x *archivedLog) wantRecords(t *testing.T, start, end uint64) {
	t.Helper()
	s := x.Shard(x.log.ID, 0)
	if got := s.View().Start.Offset; got != start {
		t.Fatalf("the log starts at offset %d, want %d", got, start)
	}
	for offset := start; offset < end; offset++ {
		b, err := tierread.Await(hosttest.Within(t), nil, func() (batch.Batch, error) {
			seq, err := s.Find(offset)
			if err != nil {
				return nil, err
			}
			return s.Batch(nil, seq)
		})
		if err != nil || b.BaseOffset() != offset {
			t.Fatalf("read offset %d: %v", offset, err)
		}
	}
}

// The files return their first offset for any earlier time. A trim to that would delete the archive.
func TestTrimByTimeIsExactInTheArchive(t *testing.T) {
	x := newArchivedLog(t)
	for _, offset := range []uint64{0, 50} {
		for offset > 0 && x.times[offset-1] == x.times[offset] {
			offset--
		}
		if got, err := x.shard.TrimTime(hosttest.Within(t), x.times[offset]); err != nil || got != offset {
			t.Fatalf("trimmed to %d, %v; want %d", got, err, offset)
		}
		x.wantRecordsFrom(t, offset)
	}
}

func TestTrimWithoutTheStore(t *testing.T) {
	x := newArchivedLog(t)
	x.storeFS.Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.OpenRead}, Err: syscall.EIO})
	inRow := x.shard.View().Manifest.Rows[2].LastAppendTime
	if got, err := x.shard.TrimTime(hosttest.Within(t), inRow); err == nil {
		t.Errorf("a trim by time guessed offset %d", got)
	}
	if got, err := x.shard.Trim(hosttest.Within(t), 75); err != nil || got != 75 {
		t.Fatalf("trimmed to %d, %v", got, err)
	}
	x.storeFS.Clear()
	x.restart(t)
	x.wantRecordsFrom(t, 75)
}

// Files that begin at the local start are whole. Files that begin later are damage, whose repair must not
// move the log's start.
func TestTieredFilesMustReachBackToTheLocalStart(t *testing.T) {
	x := newArchivedLog(t)
	x.restart(t)
	x.wantRecordsFrom(t, 0)
	s := x.Shard(x.log.ID, 0)
	x.Stop()
	dir := x.Dir.ShardDir(x.log.ID, 0)
	if err := x.FS.Remove(path.Join(dir, segment.Name(s.View().LocalStart().Sequence))); err != nil {
		t.Fatal(err)
	}
	x.restart(t)
	hosttest.Eventually(t, "the shard to be quarantined", func() bool {
		return x.Table.Load().Resolve(router.LogID(x.log.ID), 0).Reason == router.Quarantined
	})
	x.Stop()
	if _, err := inspect.RepairWithoutStore(x.FS, dir, time.Now(), shard.NewSalvage(control.MaxDedupWindow)); err != nil {
		t.Fatal(err)
	}
	x.restart(t)
	x.wantRecordsFrom(t, 0)
}
