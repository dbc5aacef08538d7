// SPDX-License-Identifier: Apache-2.0

package storagetest_test

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"margay.dev/storage"
	"margay.dev/storage/storagetest"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/batch"
)

const journalPath = "/data/" + storage.JournalName

// journalRig is a data directory whose logs put every small flush in the journal.
type journalRig struct {
	t      *testing.T
	mem    *memfs.FS
	fs     *faultfs.FS
	dir    *storage.Dir
	bytes  int64 // size of the journal
	holds  bool  // the logs keep small appends in memory
	shards []*rigShard
	joined []func() // run by the next flush that waits for its frame
	logged bytes.Buffer
}

// rigShard is a log and the state that must survive a crash.
type rigShard struct {
	id      batch.LogID
	log     *storage.Disk
	w       *storagetest.Writer
	start   uint64        // the log may begin here or earlier
	written []batch.Batch // by sequence
	acked   uint64        // this length must survive
	clock   storage.Clock // nil if every flush is noted
}

func newJournalRig(t *testing.T, shards int, journalBytes int64) *journalRig {
	t.Helper()
	r := &journalRig{t: t, mem: memfs.New(nil), bytes: journalBytes}
	r.fs = faultfs.Wrap(r.mem)
	r.openDir()
	for i := range shards {
		s := &rigShard{id: batch.LogID{1, byte(i)}, w: storagetest.NewWriter()}
		r.shards = append(r.shards, s)
		r.create(s)
	}
	return r
}

func (r *journalRig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *journalRig) Atomically(f func()) { f() }

func (r *journalRig) Yield() {
	if len(r.joined) > 0 {
		next := r.joined[0]
		r.joined = r.joined[1:]
		next()
	}
}

func openData(fsys vfs.FS) (*storage.Dir, error) {
	return storage.OpenDir(fsys, "/data", storage.Identity{Node: "n", Cluster: "c"})
}

func (r *journalRig) openDir() {
	r.t.Helper()
	var err error
	r.dir, err = openData(r.fs)
	r.must(err)
	r.dir.Journal().Configure(storage.JournalOptions{
		Bytes: r.bytes, Sharers: 1, Scheduler: r, Logger: slog.New(slog.NewTextHandler(&r.logged, nil)),
	})
}

func (s *rigShard) options(d *storage.Dir) storage.Options {
	return storage.Options{
		FS: d.FS(), Dir: d.ShardDir(s.id, 0), ID: s.id, FlushNote: d.Marker(s.id, 0),
		Journal: d.Journal(), ShareFlushes: true, ZeroAhead: s.id[1]%2 == 1, Clock: s.clock,
	}
}

func (s *rigShard) length() uint64 { return uint64(len(s.written)) }

// rewind forgets the batches from a sequence onwards, and starts a new generation.
func (s *rigShard) rewind(length uint64) {
	if length < s.length() {
		s.w.Back(s.written[length])
	}
	s.written, s.acked = s.written[:length], min(s.acked, length)
	s.w.Generation++
}

func (r *journalRig) create(s *rigShard) {
	r.t.Helper()
	s.log = create(r.t, s.options(r.dir))
	r.must(r.roll(s))
	r.must(r.dir.SetMade(s.id, 0))
}

func (r *journalRig) roll(s *rigShard) error {
	s.w.Flushed = s.log.State().Flushed
	return r.add(s, s.w.Checkpoint(1, 10)[0])
}

func (r *journalRig) append(s *rigShard, size int) error {
	s.w.Flushed = s.log.State().Flushed
	return r.add(s, s.w.Record(size))
}

func (r *journalRig) add(s *rigShard, b batch.Batch) error {
	s.written = append(s.written, b)
	s.log.HoldSmallAppends(r.holds)
	err := s.log.Append(b)
	if state := s.log.State(); !state.Poisoned && state.Length < s.length() {
		s.rewind(state.Length)
	}
	return err
}

func (r *journalRig) flush(s *rigShard) error {
	length, err := s.log.FlushShared(s.log.Flush)
	if err == nil {
		s.acked = length
	}
	return err
}

