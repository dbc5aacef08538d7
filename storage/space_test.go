// SPDX-License-Identifier: Apache-2.0

package storage_test

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/storage"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
)

// ext4 accounts for one segment's preallocated blocks as ext4 does: a failed fallocate keeps the
// blocks that it got, and any truncation releases those past the end of the file.
type ext4 struct {
	*faultfs.FS
	capacity, size, allocated int64
}

func newExt4(t *testing.T, capacity int64) *ext4 {
	e := &ext4{capacity: capacity}
	e.FS = faultfs.Wrap(newFS(t), &faultfs.Rule{Hook: func(c faultfs.Call) {
		switch c.Op {
		case faultfs.WriteAt:
			e.size = max(e.size, c.Offset+c.Size)
		case faultfs.Preallocate:
			e.allocated = min(c.Size, capacity)
		case faultfs.Truncate:
			e.size, e.allocated = c.Size, 0
		default:
		}
	}})
	return e
}

func (e *ext4) Free(string) (uint64, error) {
	return uint64(e.capacity - max(e.size, e.allocated)), nil
}

func TestPreallocationLeavesTheDiskReserve(t *testing.T) {
	fs := newExt4(t, 7<<20)
	o := options(fs)
	o.SegmentBytes, o.DiskReserve, o.ZeroAhead = 0, 2<<20, true
	d, err := storage.Create(o)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	l := &leader{t: t, log: d, gen: 1}
	for l.must(l.checkpoint(1)...); d.State().Bytes < 5<<20; l.must(l.assign(records(t, 1, 51_000))...) {
		if free, _ := fs.Free(dir); free < o.DiskReserve {
			t.Fatalf("%d bytes free with a log of %d bytes", free, d.State().Bytes)
		}
	}
}

func TestFailedPreallocationIsReleased(t *testing.T) {
	fs := newExt4(t, 1<<30)
	fs.Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Preallocate}, Err: vfs.ErrFull})
	_, d := create(t, fs)
	defer d.Close()
	if fs.allocated > fs.size {
		t.Errorf("%d bytes allocated for a file of %d", fs.allocated, fs.size)
	}
}

func TestOpenReleasesPreallocationOfKilledProcess(t *testing.T) {
	fs := newExt4(t, 1<<30)
	create(t, fs) // never closed
	leaked := fs.allocated
	_, d, _ := open(t, fs)
	defer d.Close()
	if leaked <= fs.size || fs.allocated > fs.size {
		t.Errorf("a file of %d bytes had %d allocated, now %d", fs.size, leaked, fs.allocated)
	}
}

func TestReadOnlyFileSystemDoesNotPoisonTheLog(t *testing.T) {
	fs := faultfs.Wrap(newFS(t))
	l, d := create(t, fs)
	defer d.Close()
	l.must(l.records(3)...)
	l.flush()
	want := all(t, d)
	readOnly := &faultfs.Rule{
		Ops: []faultfs.Op{faultfs.Create, faultfs.WriteAt, faultfs.Truncate, faultfs.Sync, faultfs.Preallocate},
		Err: syscall.EROFS,
	}
	fs.Add(readOnly)
	for _, err := range []error{d.Append(l.records(1)...), d.Append(l.records(1, 1)...), d.Append(l.checkpoint(1)...)} {
		if !errors.Is(err, syscall.EROFS) || d.State().Poisoned {
			t.Fatalf("append: %v", err)
		}
	}
	if !bytes.Equal(all(t, d), want) {
		t.Error("the log changed")
	}
	fs.Clear()
	l.must(l.records(1)...)

	readOnly.Short = 10
	fs.Add(readOnly)
	if err := d.Append(l.records(1)...); !errors.Is(err, storage.ErrPoisoned) {
		t.Errorf("partial write that cannot be removed: %v", err)
	}
}

func TestSlowRecoveryLogsProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := faultfs.Wrap(newFS(t))
		l, d := create(t, fs)
		l.fill(3, 3)
		_ = d.Close()
		for _, delay := range []time.Duration{0, time.Second} {
			fs.Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.ReadAt}, Hook: func(faultfs.Call) { time.Sleep(delay) }})
			var out strings.Builder
			o, began := options(fs), time.Now()
			o.Logger = slog.New(slog.NewTextHandler(&out, nil))
			d, _, err := storage.Open(o, nil)
			if err != nil {
				t.Fatal(err)
			}
			_ = d.Close()
			seconds := int(time.Since(began).Seconds())
			if n := strings.Count(out.String(), "recovering log"); n < seconds/5 || n > seconds/3 {
				t.Errorf("%d progress lines in %d s:\n%s", n, seconds, &out)
			}
		}
	})
}

// The caller does not count a segment's checkpoint, so a large one lets the segment outgrow SegmentBytes.
func TestOutgrownSegmentIsPreallocatedInSteps(t *testing.T) {
	const segmentBytes = 256 << 10
	var calls int
	var allocated int64
	o := options(faultfs.Wrap(newFS(t), &faultfs.Rule{Ops: []faultfs.Op{faultfs.Preallocate}, Hook: func(c faultfs.Call) {
		calls++
		allocated = c.Size
	}}))
	o.SegmentBytes, o.ZeroAhead = segmentBytes, true
	d, err := storage.Create(o)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	l := &leader{t: t, log: d, gen: 1}
	l.must(l.checkpoint(1)...)
	for d.State().Bytes < 4*segmentBytes {
		l.must(l.assign(records(t, 1, 200))...)
	}
	if calls > 30 {
		t.Errorf("thousands of appends preallocated %d times, want at most 30", calls)
	}
	if size := d.State().Bytes; allocated < size || allocated > 2*size {
		t.Errorf("a segment of %d bytes has %d allocated", size, allocated)
	}
}
