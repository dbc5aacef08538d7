// SPDX-License-Identifier: Apache-2.0

package storagetest_test

import (
	"bytes"
	"errors"
	"path"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/storage"
	"margay.dev/storage/internal/journal"
	"margay.dev/storage/segment"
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

// wantStamp checks whether the identity file records a journal, or its loss.
func (r *journalRig) wantStamp(journal bool) {
	r.t.Helper()
	if b := r.read("/data/identity.json"); bytes.Contains(b, []byte(`"journal`)) != journal {
		r.t.Fatalf("want a journal in the identity file: %v, got %s", journal, b)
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
	r.wantStamp(true)
	r.checkPowerCut()
}

func TestIdentityFileRecordsAJournalUntilACleanStop(t *testing.T) {
	r := newJournalRig(t, 1, 0)
	r.wantStamp(false)
	r.publish(r.shards[0], 1)
	r.cutPower()
	r.wantStamp(true)
	r.restart()
	r.wantStamp(false)
	r.publish(r.shards[0], 1)
	r.stop()
	r.wantStamp(false)
	if _, err := r.mem.Stat(journalPath); !errors.Is(err, storage.ErrNotExist) {
		t.Errorf("a clean stop left the journal (%v)", err)
	}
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

func TestClosingManyLogsBoundsTheirFlushes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newJournalRig(t, 40, 0)
		for _, s := range r.shards {
			r.publish(s, 1)
		}
		slow := r.countSyncs(segment.Suffix)
		slow.Hook = func(faultfs.Call) { time.Sleep(time.Second) }
		var closing sync.WaitGroup
		for _, s := range r.shards {
			closing.Go(func() { _ = s.log.Close() }) // the power cut checks the result
		}
		if synctest.Wait(); slow.Seen() != 16 {
			t.Errorf("%d segments are being flushed at once, want 16", slow.Seen())
		}
		closing.Wait()
		r.checkPowerCut()
	})
}

// The header's size rises with a frame. If that frame fails, a void can be written past that size.
func TestJournalGrowthKeepsAVoidPastItsRecordedSize(t *testing.T) {
	r := newJournalRig(t, 1, 0)
	s := r.shards[0]
	r.fs.Add(&faultfs.Rule{ // the first flush is that of the growth
		Ops: []faultfs.Op{faultfs.Sync}, Path: func(name string) bool { return name == journalPath }, Skip: 1, Max: 1, Err: errInjected,
	})
	r.publish(s, 1)
	r.must(r.truncate(s, 1))
	r.publish(s, 1)
	if stats := r.dir.Journal().Stats(); stats.Refused != 1 || stats.Entries != 1 {
		t.Fatalf("stats are %+v, want one failed entry and one flushed", stats)
	}
	r.checkPowerCut()
}
