// SPDX-License-Identifier: Apache-2.0

package storagetest_test

import (
	"bytes"
	"errors"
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
)

func TestDamagedJournalMarksEveryCopy(t *testing.T) {
	flip := func(at int) func([]byte) []byte {
		return func(b []byte) []byte {
			b[at] ^= 3 // one bit would be corrected
			return b
		}
	}
	for name, damage := range map[string]func([]byte) []byte{
		"frame body":   flip(frameByte(4) + 100),
		"frame header": flip(frameByte(4) + 16),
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
			r.publish(r.shards[1], 3) // its last frame follows a hole, and so does not continue the log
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
			r.wantStamp(true)
			lost, _ := r.mem.List("/data/lost")
			kept := slices.ContainsFunc(lost, func(name string) bool { return strings.HasPrefix(name, "journal-") })
			if (damage != nil && !kept) || !strings.Contains(r.logged.String(), "log repair") {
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
		done, err := inspect.Repair(r.mem, r.dir.ShardDir(s.id, 0), time.Unix(1, 0), new(storagetest.Checkpointer))
		if err != nil || len(done.Losses) == 0 {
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
	r.wantStamp(false)
}

// If damage to a void passed for a torn tail, the truncated batches would overwrite newer ones.
func TestDamagedVoidIsNotATornTail(t *testing.T) {
	r := newJournalRig(t, 1, 0)
	s := r.shards[0]
	r.publish(s, 3)
	r.must(r.truncate(s, 1))
	r.cutPower()
	file := r.read(journalPath)
	file[bytes.LastIndex(file, []byte("MGJF"))+40] ^= 3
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
