// SPDX-License-Identifier: Apache-2.0

package storagetest_test

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/storage"
	"margay.dev/storage/inspect"
	"margay.dev/storage/internal/journal"
	"margay.dev/storage/segment"
	"margay.dev/storage/storagetest"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/batch"
)

// frameByte returns where a frame begins if those before it take one sector each, as the rig's do.
func frameByte(frame int) int { return journal.RingOffset + frame*journal.Sector }

// changeJournal edits the journal of a stopped directory.
func (r *journalRig) changeJournal(change func(file []byte)) {
	r.t.Helper()
	file := r.read(journalPath)
	change(file)
	r.must(vfs.WriteFile(r.mem, journalPath, file))
}

// destroyFrames zeroes the frames from one index up to another.
func (r *journalRig) destroyFrames(from, to int) {
	r.t.Helper()
	r.changeJournal(func(file []byte) { clear(file[frameByte(from):frameByte(to)]) })
}

func (r *journalRig) useDisk(disk *memfs.FS) {
	r.mem, r.fs = disk, faultfs.Wrap(disk)
}

// repairLoss repairs a shard, and returns the offset from which it reports a loss. It checks that the
// records before that offset are those that were written.
func (r *journalRig) repairLoss(s *rigShard) (lostFrom uint64) {
	r.t.Helper()
	done, err := inspect.Repair(r.mem, r.dir.ShardDir(s.id, 0), time.Unix(1, 0), new(storagetest.Checkpointer))
	if err != nil || len(done.Losses) != 1 || done.Losses[0].ToOffset < s.w.Offset {
		r.t.Fatalf("the repair returned %+v, %v", done, err)
	}
	r.wantSegment(s, done.Losses[0].FromSequence)
	return done.Losses[0].FromOffset
}

// wantSegment checks that a shard's first segment holds exactly its first batches.
func (r *journalRig) wantSegment(s *rigShard, length uint64) {
	r.t.Helper()
	got := bytes.TrimRight(r.read(r.segmentPath(s))[segment.HeaderSize:], "\x00")
	if !bytes.Equal(got, bytes.TrimRight(slices.Concat(s.written[:length]...), "\x00")) {
		r.t.Fatalf("the segment of log %s does not hold its first %d batches", s.id, length)
	}
}

func TestFlippedBitInTheJournalLosesNothing(t *testing.T) {
	r := newJournalRig(t, 3, 8<<10) // the last log stays idle
	a, b := r.shards[0], r.shards[1]
	r.publish(a, 2)
	r.publish(b, 1)
	r.must(r.truncate(a, 2)) // a void
	r.publish(a, 1)
	r.must(r.append(a, 10))
	r.must(r.append(b, 10))
	r.joined = []func(){func() { r.must(r.flush(b)) }}
	r.must(r.flush(a)) // the last frame, which no later one proves, has both logs
	r.cutPower()
	base, end := r.mem, frameByte(7)
	if last := bytes.LastIndex(r.read(journalPath), []byte("MGJF")); last != frameByte(5) {
		t.Fatalf("the last frame is at byte %d", last)
	}
	// TestEveryFlippedBitIsCorrected has each bit of each byte.
	for at := range end {
		if at >= 64 && at < journal.RingOffset && at%64 != 0 { // unused
			continue
		}
		r.useDisk(base.Crash(nil))
		r.changeJournal(func(file []byte) { file[at] ^= 1 << (at % 8) })
		if err := r.recoverFrom(r.mem); err != nil {
			t.Fatalf("byte %d: %v", at, err)
		}
	}

	r.useDisk(base)
	r.changeJournal(func(file []byte) { file[frameByte(0)+100] ^= 1 })
	r.openDir()
	if !strings.Contains(r.logged.String(), "corrected flipped bits") {
		t.Errorf("the log says: %s", &r.logged)
	}
}

