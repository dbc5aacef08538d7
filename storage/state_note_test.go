// SPDX-License-Identifier: Apache-2.0

package storage_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"path"
	"slices"
	"syscall"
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

const (
	basis     = "test"
	notePath  = dir + "/state"
	announced = 7 // a batch with this many records is an announcement
)

// digest is a state that depends on every batch of a segment.
type digest struct {
	sum      uint64
	visited  int  // batches, including those of a note
	restored bool // it has got a note
}

func (d *digest) Replay(b batch.Batch) error {
	d.visited++
	d.sum = d.sum*1_000_003 + b.Sequence() + b.Generation()<<20 + uint64(b.ProducedChecksum())<<32
	return nil
}

func (d *digest) RestoreNote(extra []byte) error {
	d.sum, d.restored = binary.LittleEndian.Uint64(extra), true
	return nil
}

func (*digest) Announces(b batch.Batch) bool { return b.Count() == announced }

func (*digest) NeedsRecords(header batch.Batch) bool { return !header.HasOffsets() }

func (d *digest) Note() ([]batch.Batch, []byte) {
	checkpoint := batch.BuildCheckpoint(batch.LogStart{})
	checkpoint[0].Assign(batch.Assigned{Generation: 1})
	return checkpoint, binary.LittleEndian.AppendUint64(nil, d.sum)
}

func (d *digest) replayer() storage.Replayer {
	return storage.Replayer{Basis: basis, Visit: d.Replay, Restore: d.RestoreNote}
}

func admitAll(int64) error { return nil }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func renew(t *testing.T, d *storage.Disk) {
	t.Helper()
	if n, err := d.RenewNote(basis, &digest{}, admitAll); n == 0 || err != nil {
		t.Fatalf("the renewal wrote %d bytes: %v", n, err)
	}
}

// write appends and flushes batches of about 2 KiB, one at a time.
func (l *leader) write(batches int) {
	l.t.Helper()
	for range batches {
		l.must(l.records(20)...)
		l.flush()
	}
}

// logWithNote returns a log with a checkpoint and 110 batches, whose note covers all but the last 10.
func logWithNote(t *testing.T, fs vfs.FS) (*leader, *storage.Disk) {
	t.Helper()
	l, d := create(t, fs)
	for range 2 {
		l.write(50)
		renew(t, d)
	}
	l.write(10)
	return l, d
}

// openBothWays opens a copy of the files with their note, and one without. It requires the same result, and
// returns the first replay.
func openBothWays(t *testing.T, fs *memfs.FS) *digest {
	t.Helper()
	var noted, full digest
	a, _, errNoted := storage.OpenFromNote(options(fs.Clone()), noted.replayer())
	b, _, errFull := storage.Open(options(fs.Clone()), full.Replay)
	must(t, errors.Join(errNoted, errFull))
	if noted.sum != full.sum || a.State() != b.State() || !bytes.Equal(all(t, a), all(t, b)) {
		t.Fatalf("with the note, the state is %x in %+v; without it, %x in %+v", noted.sum, a.State(), full.sum, b.State())
	}
	return &noted
}

func hasNote(fs vfs.FS) bool {
	_, err := fs.Stat(notePath)
	return err == nil
}

func TestReplayBeginsAtTheNote(t *testing.T) {
	fs := newFS(t)
	_, d := logWithNote(t, fs)
	if got := openBothWays(t, fs); !got.restored || got.visited != 11 {
		t.Errorf("the opening replayed %+v", got)
	}
	var noted, full digest
	must(t, d.Replay(full.Replay))
	fs.ResetStats()
	must(t, d.ReplayFromNote(noted.replayer()))
	lag, read := d.NoteLag(basis), fs.Stats().Read[path.Join(dir, segment.Name(0))]
	if noted.sum != full.sum || noted.visited != 11 || read != lag.Written+segment.HeaderSize+batch.HeaderSize {
		t.Errorf("replayed %+v from %d bytes, with a lag of %+v; want the state %x", noted, read, lag, full.sum)
	}
}

func TestSegmentOpenedFromItsNoteGetsTheSameIndex(t *testing.T) {
	for batches := 25; batches < 32; batches++ { // so that the note's last batch has an entry of its own in one
		fs := newFS(t)
		l, d := create(t, fs)
		l.write(batches)
		renew(t, d)
		var indexes [][]byte
		for _, r := range []storage.Replayer{{}, {Basis: basis}} {
			fs := fs.Clone()
			d, _, err := storage.OpenFromNote(options(fs), r)
			must(t, err)
			l := leader{t: t, log: d, gen: 1, time: l.time}
			l.write(40)
			l.must(l.checkpoint(1)...)
			indexes = append(indexes, fileBytes(t, fs, segment.IndexName(0)))
			if hasNote(fs) {
				t.Fatal("the note of a sealed segment remains")
			}
		}
		if !bytes.Equal(indexes[0], indexes[1]) {
			t.Fatalf("the indexes differ after a note of %d batches", batches)
		}
	}
}

