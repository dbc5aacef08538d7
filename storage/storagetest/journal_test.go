// SPDX-License-Identifier: Apache-2.0

package storagetest_test

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"path"
	"strings"
	"sync"
	"testing"
	"time"

	"margay.dev/storage"
	"margay.dev/storage/inspect"
	"margay.dev/storage/internal/journal"
	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
)

func (r *journalRig) countSyncs(part string) *faultfs.Rule {
	rule := &faultfs.Rule{Ops: []faultfs.Op{faultfs.Sync}, Path: func(name string) bool { return strings.Contains(name, part) }}
	r.fs.Add(rule)
	return rule
}

func (r *journalRig) segmentPath(s *rigShard) string {
	return path.Join(r.dir.ShardDir(s.id, 0), segment.Name(0))
}

func (r *journalRig) wantFormat(version string) {
	r.t.Helper()
	if b := r.read("/data/identity.json"); !bytes.Contains(b, []byte(`"format_version": `+version+",")) {
		r.t.Fatalf("want format version %s in %s", version, b)
	}
}

func (r *journalRig) wantDamage(s *rigShard, reason string) {
	r.t.Helper()
	_, _, err := storage.Open(s.options(r.dir), nil)
	if damage, ok := errors.AsType[*storage.CorruptError](err); !ok || !strings.Contains(damage.Reason, reason) {
		r.t.Fatalf("open returned %v, want damage that mentions %q", err, reason)
	}
}

func TestOneJournalFlushCommitsManyLogs(t *testing.T) {
	r := newJournalRig(t, 20, 0)
	r.publish(r.shards[0], 1) // creates the journal
	syncs := r.countSyncs("")
	for _, s := range r.shards {
		r.must(r.append(s, 100))
		r.joined = append(r.joined, func() { r.must(r.flush(s)) })
	}
	r.Yield()
	if syncs.Seen() != 1 {
		t.Errorf("20 logs needed %d flushes", syncs.Seen())
	}
	r.checkPowerCut()
}

func TestLoneLogsAndLargeWritesSkipTheJournal(t *testing.T) {
	r := newJournalRig(t, 1, 0)
	s := r.shards[0]
	r.must(r.append(s, 10))
	r.must(r.append(s, 100<<10))
	r.must(r.append(s, 10))
	r.must(r.flush(s))
	r.checkPowerCut()
	r.stop()
	r.openDir()
	r.dir.Journal().Configure(storage.JournalOptions{})
	r.must(r.open(s, s.options(r.dir)))
	r.publish(s, 20)
	if _, err := r.mem.Stat(journalPath); !errors.Is(err, storage.ErrNotExist) {
		t.Errorf("a journal was created (%v)", err)
	}
}

// A leader appends while its flush is running.
func TestAppendDuringAFlushIsInTheNextEntry(t *testing.T) {
	r := newJournalRig(t, 1, 0)
	s := r.shards[0]
	r.must(r.append(s, 100))
	r.joined = append(r.joined, func() { r.must(r.append(s, 200)) })
	r.must(r.flush(s))
	if s.acked != 2 {
		t.Fatalf("the flush covers %d batches, want 2", s.acked)
	}
	r.publish(s, 1)
	if stats := r.dir.Journal().Stats(); stats.Entries != 2 {
		t.Errorf("stats are %+v, want 2 entries", stats)
	}
	r.checkPowerCut()
}

func TestJournalIsReusedAfterAWriteBack(t *testing.T) {
	r := newJournalRig(t, 2, 16<<10)
	j := r.dir.Journal()
	r.publish(r.shards[0], 1)
	for range 200 {
		r.publish(r.shards[1], 1)
		select {
		case <-j.Due():
			j.WriteBack()
		default:
		}
		r.checkPowerCut()
	}
	if stats, size := j.Stats(), len(r.read(journalPath)); stats.Entries != 201 || size > journal.RingOffset+16<<10 {
		t.Errorf("stats are %+v and the file has %d bytes", stats, size)
	}
	if j.WriteBack(); j.Stats().Bytes != 0 {
		t.Errorf("a write-back left %+v", j.Stats())
	}
}

