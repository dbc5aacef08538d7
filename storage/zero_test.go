// SPDX-License-Identifier: Apache-2.0

package storage_test

import (
	"bytes"
	"testing"

	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
)

// trailingZeros returns the number of zeros at the end of a segment's file.
func trailingZeros(t *testing.T, fs vfs.FS, base uint64) int {
	t.Helper()
	b := fileBytes(t, fs, segment.Name(base))
	return len(b) - len(bytes.TrimRight(b, "\x00"))
}

// Zeros follow the log's end while small appends are flushed. They are removed when the segment is
// sealed, at Close, and after a power cut, which reports no loss.
func TestZerosAhead(t *testing.T) {
	mem := newFS(t)
	o := options(mem)
	o.ZeroAhead, o.SegmentBytes = true, storage.DefaultSegmentBytes
	d, err := storage.Create(o)
	if err != nil {
		t.Fatal(err)
	}
	l := &leader{t: t, log: d, gen: 1, time: 1000}
	l.must(l.checkpoint(1)...)
	for n := range 300 {
		l.must(l.records(1)...)
		l.flush()
		if got := trailingZeros(t, mem, 0); got == 0 || got > 80<<10 {
			t.Fatalf("%d trailing zeros after %d appends", got, n)
		}
	}
	l.must(l.assign(records(t, 1, 600<<10))...) // a large append overwrites them and adds none
	if got := trailingZeros(t, mem, 0); got != 0 {
		t.Errorf("%d trailing zeros after a large append, want 0", got)
	}
	l.must(l.records(1)...)
	l.flush()
	if trailingZeros(t, mem, 0) == 0 {
		t.Error("no trailing zeros after the next small append")
	}

	crashed := mem.Crash(nil)
	want := all(t, d)
	o.FS = crashed
	again, report, err := storage.Open(o, nil)
	if err != nil || report.Tail != nil {
		t.Fatalf("after a power cut: %+v, %v", report, err)
	}
	if !bytes.Equal(all(t, again), want) || trailingZeros(t, crashed, 0) != 0 {
		t.Errorf("after a power cut the log differs, or %d zeros remain", trailingZeros(t, crashed, 0))
	}

	l.must(l.checkpoint(1)...)
	if got := trailingZeros(t, mem, 0); got != 0 {
		t.Errorf("%d zeros in a finished segment", got)
	}
	last := d.Segments()[1].BaseSequence
	l.must(l.records(1)...)
	if err := d.Close(); err != nil || trailingZeros(t, mem, last) != 0 {
		t.Errorf("%d zeros in a log that is closed, %v", trailingZeros(t, mem, last), err)
	}
}

// If disk space is short, no zeros are written, and no append is refused because of them.
func TestZerosAreNotWrittenIfSpaceIsShort(t *testing.T) {
	mem := newFS(t)
	mem.SetCapacity(100 << 10)
	o := options(mem)
	o.ZeroAhead = true
	d, err := storage.Create(o)
	if err != nil {
		t.Fatal(err)
	}
	l := &leader{t: t, log: d, gen: 1, time: 1000}
	l.must(l.checkpoint(1)...)
	taken := 0
	for {
		if err := d.Append(l.assign(records(t, 1, 200))...); err != nil {
			break
		}
		taken++
	}
	if held := int(d.State().Bytes); taken == 0 || held < 90<<10 {
		t.Errorf("the disk was full with %d bytes of records", held)
	}
}

// A sealed segment's index is accepted if a power cut restored its trailing zeros, but not if other
// bytes follow its end.
func TestZerosAfterASealedSegment(t *testing.T) {
	for behind, wantRebuilt := range map[string]int{string(make([]byte, 5000)): 0, "": 0, "\x00\x01": -1} {
		mem := newFS(t)
		l, d := create(t, mem)
		l.fill(2, 10)
		if err := d.Close(); err != nil {
			t.Fatal(err)
		}
		name := segment.Name(0)
		put(t, mem, name, append(fileBytes(t, mem, name), behind...))
		o := options(mem)
		_, report, err := storage.Open(o, nil)
		if wantRebuilt < 0 {
			if err == nil {
				t.Errorf("Open accepted nonzero bytes after a sealed segment: %+v", report)
			}
			continue
		}
		if err != nil || len(report.Rebuilt) != wantRebuilt {
			t.Errorf("with %d zeros: %+v, %v", len(behind), report, err)
		}
	}
}