func TestDestroyedFrameSparesTheOtherShards(t *testing.T) {
	r := newJournalRig(t, 4, 0)
	hit, spared, voided, early := r.shards[0], r.shards[1], r.shards[2], r.shards[3]
	for _, s := range r.shards {
		r.publish(s, 1)
	}
	r.publish(hit, 3) // frames 4 to 6
	r.publish(spared, 2)
	r.must(r.roll(voided))
	r.cutPower()
	r.destroyFrames(4, 5)

	for _, s := range r.shards {
		report, err := inspect.Read(r.mem, r.dir.ShardDir(s.id, 0), inspect.Options{})
		if err != nil || report.Sound != (s == spared || s == voided) || (s == spared && report.Segments[0].Records != 3) {
			t.Fatalf("verify reports %+v (%v)", report, err)
		}
	}
	rng := rand.New(rand.NewPCG(1, 2))
	r.fs.Add(beforeEachChange(func() {
		d, err := openData(r.mem.Crash(rng))
		r.must(err)
		for _, s := range r.shards {
			l, _, err := storage.Open(s.options(d), nil)
			if err == nil {
				r.must(s.compare(l))
			} else if _, ok := errors.AsType[*storage.CorruptError](err); !ok {
				t.Fatal(err)
			}
		}
	}))
	r.openDir()
	r.cutPower()
	r.openDir()
	for _, s := range []*rigShard{spared, voided} {
		r.must(r.open(s, s.options(r.dir)))
		r.must(s.log.Close())
	}
	for _, s := range []*rigShard{hit, early} { // the destroyed frame may have been either's
		r.wantDamage(s, "journal was damaged")
	}
	r.must(r.dir.Close())
	if from := r.repairLoss(early); from != 1 {
		t.Errorf("log %s lost the offsets from %d, want 1", early.id, from)
	}
	// R9: the batches after the destroyed one return to the log.
	done, err := inspect.Repair(r.mem, r.dir.ShardDir(hit.id, 0), time.Unix(1, 0), new(storagetest.Checkpointer))
	if err != nil || len(done.Losses) != 2 || done.Losses[0].ToOffset != 2 || done.Losses[1].FromOffset != 4 || len(done.Kept) > 0 {
		t.Fatalf("the repair returned %+v, %v", done, err)
	}
	r.openDir()
	repaired, _ := open(t, hit.options(r.dir))
	if got, err := repaired.Read(3, 5, 1<<20); err != nil || !bytes.Equal(got, slices.Concat(hit.written[3:]...)) {
		t.Errorf("the log lacks the batches after the hole: %v", err)
	}

	named := fmt.Sprintf("log=%s shard=0 lost_from_offset=1 kept_from_offset=2 kept_to_offset=4", hit.id)
	if !strings.Contains(r.logged.String(), named) {
		t.Errorf("the log does not name the loss: %s", &r.logged)
	}
	kept := r.read("/data/lost/" + hit.id.String() + "-0-1-3-5-journal.tail/" + segment.Name(3))
	if !bytes.Equal(kept[segment.HeaderSize:], slices.Concat(hit.written[3:]...)) {
		t.Error("lost/ does not have the batches after the hole")
	}
}

// After a kill, the segments have the destroyed frame's bytes, but have not flushed them.
func TestSalvageFlushesWhatTheSegmentAlreadyHas(t *testing.T) {
	r := newJournalRig(t, 1, 0)
	r.publish(r.shards[0], 4)
	r.destroyFrames(1, 2)
	r.mem.DropLocks()
	r.openDir()
	r.cutPower()
	r.restart()
}

