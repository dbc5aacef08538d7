// SPDX-License-Identifier: Apache-2.0

package inspect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"time"

	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/storage/tier"
	"margay.dev/storage/vfs"
	"margay.dev/wire/wait"
)

// replacedSuffix ends the name of a saved original. Under its own name, it would count as a segment whose
// loss a repair has accepted; see [storage.MissingStart].
const replacedSuffix = ".replaced"

// Fetched is the result of [Fetch].
type Fetched struct {
	Files []string // the segments that were copied
	// Incomplete means that a repair needs an earlier segment too, and the store does not have it.
	Incomplete bool
}

// Fetch copies segments from a store into a damaged shard of a tiered log, so that a [Repair] loses only
// what was never uploaded. It copies:
//
//  1. The segments that are damaged or missing. It saves damaged files under lost/<time>/.
//  2. The segments that have left the disk since the first damage after the newest intact checkpoint. A
//     repair forgets the rows from there on. The next leader uploads them again.
//
// Fetch changes nothing in the store. If it is interrupted, calling it again completes it.
func Fetch(ctx context.Context, fsys vfs.FS, dir string, store tier.Store, now time.Time) (*Fetched, error) {
	f := &fetcher{store: store, aside: path.Join(dir, asideName(now))}
	if err := f.run(ctx, fsys, dir); err != nil {
		return nil, fmt.Errorf("fetch segments for %s: %w", dir, err)
	}
	return &f.result, nil
}

type fetcher struct {
	*findings
	store   tier.Store
	objects map[uint64]tier.Name // by the sequence after their last batch
	aside   string
	result  Fetched
}

func (f *fetcher) run(ctx context.Context, fsys vfs.FS, dir string) error {
	unlock, err := prepareChange(fsys, dir)
	if err != nil {
		return err
	}
	defer unlock()
	// The directory is created again if it is gone, but only for a shard that has held records.
	if _, err := fsys.Stat(storage.MarkerOf(dir)); err == nil {
		if err := vfs.MakeDir(fsys, path.Join(dir, "../.."), dir); err != nil {
			return err
		}
	}
	if f.findings, err = lookEvenIfEmpty(fsys, dir, Options{}); err != nil {
		return err
	}
	if _, err := f.plan(); err != nil { // the files may be a newer release's
		return err
	}
	if len(f.found) > 0 && f.report().Sound {
		return nil
	}
	if f.objects, err = f.listObjects(ctx, f.store); err != nil {
		return err
	}
	if err := storage.RemoveStateNote(fsys, dir); err != nil {
		return err
	}
	if err := f.fetchDamaged(ctx); err != nil {
		return err
	}
	if len(f.found)+len(f.result.Files) == 0 && len(f.objects) > 0 && len(f.gaps) == 0 {
		return fmt.Errorf("%s has objects, but %s does not say how long the log was: restore a backup", f.store, storage.MarkerOf(dir))
	}
	if len(f.result.Files) > 0 {
		if f.findings, err = look(fsys, dir, Options{}); err != nil {
			return err
		}
	}
	return f.fetchOlder(ctx)
}

// listObjects returns the shard's objects by the sequence after their last batch.
func (s *findings) listObjects(ctx context.Context, store tier.Store) (map[uint64]tier.Name, error) {
	ctx, cancel := wait.WithStallTimeout(ctx, fetchTimeout)
	defer cancel()
	// An unmounted directory must not pass for a store without these objects.
	if _, err := tier.ReadOwner(ctx, store); err != nil {
		return nil, err
	}
	listed, err := store.List(ctx, tier.ShardPrefix(s.id, s.shard))
	if err != nil {
		return nil, err
	}
	objects := map[uint64]tier.Name{}
	for _, o := range listed {
		name, ok := tier.ParseName(o.Name)
		if !ok {
			continue
		}
		// After a forced promotion or a restore, objects of another history have the same sequences. Only
		// a row identifies the right one. Without a row, the latest leader's is the best choice.
		if row, known := s.rows[name.To]; known && name != tier.NameOf(s.id, s.shard, row) {
			continue
		}
		if name.Generation >= objects[name.To].Generation {
			objects[name.To] = name
		}
	}
	return objects, nil
}

// newestLost returns the newest object whose segment came after the last intact batch of the files.
func (f *fetcher) newestLost() (newest tier.Name, ok bool) {
	if f.cut != nil { // later batches are to be removed
		return newest, false
	}
	var end, generation uint64
	for _, x := range f.found {
		end, generation = max(end, x.scan.Cursor.Sequence), max(generation, x.scan.Summary.Generation)
	}
	// The flush note must prove that the log was longer than the object. Otherwise the shard would look
	// whole with it, and would reuse the offsets that followed.
	length := f.flushed.Floor(f.gaps)
	for _, name := range f.objects {
		// An object of an earlier generation belongs to a history that a forced promotion has ended.
		if name.To <= end || name.To >= length || name.Generation < generation {
			continue
		}
		if cmp.Or(cmp.Compare(name.Generation, newest.Generation), cmp.Compare(name.To, newest.To)) > 0 {
			newest, ok = name, true
		}
	}
	return newest, ok
}

