// SPDX-License-Identifier: Apache-2.0

package storagetest_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"

	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/wire/batch"
)

// cutTail removes the last batch from the model.
func (s *shard) cutTail() { s.m.Truncate(s.m.Length() - 1) }

// TestTornTail tears the last batch at every point, by truncation and by zeros. It also covers
// zeros after an intact end.
func TestTornTail(t *testing.T) {
	base := newShard(t, 1, 20, 300)
	last := base.m.Length() - 1
	name, from, to := base.at(last)
	repaired := func(t *testing.T, s *shard, position, cut int) {
		t.Helper()
		s.cutTail()
		tail := s.sound().Tail
		if tail == nil || tail.Pos != int64(position) || tail.Bytes != int64(cut) || tail.Sequence != last || !strings.HasSuffix(tail.File, name) {
			t.Errorf("report %+v, want %d bytes at %d", tail, cut, position)
		}
		if lines := s.logs.with(name, fmt.Sprint("position=", position), fmt.Sprint("bytes=", cut)); len(lines) != 1 {
			t.Errorf("log lines %q", s.logs.lines)
		}
	}
	data := base.get(name)
	t.Run("missing bytes", func(t *testing.T) {
		for k := 1; k < to-from; k += 7 {
			s := base.copy()
			s.t = t
			s.put(name, data[:to-k])
			repaired(t, s, from, to-k-from)
		}
	})
	t.Run("whole batch missing", func(t *testing.T) {
		s := base.copy()
		s.put(name, data[:from])
		s.cutTail()
		if report := s.sound(); report.Tail != nil {
			t.Errorf("report %+v", report.Tail)
		}
	})
	t.Run("zeros", func(t *testing.T) {
		for k := to - from; k > 0; k -= 7 {
			s := base.copy()
			s.t = t
			s.put(name, append(slices.Clone(data[:to-k]), make([]byte, k)...))
			if bytes.Equal(s.get(name), data) {
				continue
			}
			if k == to-from { // none of it is left, as if it was never written
				s.cutTail()
				if report := s.sound(); report.Tail != nil {
					t.Errorf("report %+v", report.Tail)
				}
				continue
			}
			repaired(t, s, from, to-from)
		}
	})
	t.Run("last sector", func(t *testing.T) {
		sector := max(from, to/512*512)
		s := base.copy()
		s.put(name, append(slices.Clone(data[:sector]), make([]byte, to-sector)...))
		repaired(t, s, from, to-from)
	})
	t.Run("zeros after the end", func(t *testing.T) {
		s := base.copy()
		s.put(name, append(slices.Clone(data), make([]byte, 4<<20)...))
		if tail := s.sound().Tail; tail != nil {
			t.Errorf("report %+v", tail)
		}
	})
	t.Run("garbage after the end", func(t *testing.T) {
		s := base.copy()
		junk := make([]byte, 10_000)
		for i := range junk {
			junk[i] = byte(i * 31)
		}
		s.put(name, append(slices.Clone(data), junk...))
		if tail := s.sound().Tail; tail == nil || tail.Pos != int64(to) {
			t.Errorf("report %+v", tail)
		}
	})
	t.Run("an older batch after the end", func(t *testing.T) {
		// Preallocated or reused blocks may show their previous contents.
		s := base.copy()
		_, a, b := s.at(3)
		s.put(name, append(slices.Clone(data), data[a:b]...))
		if tail := s.sound().Tail; tail == nil || tail.Pos != int64(to) {
			t.Errorf("report %+v", tail)
		}
	})
}

// Damage in the newest segment is corruption if a later batch records it as flushed. Otherwise it
// is a torn tail.
func TestFlushedDamageIsNotATornTail(t *testing.T) {
	base := newShard(t, 1, 8, 300)
	for seq := base.m.Bases[0]; seq+1 < base.m.Length(); seq++ {
		s := base.copy()
		name, from, to := s.at(seq)
		data := s.get(name)
		clear(data[from:to])
		s.put(name, data)
		s.refuses(name, from, seq)
	}
	// The same log without a flush loses everything from the damage onwards.
	s := newShard(t, 1, 0, 0)
	l, _ := open(t, s.o)
	flushed := s.m.Length()
	for range 8 {
		b := s.w.Record(300)
		if err := l.Append(b); err != nil {
			t.Fatal(err)
		}
		s.m.Append(b)
	}
	s.close(l)
	for seq := flushed; seq < s.m.Length(); seq++ {
		c := s.copy()
		name, from, to := c.at(seq)
		data := c.get(name)
		clear(data[from:to])
		c.put(name, data)
		c.m.Truncate(seq)
		tail := c.sound().Tail
		if last := seq+1 == s.m.Length(); last { // zeros up to the end of the file, as if it was never written
			if tail != nil {
				t.Errorf("report %+v", tail)
			}
			continue
		}
		if tail == nil || tail.Sequence != seq || tail.Pos != int64(from) {
			t.Errorf("report %+v", tail)
		}
	}
}