func TestDestroyedJournalSparesShardsThatDidNotDependOnIt(t *testing.T) {
	r := newJournalRig(t, 4, 0)
	busy, writtenBack, resumed := r.shards[0], r.shards[1], r.shards[2] // the fourth stays idle
	r.publish(writtenBack, 2)
	r.publish(resumed, 2)
	r.dir.Journal().WriteBack()
	r.publish(busy, 1)
	r.failOn(faultfs.Sync, journalPath, 1) // the failed flush loses the change to the filter
	r.publish(resumed, 1)
	for range 40 { // until the journal is used again
		r.publish(resumed, 1)
	}
	r.publish(busy, 1)
	r.must(r.roll(busy))
	r.publish(busy, 1)
	r.cutPower()
	r.changeJournal(func(file []byte) { clear(file[journal.RingOffset:]) })
	marked := func(s *rigShard) bool { return s == busy || s == resumed }
	for _, s := range r.shards {
		if report, err := inspect.Read(r.mem, r.dir.ShardDir(s.id, 0), inspect.Options{}); err != nil || report.Sound == marked(s) {
			t.Errorf("verify reports %+v (%v)", report, err)
		}
	}
	r.openDir()
	for _, s := range r.shards {
		if marked(s) {
			r.wantDamage(s, "journal was damaged")
		} else {
			r.must(r.open(s, s.options(r.dir)))
		}
	}
}

func TestDestroyedFilterSparesNoShard(t *testing.T) {
	r := newJournalRig(t, 1, 0)
	r.publish(r.shards[0], 3)
	r.cutPower()
	r.changeJournal(func(file []byte) { clear(file[journal.Sector:frameByte(1)]) })
	r.openDir()
	r.wantDamage(r.shards[0], "journal was damaged")
}

func TestSalvageContinuesThroughAChangeOfLeader(t *testing.T) {
	r := newJournalRig(t, 2, 0)
	s := r.shards[1]
	r.publish(r.shards[0], 1)
	r.publish(s, 2)
	s.w.Generation++
	r.publish(s, 2)
	r.cutPower()
	r.destroyFrames(0, 1)
	r.openDir()
	r.must(r.open(s, s.options(r.dir)))
}

func TestInterruptedSalvageMarksNoWholeShard(t *testing.T) {
	r := newJournalRig(t, 2, 0)
	s := r.shards[1]
	r.publish(r.shards[0], 1)
	r.publish(s, 2)
	r.cutPower()
	r.destroyFrames(0, 1)
	rng := rand.New(rand.NewPCG(1, 2))
	r.fs.Add(beforeEachChange(func() {
		d, err := openData(r.mem.Crash(rng))
		r.must(err)
		l, _, err := storage.Open(s.options(d), nil)
		r.must(err)
		r.must(s.compare(l))
	}))
	r.openDir()
}

func TestFrameWithAFlippedBitProvesTheOneBefore(t *testing.T) {
	r := newJournalRig(t, 1, 0)
	s := r.shards[0]
	r.publish(s, 3)
	r.cutPower()
	r.destroyFrames(1, 2)
	r.changeJournal(func(file []byte) { file[frameByte(2)] ^= 1 })
	r.openDir()
	r.wantDamage(s, "journal was damaged")
}

func TestDestroyedHeaderKeepsTheFrames(t *testing.T) {
	r := newJournalRig(t, 1, 8<<10)
	s := r.shards[0]
	for range 3 { // the ring wraps, and keeps frames from before its start
		r.dir.Journal().WriteBack()
		r.publish(s, 7)
	}
	r.cutPower()
	r.changeJournal(func(file []byte) { clear(file[:journal.Sector]) })
	r.openDir()
	r.wantDamage(s, "journal was damaged")
	r.must(r.dir.Close())
	if from := r.repairLoss(s); from != 21 {
		t.Errorf("the log lost the offsets from %d, want 21", from)
	}
}

// In each case, frames 0 to 2 hold batches that are truncated, and frame 3 is their void.
func TestSalvageNeverMixesHistories(t *testing.T) {
	for name, c := range map[string]struct {
		after     func(*journalRig, *rigShard)
		destroyTo int
		length    uint64
		whole     bool
	}{
		"new batches in the journal": {
			after:     func(r *journalRig, s *rigShard) { r.publish(s, 2) },
			destroyTo: 4, length: 3, whole: true,
		},
		"a new batch in the segment": {
			after: func(r *journalRig, s *rigShard) {
				r.must(r.append(s, 300))
				_, err := s.log.Flush()
				r.must(err)
			},
			destroyTo: 4, length: 2,
		},
		"new batches that end where the old ones did are destroyed too": {
			after:     func(r *journalRig, s *rigShard) { r.publish(s, 4) },
			destroyTo: 7, length: 1,
		},
		"a new segment": {
			after:     func(r *journalRig, s *rigShard) { r.must(r.roll(s)) },
			destroyTo: 4, length: 1,
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newJournalRig(t, 1, 0)
			s := r.shards[0]
			r.publish(s, 3)
			r.must(r.truncate(s, 1))
			c.after(r, s)
			r.cutPower()
			r.destroyFrames(3, c.destroyTo)
			r.openDir()
			r.wantSegment(s, c.length)
			if c.whole {
				r.must(r.open(s, s.options(r.dir)))
			} else {
				r.wantDamage(s, "journal was damaged")
			}
		})
	}
}