// fetchDamaged copies the segments that are damaged, or missing after the oldest file.
func (f *fetcher) fetchDamaged(ctx context.Context) (err error) {
	files := slices.DeleteFunc(slices.Clone(f.found), func(x *file) bool { return x.incomplete })
	var next *file // the oldest segment that is dealt with
	if name, ok := f.newestLost(); ok {
		if next, err = f.fetchBefore(ctx, name, &file{}); err != nil {
			return err
		}
	}
	for _, previous := range slices.Backward(files) {
		for next != nil && next.base > previous.base {
			intact := previous.scan.Cursor.Sequence
			name, ok := f.objectBefore(next, intact, previous.scan.Summary.Generation)
			// After an earlier repair, a segment may begin where no object does.
			if !ok || (name.From != previous.base && name.From < intact) {
				break
			}
			if next, err = f.fetchBefore(ctx, name, next); err != nil {
				return err
			}
		}
		if next == nil || next.base > previous.base { // it was not replaced
			next = previous
		}
	}
	return nil
}

// objectBefore returns the newest object with batches that the files lack before next. The files are intact up
// to the sequence from, where the log has a generation.
func (f *fetcher) objectBefore(next *file, from, generation uint64) (newest tier.Name, ok bool) {
	end := f.beforeGaps(next.base)
	if end <= from {
		return newest, false
	}
	for _, name := range f.objects {
		// Segments in between may never have been uploaded. Only a row then shows that an object is the log's.
		_, hasRow := f.rows[name.To]
		ours := (hasRow || name.To == end) && name.Generation >= generation
		// A file must not contradict an earlier repair.
		inGap := slices.ContainsFunc(f.gaps, func(g storage.Gap) bool { return g.FromSequence < name.To && name.From < g.ToSequence })
		if ours && !inGap && name.To > max(from, newest.To) && name.To <= end {
			newest, ok = name, true
		}
	}
	return newest, ok
}

// fetchOlder copies the segments that the repair needs as files, and that no longer are.
func (f *fetcher) fetchOlder(ctx context.Context) error {
	p, err := f.plan()
	if err != nil {
		return err
	}
	if !p.needsOlder {
		return nil // the files begin early enough
	}
	// Newest first, so that the files are consecutive at any time.
	next, resume := f.found[0], p.resume
	for f.beforeGaps(next.base) > p.startFor(resume).Sequence {
		name, ok := f.objectBefore(next, p.startFor(resume).Sequence, 0)
		if !ok {
			f.result.Incomplete = f.tiered || len(f.objects) > 0
			break
		}
		if next, err = f.fetchBefore(ctx, name, next); err != nil {
			return err
		}
		if resume == nil && next.scan.Checkpoint != 0 {
			resume = next
		}
	}
	return nil
}

// fetchBefore makes an object the segment file that precedes next.
func (f *fetcher) fetchBefore(ctx context.Context, name tier.Name, next *file) (*file, error) {
	temp := f.path(name.From) + vfs.TempSuffix
	if err := f.fs.Remove(temp); err != nil && !errors.Is(err, vfs.ErrNotExist) {
		return nil, err
	}
	dst, err := f.fs.Create(temp)
	if err != nil {
		return nil, err
	}
	got, err := downloadSegment(ctx, f.store, name, dst)
	if err == nil && name.To == next.base && next.offsetOK && got.scan.Summary.NextOffset != next.scan.Summary.BaseOffset {
		err = fmt.Errorf("%s ends at offset %d, but the next segment begins at %d", name, got.scan.Summary.NextOffset, next.scan.Summary.BaseOffset)
	}
	if err = errors.Join(err, dst.Close()); err != nil {
		return nil, errors.Join(err, f.fs.Remove(temp))
	}
	if err := f.saveOriginal(name.From); err != nil {
		return nil, err
	}
	if err := f.fs.Rename(temp, f.path(name.From)); err != nil {
		return nil, err
	}
	f.result.Files = append(f.result.Files, segment.Name(name.From))
	return got, f.fs.SyncDir(f.dir)
}

// saveOriginal copies the segment file with this base, if there is one.
func (f *fetcher) saveOriginal(base uint64) error {
	i := slices.IndexFunc(f.found, func(x *file) bool { return x.base == base })
	if i < 0 {
		return nil
	}
	if err := vfs.MakeDir(f.fs, f.dir, f.aside); err != nil {
		return err
	}
	if err := f.backUp(f.found[i], path.Join(f.aside, segment.Name(base)+replacedSuffix)); err != nil {
		return err
	}
	return f.fs.SyncDir(f.aside)
}
