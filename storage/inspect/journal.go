// SPDX-License-Identifier: Apache-2.0

package inspect

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"margay.dev/storage"
	"margay.dev/storage/internal/journal"
	"margay.dev/storage/segment"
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

// readJournalTails finds the runs in [findings.keptFromJournal], if the shard has lost its journal.
func (s *findings) readJournalTails() error {
	if s.marked == nil {
		return nil
	}
	for _, dir := range s.keptFromJournal() {
		names, err := s.fs.List(dir)
		if err != nil {
			return err
		}
		for _, name := range names {
			base, suffix, ok := segment.ParseName(name)
			if !ok || suffix != segment.Suffix {
				continue
			}
			if err := s.readJournalTail(&file{name: path.Join(dir, name), base: base}); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *findings) readJournalTail(f *file) error {
	r, err := s.fs.OpenRead(f.name)
	if err != nil {
		return err
	}
	defer func() { _ = r.Close() }() // nothing is written through it
	if f.size, err = r.Size(); err != nil {
		return err
	}
	f.scan, err = segment.Read(r, f.size, segment.Options{Base: f.base, Visit: func(b batch.Batch, pos int64) error {
		f.addLeading(b, pos)
		return nil
	}})
	if f.scan.Batches > 0 {
		f.runs = []intactRange{f.leading}
	}
	s.tails = append(s.tails, f)
	return err
}

// leftInJournalTails returns the entries of [findings.keptFromJournal] with batches that are not in the plan's log.
func (p *plan) leftInJournalTails(s *findings) (left []string) {
	for _, f := range s.tails {
		isKept := func(x piece) bool { return x.from <= f.base && f.leading.to <= x.to }
		if dir := path.Dir(f.name); !slices.ContainsFunc(p.pieces, isKept) && !slices.Contains(left, dir) {
			left = append(left, dir)
		}
	}
	return left
}
