// SPDX-License-Identifier: Apache-2.0

// Package shardcopy stores the events of a broker's feed as a shard's files, for a standby or a backup.
//
// A [Writer] appends the leader's bytes unchanged, and flushes nothing. Its caller flushes the files, and
// then records a [Range]. After a crash, [Trim] cuts the files back to the recorded ranges, so no recovery
// reads a segment, and an idle shard needs no descriptor.
//
// This package is not an API: it changes freely between releases.
package shardcopy

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
	"margay.dev/transfer/disk"
	"margay.dev/wire"
	"margay.dev/wire/batch"
)

// ErrDamaged means that a directory lacks bytes of a range.
var ErrDamaged = errors.New("the copy is damaged")

// Range describes consecutive segments of a shard. The zero value is an empty log.
type Range struct {
	First  uint64 `json:"first,omitempty"`  // base sequence of the oldest segment
	Needed uint64 `json:"needed,omitempty"` // the latest log start or local start in the batches
	Tail   uint64 `json:"tail,omitempty"`   // base sequence of the newest segment
	Size   int64  `json:"size,omitempty"`   // bytes of the newest segment; zero if there is none

	Length     uint64 `json:"length,omitempty"`     // sequence after the last batch or gap
	Offset     uint64 `json:"offset,omitempty"`     // offset at that length
	Generation uint64 `json:"generation,omitempty"` // generation of the last batch
	Digest     uint64 `json:"digest,omitempty"`     // digest of the last batch; zero if a gap follows it

	Gaps []storage.Gap `json:"gaps,omitempty"` // shared between ranges, so never modified
}

// Has reports whether the segment with a base sequence belongs to the range.
func (r *Range) Has(base uint64) bool { return r.Size > 0 && r.First <= base && base <= r.Tail }

// Holds reports whether the range has a batch from one sequence up to another, at or after the log's start.
func (r *Range) Holds(from, to uint64) bool {
	from, to = max(from, r.First, r.Needed), min(to, r.Length)
	for _, g := range r.Gaps { // in order
		if g.FromSequence <= from {
			from = max(from, g.ToSequence)
		}
	}
	return r.Size > 0 && from < to
}

func anyHas(ranges []Range, base uint64) bool {
	return slices.ContainsFunc(ranges, func(r Range) bool { return r.Has(base) })
}

// Segments returns the base sequences of a directory's segments, in order. The directory may be missing.
func Segments(fsys vfs.FS, dir string) (bases []uint64, _ error) {
	names, err := disk.List(fsys, dir)
	for _, name := range names {
		if base, suffix, ok := segment.ParseName(name); ok && suffix == segment.Suffix {
			bases = append(bases, base)
		}
	}
	return bases, err
}

func segmentPath(dir string, base uint64) string { return filepath.Join(dir, segment.Name(base)) }

// Scan returns the range of all files in a directory. It reads the newest segment.
func Scan(fsys vfs.FS, dir string) (r Range, _ error) {
	bases, err := Segments(fsys, dir)
	if err != nil {
		return r, err
	}
	if r.Gaps, err = storage.ReadGaps(fsys, dir); err != nil {
		return r, err
	}
	for _, base := range slices.Backward(bases) {
		var start storage.StartFinder
		scan, err := scanFile(fsys, dir, base, func(b batch.Batch, _ int64) error {
			r.Digest = wire.BatchDigest(b)
			return start.Visit(b)
		})
		if err != nil {
			return r, err
		}
		if scan.Batches == 0 || scan.Cursor.InCheckpoint() { // a writer cannot resume there
			continue
		}
		r.First, r.Needed = bases[0], start.Start.Sequence
		r.Tail, r.Size = base, scan.Summary.Size
		r.Length, r.Offset, r.Generation = scan.Cursor.Sequence, scan.Cursor.Offset, scan.Cursor.Generation
		// The feed repeats a gap after the last batch.
		r.Gaps = slices.DeleteFunc(r.Gaps, func(g storage.Gap) bool { return g.FromSequence >= r.Length })
		return r, nil
	}
	return Range{}, nil
}