// refuses checks that Open reports the damage and changes nothing.
func (s *shard) refuses(name string, pos int, seq uint64) {
	s.t.Helper()
	before := s.files()
	_, _, err := storage.Open(s.o, nil)
	var corrupt *storage.CorruptError
	if !errors.As(err, &corrupt) {
		s.t.Fatalf("damage at %d of %s: %v", pos, name, err)
	}
	if corrupt.Pos != int64(pos) || corrupt.Sequence != seq || corrupt.Offset != s.m.At(seq).BaseOffset() || !strings.HasSuffix(corrupt.File, name) {
		s.t.Fatalf("damage at %d of %s, sequence %d: %v", pos, name, seq, err)
	}
	s.unchanged(before)
}

// TestFlippedBit flips one bit of a sealed segment. Either the shard does not open, or a reader
// gets the earlier batches and then an error that locates the damage. It never gets wrong bytes, a
// gap or a shorter log.
func TestFlippedBit(t *testing.T) {
	base := newShard(t, 3, 330, 40)
	name := base.segment(1)
	data := base.get(name)
	_, from, _ := base.at(base.m.Bases[1] + 150)
	rng := rand.New(rand.NewPCG(2, 2))
	positions := []int{0, 9, 20, 46, segment.HeaderSize, len(data) - 1}
	for i := range batch.HeaderSize + 60 {
		positions = append(positions, from+i) // every byte of one batch
	}
	for range 50 {
		positions = append(positions, rng.IntN(len(data)))
	}
	refused, found := 0, 0
	for _, pos := range positions {
		s := base.copy()
		bad := slices.Clone(data)
		bad[pos] ^= 1 << rng.IntN(8)
		s.put(name, bad)
		before := s.files()
		l, _, err := storage.Open(s.o, nil)
		var corrupt *storage.CorruptError
		if err != nil {
			if !errors.As(err, &corrupt) && !errors.Is(err, storage.ErrForeign) && !errors.Is(err, storage.ErrNewerFormat) {
				t.Fatalf("bit at %d: %v", pos, err)
			}
			refused++
			s.unchanged(before)
			continue
		}
		s.readsUpToDamage(l, name, pos)
		s.close(l)
		found++
	}
	t.Logf("%d refused when opened, %d found by reading", refused, found)
}

// readsUpToDamage reads each batch separately. The damaged batch, and any that can be found only
// through it, must return an error that locates the damage. All others must return their bytes.
func (s *shard) readsUpToDamage(l *storage.Disk, name string, pos int) {
	s.t.Helper()
	if st := l.State(); st.Length != s.m.Length() || st.NextOffset != s.m.NextOffset() {
		s.t.Fatalf("byte %d: the log has length %d", pos, st.Length)
	}
	found := false
	for seq := s.m.Start(); seq < s.m.Length(); seq++ {
		where, from, to := s.at(seq)
		damaged := where == name && pos >= from && pos < to
		if near := where == name && from < pos+3000 && to > pos-3000; !near && seq%23 != 0 {
			continue // far from the damage, a sample is enough
		}
		_, err := s.m.CompareRead(l, seq, seq+1, 1)
		if err == nil && !damaged {
			continue
		}
		var corrupt *storage.CorruptError
		if !errors.As(err, &corrupt) || !strings.HasSuffix(corrupt.File, name) {
			s.t.Fatalf("byte %d, sequence %d: %v", pos, seq, err)
		}
		if damaged {
			found = true
			if corrupt.Sequence != seq || corrupt.Pos != int64(from) || corrupt.Offset != s.m.At(seq).BaseOffset() {
				s.t.Fatalf("byte %d, sequence %d: %v", pos, seq, err)
			}
			continue
		}
		// A later batch was searched for through the damaged one. A wrong size shows only where the
		// next batch should start.
		culprit := corrupt.Sequence
		if corrupt.Pos > int64(pos) {
			culprit--
		}
		if _, at, end := s.at(culprit); pos < at || pos >= end || where != name || from < at {
			s.t.Fatalf("byte %d, sequence %d: %v", pos, seq, err)
		}
	}
	if !found && pos >= segment.HeaderSize {
		s.t.Fatalf("byte %d: no read fails", pos)
	}
}