func TestNoteEndsBeforeUnflushedBatchesAndAnnouncements(t *testing.T) {
	fs := newFS(t)
	l, d := create(t, fs)
	l.must(l.records(1, announced, 1, announced, announced)...)
	l.flush()
	l.must(l.records(1)...)
	renew(t, d)
	if got := openBothWays(t, fs); got.visited != 1+3 {
		t.Errorf("replayed %+v, want the note, two announcements and the unflushed batch", got)
	}
	if n, err := d.RenewNote(basis, &digest{}, admitAll); n != 0 || err != nil {
		t.Errorf("a renewal without progress wrote %d bytes: %v", n, err)
	}
}

func TestUnusableNoteCostsOneFullScan(t *testing.T) {
	whole := newFS(t)
	logWithNote(t, whole)
	note := fileBytes(t, whole, "state")
	spoiled := [][]byte{nil, note[:len(note)-1], append(slices.Clone(note), 0)}
	for i := 0; i < len(note); i += 23 {
		spoiled = append(spoiled, slices.Clone(note))
		spoiled[len(spoiled)-1][i] ^= 4
	}
	spoiled = append(spoiled, slices.Clone(note))
	spoiled[len(spoiled)-1][len(note)-5] ^= 1 // in the extra bytes, which no other checksum covers
	for i, data := range spoiled {
		fs := whole.Clone()
		put(t, fs, "state", data)
		if openBothWays(t, fs).restored {
			t.Fatalf("spoiled note %d was used", i)
		}
	}
	for name, change := range map[string]func(*storage.Options, *storage.Replayer){
		"missing":     func(o *storage.Options, _ *storage.Replayer) { must(t, o.FS.Remove(notePath)) },
		"other basis": func(_ *storage.Options, r *storage.Replayer) { r.Basis = "other" },
		"cut":         func(o *storage.Options, _ *storage.Replayer) { o.CutTo = new(uint64(105)) },
		"unfinished truncation": func(o *storage.Options, _ *storage.Replayer) {
			put(t, o.FS, storage.CutNoteName, []byte(`{"format":1,"length":20}`))
		},
	} {
		var got digest
		o, r := options(whole.Clone()), got.replayer()
		change(&o, &r)
		d, _, err := storage.OpenFromNote(o, r)
		must(t, err)
		if got.restored || uint64(got.visited) != d.State().Length || hasNote(o.FS) {
			t.Errorf("%s: replayed %+v of %+v; the note remains: %t", name, got, d.State(), hasNote(o.FS))
		}
		renew(t, d)
	}
}

// A stored note may be older than any change to the segments.
func TestStaleNoteIsUsedOnlyIfTheSegmentsMatch(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*leader)
		used   bool
	}{
		"appended":                 {func(l *leader) { l.write(30) }, true},
		"truncated after the note": {func(l *leader) { must(t, l.log.Truncate(101)); l.gen++; l.write(5) }, true},
		"truncated":                {func(l *leader) { must(t, l.log.Truncate(100)) }, false},
		"rewritten with the same sizes and times": {func(l *leader) {
			must(t, l.log.Truncate(40))
			l.gen, l.time = 2, l.log.State().LastAppendTime
			l.write(80)
		}, false},
		"rewritten from the start": {func(l *leader) {
			must(t, l.log.Truncate(0))
			l.gen++
			l.must(l.checkpoint(1)...)
			l.write(120)
		}, false},
		"sealed": {func(l *leader) { l.must(l.checkpoint(1)...); l.write(120) }, false},
	} {
		fs := newFS(t)
		l, _ := logWithNote(t, fs)
		note := fileBytes(t, fs, "state")
		c.change(l)
		put(t, fs, "state", note)
		if got := openBothWays(t, fs); got.restored != c.used {
			t.Errorf("%s: replayed %+v", name, got)
		}
	}
}

// Release 0.12 has truncated the batches, and lost power while it copied the same ones again.
func TestHoleInUnflushedBatchesBeforeTheNoteIsATornTail(t *testing.T) {
	fs := newFS(t)
	l, d := create(t, fs)
	l.write(50)
	l.must(l.records(20, 20, 20, 20)...)
	l.flush()
	renew(t, d)
	data := fileBytes(t, fs, segment.Name(0))
	clear(data[len(data)-5000:][:512])
	put(t, fs, segment.Name(0), data)
	if openBothWays(t, fs).restored {
		t.Error("the note was used")
	}
}