// flushAll flushes all logs with one frame, as far as the journal serves them.
func (r *journalRig) flushAll() {
	var logs []*storage.Disk
	for _, s := range r.shards {
		logs = append(logs, s.log)
	}
	skipped := map[int]bool{}
	r.dir.Journal().FlushLogs(logs, func(i int) { skipped[i] = true })
	for i, s := range r.shards {
		if !skipped[i] {
			s.acked = s.length()
		}
	}
}

// publish appends and flushes records of 300 bytes, one at a time.
func (r *journalRig) publish(s *rigShard, records int) {
	r.t.Helper()
	for range records {
		r.must(r.append(s, 300))
		r.must(r.flush(s))
	}
}

func (r *journalRig) truncate(s *rigShard, length uint64) error {
	s.acked = min(s.acked, length)
	err := s.log.Truncate(length)
	if err == nil {
		s.rewind(length)
	}
	return err
}

// reopen closes a log and opens it again, at its flushed length if it was poisoned.
func (r *journalRig) reopen(s *rigShard) error {
	_ = s.log.Close() // a failure poisons the log
	o, state := s.options(r.dir), s.log.State()
	if state.Poisoned {
		o.CutTo = &state.Flushed
	}
	return r.open(s, o)
}

func (r *journalRig) open(s *rigShard, o storage.Options) error {
	l, _, err := storage.Open(o, nil)
	if err == nil {
		r.must(s.compare(l))
		s.log = l
		s.rewind(l.State().Length)
		s.acked = s.length()
	}
	return err
}

// restart leaves the process behind, as a kill does, and opens the directory and its logs again.
func (r *journalRig) restart() {
	r.t.Helper()
	r.mem.DropLocks()
	r.openDir()
	for _, s := range r.shards {
		r.must(r.open(s, s.options(r.dir)))
	}
}

func (r *journalRig) stop() {
	r.t.Helper()
	for _, s := range r.shards {
		r.must(s.log.Close())
	}
	r.must(r.dir.Close())
}

// cutPower replaces the disk with its flushed contents.
func (r *journalRig) cutPower() {
	r.mem = r.mem.Crash(nil)
	r.fs = faultfs.Wrap(r.mem)
}

// failOn makes the calls of one kind fail for the names that contain part.
func (r *journalRig) failOn(op faultfs.Op, part string, times int) {
	r.fs.Add(&faultfs.Rule{
		Ops: []faultfs.Op{op}, Path: func(name string) bool { return strings.Contains(name, part) }, Max: times, Err: errInjected,
	})
}

var errInjected = errors.New("disk fault")

// compare checks that a log has every acknowledged batch, and no batch that was truncated.
func (s *rigShard) compare(l *storage.Disk) error {
	state := l.State()
	if state.StartSequence > s.start || state.Length < s.acked || state.Length > s.length() {
		return fmt.Errorf("log %s has sequences %d to %d, but it starts at %d, %d were acknowledged and %d written",
			s.id, state.StartSequence, state.Length, s.start, s.acked, s.length())
	}
	var got []byte
	err := storage.Walk(l, state.StartSequence, state.Length, func(_ uint64, run []byte) error {
		got = append(got, run...)
		return nil
	})
	if err == nil && !bytes.Equal(got, slices.Concat(s.written[state.StartSequence:state.Length]...)) {
		err = fmt.Errorf("log %s has batches other than those written", s.id)
	}
	return err
}

// recoverFrom starts on a disk, and checks every log.
func (r *journalRig) recoverFrom(disk vfs.FS) error {
	d, err := openData(disk)
	if err != nil {
		return err
	}
	for _, s := range r.shards {
		l, _, err := storage.Open(s.options(d), nil)
		if err == nil {
			err = s.compare(l)
		}
		if err != nil && (s.acked > 0 || !errors.Is(err, storage.ErrNotExist)) {
			return err
		}
	}
	lost, _ := disk.List("/data/lost")
	if slices.ContainsFunc(lost, func(name string) bool { return strings.Contains(name, "journal") }) {
		return fmt.Errorf("the replay could not apply entries: lost/ has %v", lost)
	}
	return nil
}

// checkPowerCut checks what a power cut would leave now.
func (r *journalRig) checkPowerCut() {
	r.t.Helper()
	r.must(r.recoverFrom(r.mem.Crash(nil)))
}

func (r *journalRig) read(name string) []byte {
	r.t.Helper()
	b, err := vfs.ReadFile(r.mem, name, 1<<30)
	r.must(err)
	return b
}
