// SPDX-License-Identifier: Apache-2.0

package inspect_test

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"testing"

	"margay.dev/storage"
	"margay.dev/storage/inspect"
	"margay.dev/storage/segment"
	"margay.dev/storage/storagetest"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/batch"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func repair(fs vfs.FS) (*inspect.Repaired, error) {
	return inspect.Repair(fs, dir, now, new(storagetest.Checkpointer))
}

// recordAt returns a flushed batch of one record in a log whose only other batch is its checkpoint.
func recordAt(t *testing.T, sequence uint64, value []byte) batch.Batch {
	t.Helper()
	builder := batch.NewBuilder(batch.Limits{})
	check(t, builder.Add(batch.Record{Value: value}))
	b, err := builder.Build(0, 0, batch.None)
	check(t, err)
	b.Assign(batch.Assigned{Sequence: sequence, BaseOffset: sequence - 1, Generation: 3, AppendTime: 5000, Flushed: sequence})
	return slices.Clone(b)
}

// segmentOf returns a disk with one segment of the batches, and the position of each.
func segmentOf(t *testing.T, batches ...batch.Batch) (_ *memfs.FS, positions []int) {
	t.Helper()
	fs := build(t, 0)
	check(t, vfs.MakeDir(fs, "data", dir))
	data := segment.Header{ID: id}.Append(nil)
	for _, b := range batches {
		positions = append(positions, len(data))
		data = append(data, b...)
	}
	put(t, fs, 0, data)
	return fs, positions
}

func checkpointOf(parts uint32) (batches []batch.Batch) {
	for i := range parts {
		b := batch.BuildControl(batch.CheckpointPart{Index: i, Total: parts}, batch.LogStart{})
		b.Assign(batch.Assigned{Sequence: uint64(i), Generation: 3, AppendTime: 5000})
		batches = append(batches, b)
	}
	return batches
}

// recordsIn opens a log, and returns its batches that hold records.
func recordsIn(t *testing.T, fs vfs.FS) (stored []batch.Batch) {
	t.Helper()
	d, _, err := storage.Open(options(fs), nil)
	check(t, err)
	defer d.Close()
	for _, sequence := range readAll(t, d) {
		b, err := d.Read(sequence, sequence+1, 1)
		check(t, err)
		if batch.Batch(b).HasOffsets() {
			stored = append(stored, b)
		}
	}
	return stored
}

func sameBatches(a, b []batch.Batch) bool {
	return bytes.Equal(slices.Concat(a...), slices.Concat(b...))
}

// R9
func TestRepairTakesNoRecordForABatch(t *testing.T) {
	big := bytes.Repeat([]byte("forged"), 200)
	imitations := map[string][]byte{
		"the damaged batch":   recordAt(t, 2, big),
		"the next batches":    slices.Concat(recordAt(t, 3, big), recordAt(t, 4, big)),
		"a later batch":       append(recordAt(t, 4, big), "and more"...),
		"only a large header": recordAt(t, 3, big[:150])[:batch.HeaderSize],
	}
	damages := map[string]func(b []byte){
		"no header": func(b []byte) { clear(b[:batch.HeaderSize]) },
		"meta":      func(b []byte) { b[batch.HeaderSize] ^= 1 },
	}
	for i := range batch.HeaderSize {
		damages[fmt.Sprint("byte ", i)] = func(b []byte) { b[i] ^= 1 << (i % 8) }
	}
	for name, imitation := range imitations {
		written := []batch.Batch{recordAt(t, 1, []byte("a")), recordAt(t, 2, imitation)}
		for sequence := uint64(3); sequence < 7; sequence++ {
			written = append(written, recordAt(t, sequence, []byte("real")))
		}
		for place, damage := range damages {
			fs, positions := segmentOf(t, append(checkpointOf(1), written...)...)
			data := file(t, fs, 0)
			damage(data[positions[2]:])
			put(t, fs, 0, append(data, make([]byte, 4096)...)) // the zeros that a kill leaves
			r, err := repair(fs)
			check(t, err)
			if !sameBatches(recordsIn(t, fs), slices.Concat(written[:1], written[2:])) {
				t.Errorf("%s, damaged at %s: the log has other batches than the intact ones", name, place)
			}
			if len(r.Losses) != 1 || r.Losses[0].FromOffset != 1 || r.Losses[0].ToOffset != 2 {
				t.Errorf("%s, damaged at %s: the losses are %v", name, place, r.Losses)
			}
		}
	}
}

