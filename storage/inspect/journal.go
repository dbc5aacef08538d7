// SPDX-License-Identifier: Apache-2.0

package inspect

import (
	"fmt"
	"path"
	"strings"

	"margay.dev/storage"
	"margay.dev/storage/internal/journal"
	"margay.dev/storage/vfs"
	"margay.dev/wire/batch"
)

// JournalBatch is a batch in a journal file.
type JournalBatch struct {
	Log   batch.LogID
	Shard uint32
	Frame int64 // byte of the file at which its frame begins
	Batch batch.Batch
	// Voided means that a later entry cancels it. Its segment was flushed then, and may have been
	// truncated since.
	Voided bool
}

// JournalReport describes a journal file.
type JournalReport struct {
	Batches []JournalBatch // in the order of writing
	// Corrected and Unreadable are the bytes of the file at which frames begin that had a flipped bit,
	// and at which runs of unreadable frames begin. A torn last frame is not listed.
	Corrected, Unreadable []int64
}

// ReadJournal returns the batches of every readable frame of a journal file, which may be damaged.
// If the file has neither a journal's header nor a frame, it returns [storage.ErrInvalid].
func ReadJournal(fsys vfs.FS, name string) (*JournalReport, error) {
	file, err := vfs.ReadFile(fsys, name, journal.RingOffset+journal.MaxCapacity)
	if err != nil {
		return nil, err
	}
	readable, err := journal.Examine(file, journal.AnyID)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w; use a newer release", name, storage.ErrNewerFormat)
	}
	if !readable.Recognized {
		return nil, fmt.Errorf("read %s: %w journal: it has no readable header or frame", name, storage.ErrInvalid)
	}
	r := &JournalReport{}
	live := map[journal.Key][]int{} // indexes of the batches that no void has cancelled
	for _, f := range readable.Frames {
		if f.IsHole() {
			r.Unreadable = append(r.Unreadable, f.Byte)
		}
		if f.Corrected {
			r.Corrected = append(r.Corrected, f.Byte)
		}
		for _, e := range f.Entries {
			if e.IsVoid() {
				for _, i := range live[e.Key] {
					r.Batches[i].Voided = true
				}
				delete(live, e.Key)
			}
			for _, b := range e.Batches() {
				live[e.Key] = append(live[e.Key], len(r.Batches))
				r.Batches = append(r.Batches, JournalBatch{Log: e.Log, Shard: e.Shard, Frame: f.Byte, Batch: b})
			}
		}
	}
	return r, nil
}

// keptFromJournal returns the entries of the data directory's lost/ that hold batches of the shard which
// a replay could not write to its segment.
func (s *findings) keptFromJournal() (kept []string) {
	lost := path.Join(s.dir, "../../..", storage.LostName)
	names, _ := s.fs.List(lost) // there is usually no such directory
	prefix := fmt.Sprintf("%s-%d-", s.id, s.shard)
	for _, name := range names {
		if strings.HasPrefix(name, prefix) && strings.HasSuffix(name, storage.JournalName+storage.TailSuffix) {
			kept = append(kept, path.Join(lost, name))
		}
	}
	return kept
}