func TestFullJournalKeepsItsEntriesAndTakesVoids(t *testing.T) {
	r := newJournalRig(t, 8, 16<<10)
	for range 10 {
		for _, s := range r.shards {
			r.publish(s, 1)
			r.checkPowerCut()
		}
	}
	if stats := r.dir.Journal().Stats(); stats.Refused == 0 {
		t.Fatalf("the journal never filled up: %+v", stats)
	}
	for _, s := range r.shards {
		r.must(r.truncate(s, 2))
		r.checkPowerCut()
	}
}

func TestJournalOnAFullDisk(t *testing.T) {
	r := newJournalRig(t, 3, 0)
	r.mem.SetCapacity(r.mem.Used() + 1<<20)
	for _, s := range r.shards {
		r.publish(s, 3)
	}
	r.mem.SetCapacity(r.mem.Used())
	var err error
	for s := r.shards[0]; err == nil; {
		if err = r.append(s, 300); err == nil {
			r.must(r.flush(s))
		}
	}
	if stats := r.dir.Journal().Stats(); !errors.Is(err, storage.ErrFull) || stats.Refused == 0 {
		t.Fatalf("the append returned %v; stats are %+v", err, stats)
	}
	r.must(r.shards[2].log.Close())
	r.must(r.dir.RemoveLog(r.shards[2].id)) // its void needs no space
	r.shards = r.shards[:2]
	r.mem.SetCapacity(r.mem.Used())
	r.restart()
	r.checkPowerCut()
}

func TestFailedJournalFlushFallsBackToTheSegments(t *testing.T) {
	r := newJournalRig(t, 1, 0)
	s := r.shards[0]
	r.publish(s, 2)
	r.failOn(faultfs.Sync, storage.JournalName, 0)
	r.publish(s, 1)
	r.checkPowerCut()
	if !strings.Contains(r.logged.String(), "cannot write the journal") {
		t.Errorf("the failure was not logged: %s", &r.logged)
	}
	if err := s.log.Truncate(2); !errors.Is(err, errInjected) || s.log.State().Length != s.length() {
		t.Fatalf("a truncation without a durable void returned %v", err)
	}
	r.fs.Clear()
	r.must(r.truncate(s, 2))
	r.checkPowerCut()
}

// A frame whose flush failed may be on the disk.
func TestEntryOfAFailedFlushIsVoidedToo(t *testing.T) {
	r := newJournalRig(t, 2, 0)
	s := r.shards[1]
	r.publish(r.shards[0], 1)
	r.failOn(faultfs.Sync, storage.JournalName, 1)
	r.publish(s, 1)
	r.must(r.truncate(s, 1))
	r.restart()
}

func TestSegmentIsRewrittenAfterItsFlushFails(t *testing.T) {
	for name, then := range map[string]func(*journalRig, *rigShard){
		"reopened": func(r *journalRig, s *rigShard) { r.must(r.reopen(s)) },
		"stopped":  func(r *journalRig, _ *rigShard) { r.stop() },
		"set aside": func(r *journalRig, s *rigShard) {
			r.must(s.log.Close())
			r.must(r.dir.SetAside(s.id, 0, 1))
			r.cutPower()
			r.must(r.mem.Rename("/data/lost/"+s.id.String()+"-0-1", r.dir.ShardDir(s.id, 0)))
			r.restart()
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newJournalRig(t, 2, 16<<10)
			s := r.shards[0]
			r.publish(s, 3)
			r.failOn(faultfs.Sync, s.id.String(), 0)
			for range 40 { // the entries must survive a lap's worth of writes
				r.dir.Journal().WriteBack()
				r.publish(r.shards[1], 1)
			}
			if !s.log.State().Poisoned {
				t.Fatal("the log is not poisoned")
			}
			r.checkPowerCut()
			r.fs.Clear()
			then(r, s)
			r.checkPowerCut()
		})
	}
}

func TestRemovalsVoidTheJournal(t *testing.T) {
	r := newJournalRig(t, 3, 0)
	for _, s := range r.shards {
		r.publish(s, 2)
		r.must(s.log.Close())
		s.rewind(0)
	}
	r.must(r.dir.RemoveShard(r.shards[0].id, 0))
	r.must(r.dir.SetAside(r.shards[1].id, 0, 1))
	r.must(r.dir.RemoveLog(r.shards[2].id))
	r.checkPowerCut()
}

