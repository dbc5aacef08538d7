// SPDX-License-Identifier: Apache-2.0

package shardcopy

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"margay.dev/storage/segment"
	"margay.dev/wire/batch"
)

// Verify reads a range, and calls damaged for each segment that is missing or has a bad batch. It passes
// each batch's size to pace, and ends with its error. A writer may append meanwhile.
func Verify(dir string, r Range, pace func(int) error, damaged func(base uint64, err error)) error {
	bases, err := Segments(dir)
	if err != nil || r.Size == 0 {
		return err
	}
	bases = slices.DeleteFunc(bases, func(base uint64) bool { return !r.Has(base) || base == r.First })
	base := r.First
	for _, next := range append(bases, r.Length) {
		scan, err := scanFile(dir, base, func(b batch.Batch, _ int64) error { return pace(len(b)) })
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		end := max(base, scan.Cursor.Sequence)
		for _, g := range r.Gaps {
			if g.FromSequence == end {
				end = g.ToSequence
			}
		}
		if scan.HeaderErr != nil || end < next {
			damaged(base, fmt.Errorf("%w: batches are bad or missing in or after %s", ErrDamaged, segment.Name(base)))
		}
		base = next
	}
	return nil
}
