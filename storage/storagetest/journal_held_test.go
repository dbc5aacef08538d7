// SPDX-License-Identifier: Apache-2.0

package storagetest_test

import (
	"strings"
	"sync"
	"testing"

	"margay.dev/storage/vfs/faultfs"
)

// newHoldingRig returns logs that hold their next appends, and a count of the writes to their segments.
func newHoldingRig(t *testing.T, shards int) (*journalRig, *faultfs.Rule) {
	t.Helper()
	r := newJournalRig(t, shards, 0)
	r.holds = true
	for _, s := range r.shards {
		r.publish(s, 1) // only a log whose last flush was shared holds anything
	}
	writes := &faultfs.Rule{Ops: []faultfs.Op{faultfs.WriteAt}, Path: func(name string) bool { return strings.HasSuffix(name, ".seg") }}
	r.fs.Add(writes)
	return r, writes
}

func TestHeldAppendsAreReadAndSurviveInTheJournal(t *testing.T) {
	r, writes := newHoldingRig(t, 1)
	s := r.shards[0]
	r.publish(s, 50)
	r.must(s.compare(s.log))
	r.checkPowerCut()
	if n := writes.Seen(); n != 0 {
		t.Errorf("50 small appends wrote the segment %d times, want 0", n)
	}
	r.dir.Journal().WriteBack()
	if n, used := writes.Seen(), r.dir.Journal().Stats().Bytes; n != 1 || used != 0 {
		t.Errorf("the write-back wrote %d times and left %d bytes in the journal, want 1 and 0", n, used)
	}
	r.checkPowerCut()
	r.publish(s, 5)
	r.restart()
}

func TestHeldTailIsBounded(t *testing.T) {
	r, writes := newHoldingRig(t, 1)
	r.publish(r.shards[0], 1000) // about 400 KiB
	if n := writes.Seen(); n < 3 || n > 6 {
		t.Errorf("the segment was written %d times, want once per 128 KiB", n)
	}
	r.must(r.shards[0].compare(r.shards[0].log))
}

func TestFailedWriteOfAHeldTailLosesNothing(t *testing.T) {
	r, _ := newHoldingRig(t, 1)
	s := r.shards[0]
	r.publish(s, 10)
	r.failOn(faultfs.WriteAt, ".seg", 1)
	r.dir.Journal().WriteBack()
	if !s.log.State().Poisoned {
		t.Fatal("the log is not poisoned")
	}
	r.must(s.compare(s.log))
	r.checkPowerCut()
	r.must(r.reopen(s))
}

func TestHeldTailIsReadDuringAppendsAndWriteBacks(t *testing.T) {
	r, _ := newHoldingRig(t, 1)
	s, done := r.shards[0], make(chan struct{})
	var running sync.WaitGroup
	repeat := func(f func() error) {
		running.Go(func() {
			for {
				select {
				case <-done:
					return
				default:
				}
				if err := f(); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	repeat(func() error {
		_, err := s.log.Flush()
		return err
	})
	repeat(func() error {
		length := s.log.State().Length
		_, err := s.log.Read(length-min(length, 3), length, 1<<20) // it verifies the checksums
		return err
	})
	r.publish(s, 500)
	close(done)
	running.Wait()
	r.must(s.compare(s.log))
	r.checkPowerCut()
}

func TestFlushLogsWritesOneFrameAndSkipsALogThatHangs(t *testing.T) {
	r, _ := newHoldingRig(t, 5)
	for _, s := range r.shards {
		r.must(r.append(s, 300))
	}
	hung := r.shards[0]
	entered, release, flushed := make(chan struct{}), make(chan struct{}), make(chan error)
	r.fs.Add(&faultfs.Rule{
		Ops: []faultfs.Op{faultfs.Sync}, Path: func(name string) bool { return name == r.segmentPath(hung) }, Max: 1,
		Hook: func(faultfs.Call) {
			close(entered)
			<-release
		},
	})
	go func() {
		_, err := hung.log.Flush()
		flushed <- err
	}()
	<-entered
	before := r.dir.Journal().Stats().Flushes
	r.flushAll()
	for i, s := range r.shards {
		if (s.acked == s.length()) != (s != hung) {
			t.Errorf("log %d has flushed %d of %d batches", i, s.acked, s.length())
		}
	}
	if n := r.dir.Journal().Stats().Flushes - before; n != 1 {
		t.Errorf("the journal was flushed %d times, want 1", n)
	}
	close(release)
	r.must(<-flushed)
	r.checkPowerCut()
}
