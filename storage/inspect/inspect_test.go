// SPDX-License-Identifier: Apache-2.0

package inspect_test

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/storage"
	"margay.dev/storage/inspect"
	"margay.dev/storage/segment"
	"margay.dev/storage/storagetest"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/batch"
)

const dir = "data/shards/00000000000000000000000000000009/0"

var (
	id  = batch.LogID{15: 9}
	now = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
)

func options(fs vfs.FS) storage.Options { return storage.Options{FS: fs, Dir: dir, ID: id} }

// build writes a flushed log of n segments, each with ten batches of two records.
func build(t *testing.T, segments int) *memfs.FS {
	t.Helper()
	fs := memfs.New(rand.New(rand.NewPCG(1, 1)))
	if err := vfs.MakeDir(fs, ".", "data/shards"); err != nil {
		t.Fatal(err)
	}
	d, err := storage.Create(options(fs))
	if err != nil {
		t.Fatal(err)
	}
	for range segments {
		extend(t, d, 10)
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	return fs
}

// extend appends a segment whose checkpoint has the given entries too.
func extend(t *testing.T, d *storage.Disk, batches int, entries ...batch.Entry) {
	t.Helper()
	next := []batch.Batch{batch.BuildControl(append([]batch.Entry{batch.CheckpointPart{Total: 1}, batch.LogStart{}}, entries...)...)}
	for range batches {
		b := batch.NewBuilder(batch.Limits{})
		for range 2 {
			if err := b.Add(batch.Record{Value: bytes.Repeat([]byte("v"), 50)}); err != nil {
				t.Fatal(err)
			}
		}
		built, err := b.Build(0, 0, batch.None)
		if err != nil {
			t.Fatal(err)
		}
		next = append(next, slices.Clone(built))
	}
	for _, b := range next {
		s := d.State()
		b.Assign(batch.Assigned{Sequence: s.Length, BaseOffset: s.NextOffset, Generation: 3, AppendTime: 5000, Flushed: s.Flushed})
		if err := d.Append(b); err != nil {
			t.Fatal(err)
		}
		if _, err := d.Flush(); err != nil {
			t.Fatal(err)
		}
	}
}

func file(t *testing.T, fs vfs.FS, base uint64) []byte {
	t.Helper()
	b, err := vfs.ReadFile(fs, path.Join(dir, segment.Name(base)), 1<<30)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func put(t *testing.T, fs vfs.FS, base uint64, b []byte) {
	t.Helper()
	if err := vfs.WriteFile(fs, path.Join(dir, segment.Name(base)), b); err != nil {
		t.Fatal(err)
	}
}

// spoil flips a bit in the body of a batch.
func spoil(t *testing.T, fs vfs.FS, base uint64, sequences ...uint64) {
	t.Helper()
	b := file(t, fs, base)
	for pos := segment.HeaderSize; pos < len(b); {
		x := batch.Batch(b[pos:])
		if slices.Contains(sequences, x.Sequence()) {
			b[pos+x.Size()-1] ^= 1
		}
		pos += x.Size()
	}
	put(t, fs, base, b)
}

func TestReadOfAnIntactLog(t *testing.T) {
	fs := build(t, 3)
	for _, quick := range []bool{true, false} {
		visited := 0
		r, err := inspect.Read(fs, dir, inspect.Options{
			Quick: quick, Visit: func(string, int64, batch.Batch) error { visited++; return nil },
		})
		if err != nil {
			t.Fatal(err)
		}
		if !r.Sound || len(r.Problems) != 0 || r.ID != id || len(r.Segments) != 3 || r.Segments[1].Summary.Next != 22 || r.Segments[1].Index != "right" {
			t.Errorf("quick %v: %+v", quick, r)
		}
		if want := map[bool]int{true: 11, false: 33}[quick]; visited != want {
			t.Errorf("quick %v: visited %d batches", quick, visited)
		}
	}
	found, err := inspect.Find(fs, "data")
	if err != nil || len(found) != 1 || found[0] != dir {
		t.Errorf("found %v, %v", found, err)
	}
}

func TestProblems(t *testing.T) {
	for name, c := range map[string]struct {
		change   func(t *testing.T, fs *memfs.FS)
		severity inspect.Severity
		base     uint64
		sequence uint64
		remedy   string
	}{
		"sealed damage": {func(t *testing.T, fs *memfs.FS) { spoil(t, fs, 11, 15) }, inspect.Damage, 11, 15, "deletes 202 bytes"},
		"newest damage": {func(t *testing.T, fs *memfs.FS) { spoil(t, fs, 22, 25) }, inspect.Damage, 22, 25, "deletes 202 bytes"},
		"torn tail":     {func(t *testing.T, fs *memfs.FS) { spoil(t, fs, 22, 32) }, inspect.Torn, 22, 32, "truncates 202 bytes"},
		"unborn":        {func(t *testing.T, fs *memfs.FS) { put(t, fs, 33, nil) }, inspect.Torn, 33, 33, "removes the file"},
		"hole": {func(t *testing.T, fs *memfs.FS) {
			if err := fs.Remove(path.Join(dir, segment.Name(11))); err != nil {
				t.Fatal(err)
			}
		}, inspect.Damage, 0, 11, ""},
		"header": {func(t *testing.T, fs *memfs.FS) {
			b := file(t, fs, 11)
			b[3]++
			put(t, fs, 11, b)
		}, inspect.Damage, 11, 11, ""},
	} {
		fs := build(t, 3)
		c.change(t, fs)
		before := snapshot(t, fs)
		r, err := inspect.Read(fs, dir, inspect.Options{})
		if err != nil {
			t.Fatal(err)
		}
		p := r.Problems[len(r.Problems)-1]
		for _, q := range r.Problems {
			if q.Severity > p.Severity {
				p = q
			}
		}
		if p.Severity != c.severity || path.Base(p.File) != segment.Name(c.base) || p.Sequence != c.sequence ||
			!strings.Contains(p.Remedy, c.remedy) || r.Sound != (c.severity < inspect.Damage) {
			t.Errorf("%s: %v", name, p)
		}
		if !snapshot(t, fs).equal(before) {
			t.Errorf("%s: inspecting changed something", name)
		}
	}
}

type files map[string]string

func (f files) equal(g files) bool {
	for name, data := range f {
		if g[name] != data {
			return false
		}
	}
	return len(f) == len(g)
}

func snapshot(t *testing.T, fs vfs.FS) files {
	t.Helper()
	out := files{}
	names, err := fs.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if info, err := fs.Stat(path.Join(dir, name)); err == nil && !info.Dir {
			b, err := vfs.ReadFile(fs, path.Join(dir, name), 1<<30)
			if err != nil {
				t.Fatal(err)
			}
			out[name] = string(b)
		}
	}
	return out
}

// readAll reads a log and returns the sequences that it holds, stepping over gaps.
func readAll(t *testing.T, d *storage.Disk) []uint64 {
	t.Helper()
	var out []uint64
	s := d.State()
	for seq := s.StartSequence; seq < s.Length; {
		p, err := d.Read(seq, s.Length, 1)
		if gap, ok := errors.AsType[*storage.GapError](err); ok {
			seq = gap.ToSequence
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		b, err := batch.CheckStored(p)
		if err != nil || b.Sequence() != seq {
			t.Fatalf("read at %d: %d, %v", seq, b.Sequence(), err)
		}
		out = append(out, seq)
		seq++
	}
	return out
}

func TestRepair(t *testing.T) {
	for name, c := range map[string]struct {
		change func(t *testing.T, fs *memfs.FS)
		lost   []uint64 // sequences
		tail   bool     // the gap is at the end
	}{
		"nothing wrong":       {func(*testing.T, *memfs.FS) {}, nil, false},
		"one sealed batch":    {func(t *testing.T, fs *memfs.FS) { spoil(t, fs, 11, 15) }, []uint64{15}, false},
		"several, scattered":  {func(t *testing.T, fs *memfs.FS) { spoil(t, fs, 11, 12, 15, 16, 21) }, []uint64{12, 15, 16, 21}, false},
		"in several segments": {func(t *testing.T, fs *memfs.FS) { spoil(t, fs, 0, 10); spoil(t, fs, 11, 11) }, []uint64{10, 11}, false},
		"newest":              {func(t *testing.T, fs *memfs.FS) { spoil(t, fs, 22, 30) }, []uint64{30}, false},
		"newest checkpoint": {
			func(t *testing.T, fs *memfs.FS) { spoil(t, fs, 22, 22) },
			[]uint64{22},
			false,
		},
		"newest, and its end": {func(t *testing.T, fs *memfs.FS) { spoil(t, fs, 22, 24, 27, 32) }, []uint64{24, 27, 32}, false},
		"every checkpoint": {func(t *testing.T, fs *memfs.FS) {
			for _, base := range []uint64{0, 11, 22} {
				spoil(t, fs, base, base)
			}
		}, []uint64{0, 11, 22}, false},
		"before an empty newest segment": {func(t *testing.T, fs *memfs.FS) {
			spoil(t, fs, 22, 25)
			put(t, fs, 33, nil)
		}, []uint64{25}, false},
		"header": {func(t *testing.T, fs *memfs.FS) {
			for _, base := range []uint64{11, 22} {
				b := file(t, fs, base)
				b[3]++
				put(t, fs, base, b)
			}
		}, nil, false},
		"hole before an empty newest segment": {func(t *testing.T, fs *memfs.FS) {
			b := file(t, fs, 22)
			put(t, fs, 22, b[:len(b)-10])
			put(t, fs, 33, nil)
		}, []uint64{32}, true},
		"everything": {func(t *testing.T, fs *memfs.FS) {
			for _, base := range []uint64{0, 11, 22} {
				put(t, fs, base, bytes.Repeat([]byte{7}, 2000))
			}
		}, sequences(0, 33), true},
	} {
		t.Run(name, func(t *testing.T) {
			fs := build(t, 3)
			c.change(t, fs)
			before := snapshot(t, fs)
			plan, err := inspect.Plan(fs, dir)
			if err != nil {
				t.Fatal(err)
			}
			if !snapshot(t, fs).equal(before) {
				t.Fatal("planning changed something")
			}
			// Interrupted at every call, and then completed.
			for kill := 0; ; kill++ {
				fs := fs.Crash(nil)
				_, err := inspect.Repair(faultfs.Wrap(fs, &faultfs.Rule{Ops: mutating(), Skip: kill, Err: errors.New("died")}), dir, now, new(storagetest.Checkpointer))
				if err == nil {
					break
				}
				if _, err := inspect.Repair(fs, dir, now.Add(time.Hour), new(storagetest.Checkpointer)); err != nil {
					t.Fatalf("repair after an interruption at call %d: %v", kill, err)
				}
				opens(t, fs, c.lost, c.tail)
			}
			r, err := inspect.Repair(fs, dir, now, new(storagetest.Checkpointer))
			if err != nil {
				t.Fatal(err)
			}
			if len(r.Losses) != len(plan.Losses) || (len(c.lost) > 0) != (len(r.Losses) > 0) {
				t.Errorf("losses %v, planned %v", r.Losses, plan.Losses)
			}
			for _, changed := range r.Files {
				b, err := vfs.ReadFile(fs, path.Join(r.Aside, changed), 1<<30)
				if err != nil || string(b) != before[changed] {
					t.Errorf("original %s is not set aside: %v", changed, err)
				}
			}
			opens(t, fs.Crash(nil), c.lost, c.tail)
		})
	}
}

func sequences(from, to uint64) []uint64 {
	var out []uint64
	for ; from < to; from++ {
		out = append(out, from)
	}
	return out
}

func mutating() []faultfs.Op {
	return []faultfs.Op{
		faultfs.Create, faultfs.Remove, faultfs.Rename, faultfs.MkdirAll, faultfs.SyncDir, faultfs.WriteAt, faultfs.Truncate, faultfs.Sync,
	}
}

// opens checks that the log opens, holds everything that was not lost, and accepts appends without
// reusing an offset.
func opens(t *testing.T, fs *memfs.FS, lost []uint64, tail bool) {
	t.Helper()
	for range 2 {
		d, _, err := storage.Open(options(fs), func(batch.Batch) error { return nil })
		if err != nil {
			t.Fatal(err)
		}
		s := d.State()
		if s.NeedsCheckpoint != tail || s.NextOffset < 60 {
			t.Fatalf("state %+v", s)
		}
		var want []uint64
		for seq := range uint64(33) {
			if !slices.Contains(lost, seq) {
				want = append(want, seq)
			}
		}
		got := readAll(t, d)
		if written := slices.DeleteFunc(slices.Clone(got), func(seq uint64) bool { return seq >= 33 }); !slices.Equal(written, want) {
			t.Fatalf("holds %v, want %v", got, want)
		}
		for offset := range s.NextOffset {
			if _, err := d.FindOffset(offset); err != nil {
				t.Fatalf("offset %d: %v", offset, err)
			}
		}
		next := s.NextOffset
		fs2 := fs.Crash(nil)
		e, _, err := storage.Open(options(fs2), nil)
		if err != nil {
			t.Fatal(err)
		}
		extend(t, e, 3)
		if more := readAll(t, e); len(more) != len(got)+4 || e.State().NextOffset != next+6 {
			t.Fatalf("unexpected state after further appends: %+v", e.State())
		}
		if _, _, err := storage.Open(options(fs2.Crash(nil)), nil); err != nil {
			t.Fatalf("Open after further appends: %v", err)
		}
		if err := d.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if r, err := inspect.Read(fs, dir, inspect.Options{}); err != nil || !r.Sound {
		t.Errorf("after the repair: %+v, %v", r, err)
	}
	if again, err := inspect.Repair(fs, dir, now, new(storagetest.Checkpointer)); err != nil || len(again.Files)+len(again.Losses) != 0 {
		t.Errorf("repairing again: %+v, %v", again, err)
	}
}

// The files of a tiered log begin at its local start. The archive before them is neither damage nor a gap.
func TestRepairOfATieredLogLeavesItsArchive(t *testing.T) {
	fs := build(t, 3)
	d, _, err := storage.Open(options(fs), nil)
	if err != nil {
		t.Fatal(err)
	}
	extend(t, d, 1, batch.LocalStart{Sequence: 11, Offset: 20},
		batch.Uploaded{ToSequence: 11, ToOffset: 20}, batch.Uploaded{FromSequence: 11, ToSequence: 22, FromOffset: 20, ToOffset: 40})
	if _, err := d.DropBefore(11); err != nil {
		t.Fatal(err)
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	if r, err := inspect.Plan(fs, dir); err != nil || len(r.Losses) > 0 {
		t.Fatalf("the intact log would lose %+v, %v", r, err)
	}

	if err := fs.Remove(path.Join(dir, segment.Name(11))); err != nil {
		t.Fatal(err)
	}
	if _, err := inspect.Repair(fs, dir, now, new(storagetest.Checkpointer)); !errors.Is(err, inspect.ErrFetchFirst) {
		t.Fatalf("a repair without a fetch returned %v", err)
	}
	r, err := inspect.RepairWithoutStore(fs, dir, now, new(storagetest.Checkpointer))
	if err != nil || len(r.Losses) != 1 {
		t.Fatalf("the repair lost %+v, %v", r, err)
	}
	if l := r.Losses[0]; l.FromOffset != 20 || l.ToOffset != 40 {
		t.Errorf("the repair lost %v", l)
	}
}

// repairedEnd returns a log whose repair has deleted the offsets from 22 on, and opens it with a flush note.
func repairedEnd(t *testing.T) (*memfs.FS, storage.Options, *storage.Disk) {
	t.Helper()
	fs := build(t, 2)
	put(t, fs, 11, file(t, fs, 11)[:len(file(t, fs, 11))-9*202+100]) // within batch 13
	put(t, fs, 22, nil)
	if _, err := inspect.Repair(fs, dir, now, new(storagetest.Checkpointer)); err != nil {
		t.Fatal(err)
	}
	o := options(fs)
	o.FlushNote = storage.MarkerOf(dir)
	if err := errors.Join(vfs.MakeDir(fs, "data", path.Dir(o.FlushNote)), vfs.WriteFile(fs, o.FlushNote, nil)); err != nil {
		t.Fatal(err)
	}
	d, _, err := storage.Open(o, nil)
	if err != nil {
		t.Fatal(err)
	}
	return fs, o, d
}

func TestFindOffsetInAGapSkipsSegmentsWithoutRecords(t *testing.T) {
	_, _, d := repairedEnd(t)
	defer d.Close()
	extend(t, d, 0)
	if seq, err := d.FindOffset(22); err != nil || seq != d.State().Length {
		t.Errorf("found sequence %d, %v; want the log's end", seq, err)
	}
	extend(t, d, 1)
	if seq, err := d.FindOffset(22); err != nil || seq != d.State().Length-1 {
		t.Errorf("found sequence %d, %v; want the last batch", seq, err)
	}
}

func TestOldGapDoesNotExcuseMissingSegments(t *testing.T) {
	fs, o, d := repairedEnd(t)
	extend(t, d, 3)
	used, segments := d.State().NextOffset, d.Segments()
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	for _, s := range segments {
		if err := fs.Remove(path.Join(dir, segment.Name(s.BaseSequence))); err != nil {
			t.Fatal(err)
		}
	}
	_, _, err := storage.Open(o, nil)
	if _, damaged := errors.AsType[*storage.CorruptError](err); !damaged {
		t.Fatalf("opening the log returned %v", err)
	}
	if _, err := inspect.Repair(fs, dir, now, new(storagetest.Checkpointer)); err != nil {
		t.Fatal(err)
	}
	if d, _, err = storage.Open(o, nil); err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	if got := d.State().NextOffset; got < used {
		t.Errorf("the log resumes at offset %d, but had reached %d", got, used)
	}
}

// appendSkip appends a skip, and returns its sequence.
func appendSkip(d *storage.Disk, offsets uint64) (uint64, error) {
	s, skip := d.State(), batch.BuildSkip(offsets)
	skip.Assign(batch.Assigned{Sequence: s.Length, BaseOffset: s.NextOffset, Generation: 3, AppendTime: 5000, Flushed: s.Flushed})
	return s.Length, d.Append(skip)
}

// The flush note is from before the skips, as after a power cut.
func TestRepairReusesNoOffsetAfterADamagedSkip(t *testing.T) {
	for name, c := range map[string]struct {
		skips  []uint64
		copied bool // the segments came without the skip note
	}{
		"one skip":             {skips: []uint64{1 << 40}},
		"a skip below a note":  {skips: []uint64{1, 1 << 29}},
		"a skip above a note":  {skips: []uint64{1, 1 << 40}},
		"the skip of a backup": {skips: []uint64{1 << 40}, copied: true},
	} {
		t.Run(name, func(t *testing.T) {
			check := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			fs, o, d := repairedEnd(t)
			base := d.State().Length
			extend(t, d, 1)
			stale, err := vfs.ReadFile(fs, o.FlushNote, 100)
			check(err)
			damaged := []uint64{base + 1}
			for _, n := range c.skips {
				sequence, err := appendSkip(d, n)
				check(err)
				damaged = append(damaged, sequence)
			}
			used := d.State().NextOffset
			check(d.Close())
			if c.copied {
				check(fs.Remove(o.FlushNote + ".skips"))
				d, _, err = storage.Open(o, nil)
				check(err)
				d.NoteEarlierSkips()
				check(d.Close())
			}
			check(vfs.WriteFile(fs, o.FlushNote, stale))
			spoil(t, fs, base, damaged...)

			_, err = inspect.Repair(fs, dir, now, new(storagetest.Checkpointer))
			check(err)
			d, _, err = storage.Open(o, nil)
			check(err)
			defer d.Close()
			if got := d.State().NextOffset; got < used {
				t.Errorf("the log resumes at offset %d, but had reached %d", got, used)
			}
		})
	}
}

func TestSkipWaitsForItsNote(t *testing.T) {
	fs, o, d := repairedEnd(t)
	extend(t, d, 1)
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	faults := faultfs.Wrap(fs)
	o.FS = faults
	d, _, err := storage.Open(o, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	isNote := func(name string) bool { return strings.Contains(name, ".skips") }
	writes := &faultfs.Rule{Ops: []faultfs.Op{faultfs.Create}, Path: isNote, Err: vfs.ErrFull, Max: 1}
	faults.Add(writes)
	if sequence, err := appendSkip(d, 5); !errors.Is(err, storage.ErrFull) || d.State().Length != sequence {
		t.Fatalf("a skip without its note: %v", err)
	}
	for range 100 {
		if _, err := appendSkip(d, 5); err != nil {
			t.Fatal(err)
		}
	}
	if n := writes.Seen(); n != 2 {
		t.Errorf("the note was written %d times, want the failure and one more", n)
	}
}

func TestRepairRefuses(t *testing.T) {
	fs := build(t, 1)
	lock, err := fs.Lock("data/LOCK")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := inspect.Repair(fs, dir, now, new(storagetest.Checkpointer)); !errors.Is(err, vfs.ErrLocked) {
		t.Errorf("a directory that is in use: %v", err)
	}
	if err := lock.Close(); err != nil {
		t.Fatal(err)
	}
	b := file(t, fs, 0)
	put(t, fs, 99, b) // a segment under another's name
	if _, err := inspect.Repair(fs, dir, now, new(storagetest.Checkpointer)); err == nil {
		t.Error("a foreign file was repaired")
	}
}