func scanFile(fsys vfs.FS, dir string, base uint64, visit func(batch.Batch, int64) error) (segment.Scan, error) {
	f, err := fsys.OpenRead(segmentPath(dir, base))
	if err != nil {
		return segment.Scan{}, err
	}
	defer f.Close() //nolint:errcheck // only read
	size, err := f.Size()
	if err != nil {
		return segment.Scan{}, err
	}
	return segment.Read(f, size, segment.Options{Base: base, Visit: visit})
}

// WriteIndex writes the index of a sealed segment, which a broker would otherwise build when it starts.
func WriteIndex(fsys vfs.FS, dir string, base uint64) error {
	scan, err := scanFile(fsys, dir, base, nil)
	if err != nil {
		return err
	}
	if scan.HeaderErr != nil || scan.Damage != nil {
		return fmt.Errorf("%w: %s fails its checksums", ErrDamaged, segmentPath(dir, base))
	}
	x := segment.Index{ID: scan.Header.ID, Shard: scan.Header.Shard, Summary: scan.Summary, Entries: scan.Sparse.Sealed()}
	return disk.WriteUnflushed(fsys, filepath.Join(dir, segment.IndexName(base)), x.Append(nil))
}

// Trim durably removes all bytes after newest, and the segments that are neither in it nor in older. It
// returns the remaining segments. After [ErrDamaged], nothing has changed.
func Trim(fsys vfs.FS, dir string, newest, older Range) (kept []uint64, _ error) {
	bases, err := Segments(fsys, dir)
	if err != nil {
		return nil, err
	}
	if _, err := older.excess(fsys, dir, bases); err != nil {
		return nil, err
	}
	excess, err := newest.excess(fsys, dir, bases)
	if err != nil {
		return nil, err
	}
	if excess > 0 {
		if err := disk.Truncate(fsys, segmentPath(dir, newest.Tail), newest.Size); err != nil {
			return nil, err
		}
	}
	kept, err = removeOthers(fsys, dir, bases, []Range{newest, older})
	if err != nil || len(kept) == len(bases) {
		return kept, err
	}
	return kept, fsys.SyncDir(dir)
}

// excess checks that both ends of the range exist, and returns the bytes that follow it in its last file.
func (r *Range) excess(fsys vfs.FS, dir string, bases []uint64) (int64, error) {
	if r.Size == 0 {
		return 0, nil
	}
	for _, base := range []uint64{r.First, r.Tail} {
		if !slices.Contains(bases, base) {
			return 0, fmt.Errorf("%w: %s is missing", ErrDamaged, segmentPath(dir, base))
		}
	}
	info, err := fsys.Stat(segmentPath(dir, r.Tail))
	if err != nil {
		return 0, err
	}
	if info.Size < r.Size {
		return 0, fmt.Errorf("%w: %s has %d bytes, want %d", ErrDamaged, segmentPath(dir, r.Tail), info.Size, r.Size)
	}
	return info.Size - r.Size, nil
}

func removeOthers(fsys vfs.FS, dir string, bases []uint64, keep []Range) (kept []uint64, _ error) {
	for _, base := range bases {
		if anyHas(keep, base) {
			kept = append(kept, base)
			continue
		}
		index := filepath.Join(dir, segment.IndexName(base))
		if err := errors.Join(disk.RemoveAll(fsys, index), disk.RemoveAll(fsys, segmentPath(dir, base))); err != nil {
			return bases, err
		}
	}
	return kept, nil
}

// Settle makes a directory the log of one range, for [storage.Open].
func Settle(fsys vfs.FS, dir string, r Range) error {
	if _, err := Trim(fsys, dir, r, Range{}); err != nil {
		return err
	}
	if len(r.Gaps) == 0 {
		return disk.RemoveAll(fsys, filepath.Join(dir, storage.GapsName))
	}
	if err := disk.MkdirAll(fsys, dir); err != nil {
		return err
	}
	return storage.WriteGaps(fsys, dir, r.Gaps)
}