// createRemembering is like create, for a log that remembers the headers of its batches.
func createRemembering(t *testing.T, fs vfs.FS) (*leader, *storage.Disk) {
	t.Helper()
	o := options(fs)
	o.NoteHeaderBytes = 1 << 10
	d, err := storage.Create(o)
	must(t, err)
	l := &leader{t: t, log: d, gen: 1, time: 1000}
	l.must(l.checkpoint(1)...)
	return l, d
}

func TestRenewalReadsNoBatchWhoseHeaderItRemembers(t *testing.T) {
	var notes [][]byte
	var read []int64
	for _, create := range []func(*testing.T, vfs.FS) (*leader, *storage.Disk){create, createRemembering} {
		fs := newFS(t)
		l, d := create(t, fs)
		l.write(3)
		l.must(l.records(announced)...)
		l.write(3)
		renew(t, d)
		l.write(100)
		fs.ResetStats()
		renew(t, d)
		read = append(read, fs.Stats().Read[path.Join(dir, segment.Name(0))])
		notes = append(notes, fileBytes(t, fs, "state"))
	}
	if !bytes.Equal(notes[0], notes[1]) || read[1] > read[0]/100 {
		t.Errorf("the notes differ, or the renewal has read %d bytes with the headers, and %d without", read[1], read[0])
	}
}

func TestTruncationForgetsTheRememberedHeaders(t *testing.T) {
	fs := newFS(t)
	l, d := createRemembering(t, fs)
	l.write(10)
	must(t, d.Truncate(5))
	l.gen++
	l.write(10) // at the positions of the truncated batches
	renew(t, d)
	if !openBothWays(t, fs).restored {
		t.Error("the note is unusable")
	}
}

func TestTruncationKeepsOnlyANoteBeforeIt(t *testing.T) {
	fs := newFS(t)
	_, d := logWithNote(t, fs)
	fs.ResetStats()
	must(t, d.Truncate(101))
	if read := fs.Stats().Read[path.Join(dir, segment.Name(0))]; read > d.State().Bytes/5 || !openBothWays(t, fs).restored {
		t.Errorf("the truncation read %d bytes, or has spoiled the note", read)
	}
	must(t, d.Truncate(100))
	if lag := d.NoteLag(basis); hasNote(fs) || lag.Written != d.State().SegmentBytes {
		t.Errorf("the note remains; the lag is %+v", lag)
	}
}

func TestOvertakenRenewalWritesNothing(t *testing.T) {
	for name, overtake := range map[string]func(*leader, *storage.Disk){
		"truncated": func(l *leader, d *storage.Disk) { must(t, d.Truncate(105)); l.gen++; l.write(10) },
		"sealed":    func(l *leader, _ *storage.Disk) { l.must(l.checkpoint(1)...) },
		"discarded": func(_ *leader, d *storage.Disk) { d.DiscardNote() },
	} {
		fs := newFS(t)
		l, d := logWithNote(t, fs)
		// As late as possible: only the file is yet to be written.
		n, err := d.RenewNote(basis, &digest{}, func(int64) error { overtake(l, d); return nil })
		if _, leftover := fs.Stat(notePath + vfs.TempSuffix); n != 0 || err != nil || leftover == nil {
			t.Errorf("%s: wrote %d bytes: %v", name, n, err)
		}
		if got := openBothWays(t, fs); got.restored != (name == "truncated") {
			t.Errorf("%s: replayed %+v", name, got)
		}
	}
}

func TestRenewalsRunConcurrentlyWithAllChanges(t *testing.T) {
	fs := newFS(t)
	l, d := create(t, fs)
	stop, stopped := make(chan struct{}), make(chan error)
	go func() {
		for {
			select {
			case <-stop:
				stopped <- nil
				return
			default:
				if _, err := d.RenewNote(basis, &digest{}, admitAll); err != nil {
					<-stop
					stopped <- err
					return
				}
			}
		}
	}()
	for i := range 60 {
		l.write(4)
		if i%20 == 19 {
			l.must(l.checkpoint(1)...)
		} else {
			must(t, d.Truncate(d.State().Length-uint64(i%4)))
			l.gen++
		}
		var noted, full digest
		must(t, errors.Join(d.ReplayFromNote(noted.replayer()), d.Replay(full.Replay)))
		if noted.sum != full.sum {
			t.Errorf("round %d: replayed %+v, want %+v", i, noted, full)
		}
	}
	err := d.Close()
	close(stop)
	must(t, errors.Join(err, <-stopped))
	openBothWays(t, fs)
}