func TestFailedReplayAffectsOnlyItsShard(t *testing.T) {
	r := newJournalRig(t, 2, 0)
	bad, good := r.shards[0], r.shards[1]
	r.publish(bad, 3)
	r.publish(good, 3)
	r.cutPower()
	r.failOn(faultfs.WriteAt, bad.id.String(), 0)
	r.openDir()
	if err := r.open(bad, bad.options(r.dir)); !errors.Is(err, errInjected) {
		t.Fatalf("open returned %v", err)
	}
	r.must(r.open(good, good.options(r.dir)))
	r.must(r.truncate(good, 2))
	r.publish(good, 1)
	r.must(good.log.Close())
	r.must(r.dir.Close())
	r.wantFormat("2")
	r.checkPowerCut()
}

func TestOlderReleasesAreRefusedWhileThereIsAJournal(t *testing.T) {
	r := newJournalRig(t, 1, 0)
	r.wantFormat("1")
	r.publish(r.shards[0], 1)
	r.cutPower()
	r.wantFormat("2")
	r.restart()
	r.wantFormat("1")
	r.publish(r.shards[0], 1)
	r.stop()
	r.wantFormat("1")
	if _, err := r.mem.Stat(journalPath); !errors.Is(err, storage.ErrNotExist) {
		t.Errorf("a clean stop left the journal (%v)", err)
	}
	r.checkPowerCut()
}

func TestDamagedJournalMarksEveryCopy(t *testing.T) {
	flip := func(at int) func([]byte) []byte {
		return func(b []byte) []byte {
			b[at] ^= 1
			return b
		}
	}
	for name, damage := range map[string]func([]byte) []byte{
		"frame body":   flip(journal.RingOffset + 100),
		"frame header": flip(journal.RingOffset + 16),
		"file header":  flip(40),
		"shortened":    func(b []byte) []byte { return b[:journal.RingOffset+journal.Sector] },
		"missing":      nil,
		"of another directory": func([]byte) []byte {
			other := newJournalRig(t, 1, 0)
			other.publish(other.shards[0], 1)
			return other.read(journalPath)
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newJournalRig(t, 2, 0)
			r.publish(r.shards[0], 3)
			r.publish(r.shards[1], 3)
			r.cutPower()
			if damage == nil {
				r.must(errors.Join(r.mem.Remove(journalPath), r.mem.SyncDir("/data")))
			} else {
				r.must(vfs.WriteFile(r.mem, journalPath, damage(r.read(journalPath))))
			}
			if report, err := inspect.Read(r.mem, r.dir.ShardDir(r.shards[0].id, 0), inspect.Options{}); err != nil || report.Sound {
				t.Errorf("verify found no damage (%v)", err)
			}
			rng := rand.New(rand.NewPCG(1, 2))
			r.fs.Add(beforeEachChange(func() {
				if _, ok := errors.AsType[*storage.CorruptError](r.recoverFrom(r.mem.Crash(rng))); !ok {
					t.Fatal("a power cut during the start hid the damage")
				}
			}))
			r.openDir()
			r.must(r.dir.Close())
			r.cutPower()
			r.wantFormat("2")
			if lost, _ := r.mem.List("/data/lost"); damage != nil && len(lost) != 1 || !strings.Contains(r.logged.String(), "log repair") {
				t.Errorf("lost/ has %v, and the log says: %s", lost, &r.logged)
			}
			r.openDir()
			for _, s := range r.shards {
				r.wantDamage(s, "journal was damaged or missing")
			}
			r.must(r.dir.Close())
			r.checkRepair()
		})
	}
}

// checkRepair repairs every log, and checks that none reuses an acknowledged offset.
func (r *journalRig) checkRepair() {
	r.t.Helper()
	for _, s := range r.shards {
		done, err := inspect.Repair(r.mem, r.dir.ShardDir(s.id, 0), time.Unix(1, 0))
		if err != nil || len(done.Losses) != 1 {
			r.t.Fatalf("the repair returned %+v, %v", done, err)
		}
	}
	r.cutPower()
	r.openDir()
	for _, s := range r.shards {
		s.log, _ = open(r.t, s.options(r.dir))
		if next := s.log.State().NextOffset; next < s.w.Offset {
			r.t.Errorf("the log resumes at offset %d, but %d were used", next, s.w.Offset)
		}
	}
	r.stop()
	r.wantFormat("1")
}

