// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"errors"
	"fmt"
	"log/slog"
	"path"
	"slices"

	"margay.dev/storage/internal/journal"
	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
)

// JournalLostName is an empty file that marks a shard's directory as damaged: the shard's newest
// batches may have been in a journal that was lost. A repair removes it.
const JournalLostName = "journal.lost"

// CheckJournalLost returns a [*CorruptError] if a shard's directory has [JournalLostName].
func CheckJournalLost(fsys vfs.FS, dir string) error {
	name := path.Join(dir, JournalLostName)
	_, err := fsys.Stat(name)
	if errors.Is(err, ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return &CorruptError{
		File:   name,
		Reason: "the data directory's journal was damaged or missing, so the newest acknowledged records of this copy may be lost",
	}
}

// abandon salvages what it can of a damaged journal, whose bytes are nil if it is missing. It marks
// all shards that are not provably whole. Only then does the file move to lost/, so a start that is
// interrupted repeats the work.
func (j *Journal) abandon(file []byte, cause error) error {
	d := j.dir
	lost := path.Join(d.path, LostName)
	kept := path.Join(lost, fmt.Sprintf("%s-%d", JournalName, d.features().Journal))
	if _, err := d.fs.Stat(kept); err == nil && file == nil {
		// An interrupted start has done everything else. Without the file, whole shards would be marked.
		if err := d.fs.SyncDir(lost); err != nil {
			return err
		}
		return j.remove()
	}
	whole := j.salvage(file)
	refs, err := d.list()
	if err == nil {
		refs = slices.DeleteFunc(refs, func(r ShardRef) bool { return whole[journal.Key(r)] })
		err = d.markJournalLost(refs)
	}
	_, statErr := d.fs.Stat(j.name())
	if err == nil && !errors.Is(statErr, ErrNotExist) {
		err = j.moveTo(kept)
	}
	if err != nil {
		return fmt.Errorf("%w; marking the shards as damaged failed: %w", cause, err)
	}
	j.logAtStart(slog.LevelError, "the journal cannot be replayed in full, so the shards that may have lost records are marked as damaged; "+
		"replicas are copied again, and a shard with one copy needs `margay log repair`", "shards", len(refs), "whole", len(whole), "error", cause)
	return j.remove()
}

// moveTo durably moves the journal's file to a name in lost/.
func (j *Journal) moveTo(kept string) error {
	d := j.dir
	lost := path.Dir(kept)
	if err := vfs.MakeDir(d.fs, d.path, lost); err != nil {
		return err
	}
	if err := d.fs.Rename(j.name(), kept); err != nil {
		return err
	}
	return d.fs.SyncDir(lost)
}

// markJournalLost durably marks the shards that have segments. The identity file records that
// there may be marks.
func (d *Dir) markJournalLost(refs []ShardRef) error {
	if err := d.changeStamp(func(s *stamp) { s.JournalLost = true }); err != nil {
		return err
	}
	for _, ref := range refs {
		dir := d.ShardDir(ref.Log, ref.Shard)
		_, found, err := newestSegment(d.fs, dir)
		if err != nil {
			return err
		}
		if !found { // a segment is flushed before it has entries, so this shard had none
			continue
		}
		if err := d.touch(path.Join(dir, JournalLostName)); err != nil {
			return err
		}
		if err := d.fs.SyncDir(dir); err != nil {
			return err
		}
	}
	return nil
}

// newestSegment returns the highest base of the segment files in a directory, if it has any.
func newestSegment(fsys vfs.FS, dir string) (newest uint64, found bool, err error) {
	names, err := fsys.List(dir)
	if errors.Is(err, ErrNotExist) {
		return 0, false, nil
	}
	for _, name := range names {
		if base, suffix, ok := segment.ParseName(name); ok && suffix == segment.Suffix {
			newest, found = max(newest, base), true
		}
	}
	return newest, found, err
}

// forgetJournalLost removes that record from the identity file once no shard is marked.
func (d *Dir) forgetJournalLost() error {
	if !d.features().JournalLost {
		return nil
	}
	refs, err := d.list()
	if err != nil {
		return err
	}
	marked := func(r ShardRef) bool { return CheckJournalLost(d.fs, d.ShardDir(r.Log, r.Shard)) != nil }
	if slices.ContainsFunc(refs, marked) {
		return nil
	}
	return d.changeStamp(func(s *stamp) { s.JournalLost = false })
}