// S2
func TestPowerCutAtAnyCallLeavesATrueNote(t *testing.T) {
	mem, rng, used := newFS(t), rand.New(rand.NewPCG(3, 4)), 0
	fs := faultfs.Wrap(mem)
	l, d := create(t, fs)
	l.write(3)
	renew(t, d)
	must(t, mem.SyncDir(dir))
	noteIsDurable := true
	fs.Add(&faultfs.Rule{Hook: func(c faultfs.Call) {
		for i := 0; i < 4 && c.Op.Mutates(); i++ {
			restored := openBothWays(t, mem.Crash(rng)).restored
			if noteIsDurable && !restored {
				t.Errorf("a power cut before %s has left neither the old note nor the new one", c.Op)
			}
			if restored {
				used++
			}
		}
	}})
	for round := range 3 {
		l.write(3)
		l.must(l.records(20, 20, 20)...)
		renew(t, d)
		noteIsDurable = false
		must(t, d.Truncate(d.State().Length-uint64(2+round*2)))
		l.gen++
		l.write(3)
		renew(t, d)
	}
	l.must(l.checkpoint(2)...)
	l.write(2)
	renew(t, d)
	if used == 0 {
		t.Error("no opening used a note")
	}
}

func TestFailedRenewalKeepsTheOldNote(t *testing.T) {
	for _, op := range []faultfs.Op{faultfs.Create, faultfs.WriteAt, faultfs.Sync, faultfs.Rename} {
		mem := newFS(t)
		fs := faultfs.Wrap(mem)
		l, d := logWithNote(t, fs)
		fs.Add(&faultfs.Rule{Ops: []faultfs.Op{op}, Err: syscall.EIO, Max: 1})
		if _, err := d.RenewNote(basis, &digest{}, admitAll); !errors.Is(err, syscall.EIO) {
			t.Errorf("%s: got %v", op, err)
		}
		l.write(1) // the log is not poisoned
		if got := openBothWays(t, mem); got.visited != 12 {
			t.Errorf("%s: replayed %+v", op, got)
		}
	}
}

func flip(t *testing.T, fs vfs.FS, pos int64) {
	t.Helper()
	f, err := fs.OpenFile(path.Join(dir, segment.Name(0)))
	must(t, err)
	b := make([]byte, 1)
	_, err = f.ReadAt(b, pos)
	must(t, err)
	_, err = f.WriteAt([]byte{b[0] ^ 1}, pos)
	must(t, errors.Join(err, f.Sync(), f.Close()))
}

func wantDamage(t *testing.T, what string, err error) {
	t.Helper()
	if _, ok := errors.AsType[*storage.CorruptError](err); !ok {
		t.Fatalf("%s: got %v, want damage", what, err)
	}
}

// R6
func TestDamageBeforeTheNoteIsFoundByAReadAndThenByOpen(t *testing.T) {
	fs := newFS(t)
	logWithNote(t, fs)
	flip(t, fs, 10_000)
	d, _, err := storage.OpenFromNote(options(fs), storage.Replayer{Basis: basis})
	must(t, err)
	_, err = readFrom(d, 0)
	wantDamage(t, "read", err)

	repaired := fs.Clone()
	_, err = inspect.Repair(repaired, dir, time.Unix(1e9, 0), new(storagetest.Checkpointer))
	if err != nil || hasNote(repaired) {
		t.Errorf("the note has survived a repair: %v", err)
	}

	d.DiscardNote()
	_, _, err = storage.OpenFromNote(options(fs.Crash(rand.New(rand.NewPCG(1, 1)))), storage.Replayer{Basis: basis})
	wantDamage(t, "open", err)
}

// R6
func TestDamageAfterTheNoteNeverEntersIt(t *testing.T) {
	fs := newFS(t)
	_, d := logWithNote(t, fs)
	flip(t, fs, d.State().Bytes-10_000)
	_, err := d.RenewNote(basis, &digest{}, admitAll)
	wantDamage(t, "renew", err)
	_, _, err = storage.OpenFromNote(options(fs), storage.Replayer{Basis: basis})
	wantDamage(t, "open", err)
	if hasNote(fs) {
		t.Error("the note remains")
	}
}

func TestNoteThatCannotBeLoadedIsRemoved(t *testing.T) {
	fs := newFS(t)
	_, d := logWithNote(t, fs)
	closed := fs.Clone()
	refusing := storage.Replayer{Basis: basis, Restore: func([]byte) error { return batch.ErrUnknownEntry }}
	_, _, err := storage.OpenFromNote(options(closed), refusing)
	for _, err := range []error{err, d.ReplayFromNote(refusing)} {
		if err == nil || errors.Is(err, batch.ErrUnknownEntry) { // which would close the shard
			t.Errorf("got %v", err)
		}
	}
	if hasNote(fs) || hasNote(closed) {
		t.Error("the note remains")
	}
}
