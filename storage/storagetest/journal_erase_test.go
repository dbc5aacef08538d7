// SPDX-License-Identifier: Apache-2.0

package storagetest_test

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"margay.dev/storage"
	"margay.dev/storage/internal/journal"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
)

// journalIsBlank reports whether the ring would hold only zeros after a power cut.
func (r *journalRig) journalIsBlank() bool {
	r.t.Helper()
	file, err := vfs.ReadFile(r.mem.Crash(nil), journalPath, 1<<30)
	r.must(err)
	return len(bytes.Trim(file[journal.RingOffset:], "\x00")) == 0
}

func TestErasedJournalHoldsNoEntry(t *testing.T) {
	for _, capacity := range []int64{16 << 10, 1 << 20} { // only the first one wraps
		t.Run(fmt.Sprint(capacity), func(t *testing.T) {
			r := newJournalRig(t, 2, capacity)
			j := r.dir.Journal()
			r.must(j.Erase()) // it has no file yet
			for round := range 30 {
				r.publish(r.shards[round%2], 1+round%7)
				if r.journalIsBlank() {
					t.Fatalf("round %d: the journal was not used", round)
				}
				if round%3 == 0 {
					j.WriteBack() // frees frames, and leaves their bytes
					continue
				}
				r.must(j.Erase())
				if !r.journalIsBlank() {
					t.Fatalf("round %d: an entry has survived", round)
				}
			}
			written := r.mem.Stats().Written[journalPath]
			r.must(j.Erase())
			if more := r.mem.Stats().Written[journalPath] - written; more > 0 {
				t.Errorf("erasing an erased journal wrote %d bytes", more)
			}
			r.must(r.recoverFrom(r.mem.Crash(nil)))
		})
	}
}

func TestJournalKeepsTheOnlyCopyOfABatch(t *testing.T) {
	r := newJournalRig(t, 1, 16<<10)
	r.publish(r.shards[0], 3)
	r.failOn(faultfs.Sync, ".seg", 0)
	if err := r.dir.Journal().Erase(); !errors.Is(err, storage.ErrJournalBusy) {
		t.Errorf("Erase returned %v, although the segment cannot be flushed", err)
	}
	r.must(r.recoverFrom(r.mem.Crash(nil)))
}

func TestErasureSparesTheFramesThatArriveMeanwhile(t *testing.T) {
	r := newJournalRig(t, 2, 16<<10)
	r.publish(r.shards[0], 3)
	r.joined = append(r.joined, func() { r.publish(r.shards[1], 3) }) // during the write-back
	r.must(r.dir.Journal().Erase())
	if r.dir.Journal().Stats().Bytes == 0 {
		t.Fatal("no frame has arrived during the erasure")
	}
	r.must(r.recoverFrom(r.mem.Crash(nil)))
}