// Whatever is destroyed, a log either opens with all acknowledged batches or is reported as damaged.
func TestRandomJournalDamageIsNeverSilent(t *testing.T) {
	opened, marked := 0, 0
	for seed := range uint64(150) {
		rng := rand.New(rand.NewPCG(seed, 3))
		r := newJournalRig(t, 3, 16<<10)
		for range 40 {
			s := r.shards[rng.IntN(len(r.shards))]
			switch rng.IntN(12) {
			case 0:
				if last := s.written[s.length()-1]; !last.IsCheckpoint() {
					r.must(r.truncate(s, s.length()-1))
				}
			case 1:
				r.must(r.roll(s))
			case 2:
				r.dir.Journal().WriteBack()
			default:
				r.publish(s, 1)
			}
		}
		r.dir.Journal().WriteBack()
		for _, s := range slices.Concat(r.shards, r.shards) {
			r.publish(s, 1)
			if rng.IntN(3) == 0 {
				r.must(r.truncate(s, s.length()-1))
			}
		}
		r.publish(r.shards[0], 1)
		r.must(r.roll(r.shards[0])) // proves every frame, so none can pass for a torn tail
		r.useDisk(r.mem.Crash(rng))
		r.changeJournal(func(file []byte) {
			at := rng.IntN(len(file)/journal.Sector) * journal.Sector
			clear(file[at:min(at+journal.Sector<<rng.IntN(4), len(file))])
		})
		r.openDir()
		for _, s := range r.shards {
			l, _, err := storage.Open(s.options(r.dir), nil)
			if _, ok := errors.AsType[*storage.CorruptError](err); ok {
				marked++
				continue
			}
			if err == nil {
				err = s.compare(l)
			}
			if err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
			opened++
		}
	}
	if opened == 0 || marked == 0 {
		t.Errorf("%d logs opened and %d were marked", opened, marked)
	}
}

func TestReadJournalListsTheBatchesAroundDamage(t *testing.T) {
	r := newJournalRig(t, 2, 0)
	a, b := r.shards[0], r.shards[1]
	r.publish(a, 3)
	r.publish(b, 1)
	r.must(r.roll(b))
	r.cutPower()
	r.destroyFrames(1, 2)
	r.changeJournal(func(file []byte) { file[frameByte(2)+200] ^= 8 })
	report, err := inspect.ReadJournal(r.mem, journalPath)
	r.must(err)
	var got []batch.Batch
	for _, x := range report.Batches {
		got = append(got, x.Batch)
		if x.Voided != (x.Log == b.id) {
			t.Errorf("batch %d of log %s: voided is %t", x.Batch.Sequence(), x.Log, x.Voided)
		}
	}
	if !bytes.Equal(slices.Concat(got...), slices.Concat(a.written[1], a.written[3], b.written[1])) {
		t.Errorf("read %d batches, or other ones than those written", len(got))
	}
	if !slices.Equal(report.Unreadable, []int64{int64(frameByte(1))}) || !slices.Equal(report.Corrected, []int64{int64(frameByte(2))}) {
		t.Errorf("unreadable: %v, corrected: %v", report.Unreadable, report.Corrected)
	}
	if _, err := inspect.ReadJournal(r.mem, r.segmentPath(a)); !errors.Is(err, storage.ErrInvalid) {
		t.Errorf("reading a segment as a journal returned %v", err)
	}
}