// No later batch contradicts an imitation in the last one.
func TestRepairSkipsTheBodyOfADamagedBatch(t *testing.T) {
	written := []batch.Batch{recordAt(t, 1, nil), recordAt(t, 2, nil), recordAt(t, 3, append(recordAt(t, 4, []byte("forged")), 'x'))}
	fs, _ := segmentOf(t, append(checkpointOf(1), written...)...)
	spoil(t, fs, 0, 1, 3)
	_, err := repair(fs)
	check(t, err)
	if !sameBatches(recordsIn(t, fs), written[1:2]) {
		t.Error("the log has other batches than the intact one")
	}
}

func TestRepairBeginsNoSegmentInsideACheckpoint(t *testing.T) {
	record := recordAt(t, 3, nil)
	record.Assign(batch.Assigned{Sequence: 3, Generation: 3, AppendTime: 5000, Flushed: 3})
	for part := range uint64(3) {
		fs, _ := segmentOf(t, append(checkpointOf(3), record)...)
		spoil(t, fs, 0, part)
		var state storagetest.Checkpointer
		_, err := inspect.Repair(fs, dir, now, &state)
		check(t, err)
		if want := slices.Delete(sequences(0, 4), int(part), int(part)+1); !slices.Equal(state.Replayed, want) {
			t.Errorf("without part %d, the state is made of the batches %v", part, state.Replayed)
		}
		if !sameBatches(recordsIn(t, fs), []batch.Batch{record}) {
			t.Errorf("without part %d, the record is lost", part)
		}
	}
}

func TestSecondRepairJoinsNeighboringGaps(t *testing.T) {
	fs := build(t, 3)
	spoil(t, fs, 22, 25, 27)
	_, err := repair(fs)
	check(t, err)
	spoil(t, fs, 22, 24)
	spoil(t, fs, 26, 26)
	_, err = repair(fs)
	check(t, err)
	opens(t, fs, sequences(24, 28), false)
}

// logWithFlushNote returns a log whose batches from 25 on have no later proof of their flush than the flush note.
func logWithFlushNote(t *testing.T) (*memfs.FS, storage.Options) {
	t.Helper()
	fs := build(t, 2)
	o := options(fs)
	o.FlushNote = storage.MarkerOf(dir)
	check(t, errors.Join(vfs.MakeDir(fs, "data", path.Dir(o.FlushNote)), vfs.WriteFile(fs, o.FlushNote, nil)))
	d, _, err := storage.Open(o, nil)
	check(t, err)
	extend(t, d, 2)
	for s := d.State(); s.Length < 33; s = d.State() {
		b := recordAt(t, 1, nil)
		b.Assign(batch.Assigned{Sequence: s.Length, BaseOffset: s.NextOffset, Generation: 3, AppendTime: 5000, Flushed: s.Flushed})
		check(t, d.Append(b))
	}
	check(t, d.Close())
	note, err := vfs.ReadFile(fs, o.FlushNote, 100)
	check(t, errors.Join(err, vfs.WriteFile(fs, o.FlushNote, note))) // durably
	return fs, o
}

// R9: the node may even start between the attempts.
func TestPowerCutDuringARepairLosesNothingMore(t *testing.T) {
	damaged, o := logWithFlushNote(t)
	want := recordsIn(t, damaged)
	want = slices.DeleteFunc(want, func(b batch.Batch) bool { return b.Sequence() == 26 || b.Sequence() == 29 })
	spoil(t, damaged, 22, 26, 29)
	rng := rand.New(rand.NewPCG(1, 2))
	for calls, done := 0, false; !done; calls++ {
		fs := damaged.Crash(nil)
		_, err := repair(faultfs.Wrap(fs, &faultfs.Rule{Ops: mutating(), Skip: calls, Err: errors.New("no power")}))
		done = err == nil
		fs = fs.Crash(rng)
		o.FS = fs
		if d, _, err := storage.Open(o, nil); err == nil {
			check(t, d.Close())
		}
		_, err = repair(fs)
		check(t, err)
		if !sameBatches(recordsIn(t, fs), want) {
			t.Fatalf("after a power cut at call %d, the log has other batches than the intact ones", calls)
		}
	}
}

func TestRepairOnAFullDiskCanBeRepeated(t *testing.T) {
	damaged := build(t, 3)
	spoil(t, damaged, 22, 25)
	for free, done := int64(1), false; !done; free += 200 {
		fs := damaged.Crash(nil)
		used := fs.Used()
		fs.SetCapacity(used + free)
		_, err := repair(fs)
		done = err == nil
		if !done && !errors.Is(err, vfs.ErrFull) {
			t.Fatal(err)
		}
		if free < 2000 && fs.Used() != used {
			t.Errorf("an attempt that could not save the original has left %d bytes", fs.Used()-used)
		}
		fs.SetCapacity(0)
		_, err = repair(fs)
		check(t, err)
		opens(t, fs, []uint64{25}, false)
	}
}