// If damage to a void passed for a torn tail, the truncated batches would overwrite newer ones.
func TestDamagedVoidIsNoTornTail(t *testing.T) {
	r := newJournalRig(t, 1, 0)
	s := r.shards[0]
	r.publish(s, 3)
	r.must(r.truncate(s, 1))
	r.cutPower()
	file := r.read(journalPath)
	file[bytes.LastIndex(file, []byte("MGJF"))+40] ^= 1
	r.must(vfs.WriteFile(r.mem, journalPath, file))
	r.openDir()
	r.wantDamage(s, "journal was damaged")
}

func TestEntriesOfALostSegmentAreKept(t *testing.T) {
	for _, shorten := range []bool{false, true} {
		r := newJournalRig(t, 2, 0)
		s := r.shards[0]
		r.publish(s, 1)
		r.dir.Journal().WriteBack()
		r.publish(s, 2)
		r.cutPower()
		r.must(vfs.WriteFile(r.mem, r.dir.Marker(s.id, 0), nil)) // the note is not flushed
		name := r.segmentPath(s)
		if shorten {
			r.must(vfs.WriteFile(r.mem, name, r.read(name)[:segment.HeaderSize+len(s.written[0])]))
		} else {
			r.must(r.mem.Remove(name))
		}
		r.openDir()
		r.cutPower()
		r.openDir()
		if shorten {
			r.wantDamage(s, "up to sequence 4 were flushed")
		}
		kept := r.read("/data/lost/" + s.id.String() + "-0-1-2-4-journal.tail/" + segment.Name(2))
		if !bytes.HasSuffix(kept, append(bytes.Clone(s.written[2]), s.written[3]...)) {
			t.Error("lost/ does not have the entries")
		}
		r.must(r.open(r.shards[1], r.shards[1].options(r.dir)))
	}
}

// The journal's flushes write no flush note, so the replay must.
func TestReplayRaisesTheFlushNote(t *testing.T) {
	r := newJournalRig(t, 1, 0)
	s := r.shards[0]
	r.publish(s, 3)
	r.cutPower()
	r.openDir()
	r.must(vfs.WriteFile(r.mem, r.segmentPath(s), r.read(r.segmentPath(s))[:segment.HeaderSize+len(s.written[0])]))
	r.wantDamage(s, "up to sequence 4 were flushed")
}

func TestOfflineToolsSeeTheJournal(t *testing.T) {
	r := newJournalRig(t, 2, 0)
	for _, s := range r.shards {
		r.publish(s, 3)
	}
	r.cutPower()
	changes := 0
	readOnly := faultfs.Wrap(r.mem, beforeEachChange(func() { changes++ }))
	for _, s := range r.shards {
		dir := r.dir.ShardDir(s.id, 0)
		report, err := inspect.Read(readOnly, dir, inspect.Options{})
		if err != nil || len(report.Problems) > 0 || report.Segments[0].Records != 3 {
			t.Fatalf("the report is %+v (%v)", report, err)
		}
		if plan, err := inspect.Plan(readOnly, dir); err != nil || len(plan.Losses) > 0 || changes > 0 {
			t.Fatalf("the plan is %+v (%v), after %d changes", plan, err, changes)
		}
	}

	// The repair truncates the segment, so a later replay must not write to it.
	s, other := r.shards[0], r.shards[1]
	file := r.read(r.segmentPath(s))
	file[segment.HeaderSize+20] ^= 1
	r.must(vfs.WriteFile(r.mem, r.segmentPath(s), file))
	r.shards = r.shards[:1]
	r.checkRepair()
	r.shards[0] = other
	r.checkPowerCut()
}

func TestJournalUnderConcurrentLogs(t *testing.T) {
	r := newJournalRig(t, 12, 64<<10)
	j := r.dir.Journal()
	j.Configure(storage.JournalOptions{Bytes: 64 << 10, Sharers: 1})
	var logs, writeBack sync.WaitGroup
	done := make(chan struct{})
	writeBack.Go(func() {
		for {
			select {
			case <-j.Due():
				j.WriteBack()
			case <-done:
				return
			}
		}
	})
	for _, s := range r.shards {
		logs.Go(func() {
			for i := 1; i <= 200; i++ {
				err := errors.Join(r.append(s, 100), r.flush(s))
				if i%30 == 0 {
					err = errors.Join(err, r.truncate(s, s.length()-2), r.roll(s))
				}
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	logs.Wait()
	close(done)
	writeBack.Wait()
	if j.Stats().Entries == 0 {
		t.Error("no flush used the journal")
	}
	r.checkPowerCut()
}
