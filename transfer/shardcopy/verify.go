// SPDX-License-Identifier: Apache-2.0

package shardcopy

import (
	"cmp"
	"crypto/md5"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"

	"margay.dev/storage/segment"
	"margay.dev/storage/tier"
	"margay.dev/storage/vfs"
	"margay.dev/transfer/disk"
	"margay.dev/wire/batch"
)

// Verify reads a range, and calls damaged for each segment that is missing or has a bad batch. It passes
// each batch's size to pace, and ends with its error. A writer may append meanwhile.
func Verify(fsys vfs.FS, dir string, r Range, pace func(int) error, damaged func(base uint64, err error)) error {
	visit := func(b batch.Batch, _ int64) error { return pace(len(b)) }
	return checkChain(fsys, dir, r, func(base uint64) (uint64, error) { return scannedEnd(fsys, dir, base, visit) }, damaged)
}

// CheckSealed returns [ErrDamaged] if a sealed segment of a range is missing or short. It reads only the
// segments that lack a matching index.
func CheckSealed(fsys vfs.FS, dir string, r Range) error {
	endOf := func(base uint64) (uint64, error) {
		if base == r.Tail { // Trim checks its size
			return r.Length, nil
		}
		if end, ok := indexedEnd(fsys, dir, base); ok {
			return end, nil
		}
		return scannedEnd(fsys, dir, base, nil)
	}
	var first error
	err := checkChain(fsys, dir, r, endOf, func(_ uint64, damage error) { first = cmp.Or(first, damage) })
	return cmp.Or(err, first)
}

// checkChain calls damaged for each segment that ends before the next one begins.
func checkChain(fsys vfs.FS, dir string, r Range, endOf func(base uint64) (uint64, error), damaged func(base uint64, err error)) error {
	bases, err := Segments(fsys, dir)
	if err != nil || r.Size == 0 {
		return err
	}
	bases = slices.DeleteFunc(bases, func(base uint64) bool { return !r.Has(base) || base == r.First })
	base := r.First
	for _, next := range append(bases, r.Length) {
		end, err := endOf(base)
		if err != nil {
			return err
		}
		for _, g := range r.Gaps {
			if g.FromSequence == end {
				end = g.ToSequence
			}
		}
		if end < next {
			damaged(base, fmt.Errorf("%w: batches are bad or missing in or after %s", ErrDamaged, segment.Name(base)))
		}
		base = next
	}
	return nil
}

// scannedEnd returns the sequence after a segment's intact batches.
func scannedEnd(fsys vfs.FS, dir string, base uint64, visit func(batch.Batch, int64) error) (uint64, error) {
	scan, err := scanFile(fsys, dir, base, visit)
	unusable := errors.Is(err, fs.ErrNotExist) || scan.HeaderErr != nil
	if unusable {
		return base, nil
	}
	return scan.Cursor.Sequence, err
}

// indexedEnd returns the sequence after a segment, if its index describes a file of that size.
func indexedEnd(fsys vfs.FS, dir string, base uint64) (end uint64, ok bool) {
	text, _ := disk.ReadFile(fsys, filepath.Join(dir, segment.IndexName(base))) // a missing index does not parse
	x, _, err := segment.ParseIndexHeader(text)
	if err != nil {
		return 0, false
	}
	info, err := fsys.Stat(segmentPath(dir, base))
	return x.Summary.Next, err == nil && info.Size == x.Summary.Size
}

// pacer is a writer that passes the size of each write to a function.
type pacer func(int) error

func (pace pacer) Write(b []byte) (int, error) { return len(b), pace(len(b)) }

// VerifyObject returns [ErrDamaged] unless a file has the hash in an object's name. It calls pace as
// [Verify] does.
func VerifyObject(fsys vfs.FS, file string, name tier.Name, pace func(int) error) error {
	f, err := fsys.OpenRead(file)
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // only read
	sum := md5.New()
	if _, err := io.Copy(io.MultiWriter(sum, pacer(pace)), disk.Reader(f)); err != nil {
		return err
	}
	if tier.HashOf(tier.MD5(sum.Sum(nil))) != name.Hash {
		return fmt.Errorf("%w: the object %s does not match its hash", ErrDamaged, name)
	}
	return nil
}