// TestDamageInAnOlderSegment checks that a torn older segment is not a torn tail.
func TestDamageInAnOlderSegment(t *testing.T) {
	base := newShard(t, 3, 10, 200)
	name := base.segment(1)
	last := base.m.Bases[2] - 1
	_, from, to := base.at(last)
	for _, withIndex := range []bool{true, false} {
		for _, cut := range []int{1, 10, to - from, to - from + 5} {
			s := base.copy()
			s.put(name, s.get(name)[:to-cut])
			if !withIndex {
				for _, index := range s.names(segment.IndexSuffix) {
					s.remove(index)
				}
			}
			seq := last
			if cut > to-from {
				seq--
			}
			_, at, _ := s.at(seq)
			s.refuses(name, at, seq)
		}
	}
	// A missing segment is a hole too.
	s := base.copy()
	s.remove(name)
	before := s.files()
	if _, _, err := storage.Open(s.o, nil); err == nil {
		t.Error("a log with a hole opens")
	}
	s.unchanged(before)
}

// TestCrashAtRollover constructs the states that a crash between two segments can leave.
func TestCrashAtRollover(t *testing.T) {
	base := newShard(t, 2, 10, 200)
	next := base.m.Length()
	header := segment.Header{ID: logID, Base: next}.Append(nil)
	part := base.w.Checkpoint(2, 100)[0]
	for name, leave := range map[string]func(s *shard){
		"empty file":             func(s *shard) { s.put(segment.Name(next), []byte{}) },
		"half a header":          func(s *shard) { s.put(segment.Name(next), header[:20]) },
		"header only":            func(s *shard) { s.put(segment.Name(next), header) },
		"zeros":                  func(s *shard) { s.put(segment.Name(next), bytes.Repeat([]byte{0}, 8192)) },
		"half a checkpoint":      func(s *shard) { s.put(segment.Name(next), append(slices.Clone(header), part...)) },
		"torn checkpoint":        func(s *shard) { s.put(segment.Name(next), append(slices.Clone(header), part[:50]...)) },
		"index without segment":  func(s *shard) { s.put(segment.IndexName(next), s.get(segment.IndexName(0))) },
		"segment without index":  func(s *shard) { s.remove(segment.IndexName(0)) },
		"unfinished replacement": func(s *shard) { s.put(segment.IndexName(0)+".tmp", []byte("x")) },
	} {
		t.Run(name, func(t *testing.T) {
			s := base.copy()
			s.t = t
			leave(s)
			s.sound()
			if names := s.names(segment.Suffix); len(names) != 2 {
				t.Errorf("segments %q", names)
			}
			if names := s.names(".tmp"); len(names) != 0 {
				t.Errorf("leftovers %q", names)
			}
			// The next segment may reuse the name.
			l, _ := open(t, s.o)
			s.add(l, s.w.Checkpoint(1, 10)...)
			s.compare(l)
			s.close(l)
		})
	}
}

// A newest segment with a damaged checkpoint is not dropped if a batch follows it, because that
// proves that the checkpoint was flushed.
func TestNewestWithData(t *testing.T) {
	base := newShard(t, 2, 3, 200)
	name, from, to := base.at(base.m.Bases[1])
	s := base.copy()
	data := s.get(name)
	clear(data[from:to])
	s.put(name, data)
	s.refuses(name, from, base.m.Bases[1])
}

// Sizes on disk of up to 4 GiB cause neither large allocations nor wrong results.
func TestHugeSizesOnDisk(t *testing.T) {
	base := newShard(t, 2, 20, 300)
	newest := base.m.Bases[1]
	for _, size := range []uint32{0xFFFFFFFF, 0x7FFFFFFF, 1, 0} {
		for seq, torn := range map[uint64]bool{
			0: false, 10: false, base.m.Bases[1] - 1: false, // of a sealed segment
			newest: false, newest + 10: false, base.m.Length() - 1: true,
		} {
			s := base.copy()
			name, from, _ := s.at(seq)
			data := s.get(name)
			binary.LittleEndian.PutUint32(data[from+52:], size)
			s.put(name, data)
			before := allocated()
			switch {
			case torn:
				s.cutTail()
				if tail := s.sound().Tail; tail == nil || tail.Pos != int64(from) {
					t.Errorf("size %#x at sequence %d: %+v", size, seq, tail)
				}
			case seq >= newest:
				s.refuses(name, from, seq)
			default:
				if l, _, err := storage.Open(s.o, nil); err == nil {
					s.readsUpToDamage(l, name, from+52)
					s.close(l)
				} else if corrupt := (*storage.CorruptError)(nil); !errors.As(err, &corrupt) || corrupt.Pos != int64(from) {
					t.Errorf("size %#x at sequence %d: %v", size, seq, err)
				}
			}
			if grown := allocated() - before; grown > 64<<20 {
				t.Errorf("size %#x at sequence %d: %d bytes were allocated", size, seq, grown)
			}
		}
	}
}

// allocated returns how many bytes the process has ever allocated.
func allocated() uint64 {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.TotalAlloc
}
