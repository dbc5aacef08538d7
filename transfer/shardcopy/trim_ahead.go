// SPDX-License-Identifier: Apache-2.0

package shardcopy

import (
	"fmt"
	"slices"

	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/wire/batch"
)

// This file lets a copy drop segments before it has the entry that deletes them. That entry is at the end of
// the leader's log, so a copy on a full disk cannot reach it.

// trimReason marks the gap that stands for such segments. A log whose files begin after its start opens only
// with a gap there.
const trimReason = "deleted by a later trim on the primary"

// TrimAhead moves the start of the writer's range, and of another in its directory, to the segment that holds
// a sequence. The caller has checked that the leader has committed the deletion of all that precedes it.
// [Writer.RemoveOthers] then deletes the files.
func (w *Writer) TrimAhead(start uint64, other *Range) error {
	ranges := []*Range{other, &w.stable, &w.end}
	trimmed := make([]Range, len(ranges))
	for i, r := range ranges {
		// An unfinished checkpoint may be cut off again, so its segment cannot be the only one.
		limit := min(start, max(w.stable.Tail, other.Tail))
		var err error
		if trimmed[i], err = w.from(*r, limit); err != nil {
			return err
		}
	}
	for i, r := range ranges {
		*r = trimmed[i]
	}
	return nil
}

// from returns a range without its segments that end at or before a sequence. The newest segment stays.
func (w *Writer) from(r Range, start uint64) (Range, error) {
	first := r.First
	for _, base := range w.bases {
		if r.Has(base) && base <= start {
			first = base
		}
	}
	if first == r.First {
		return r, nil
	}
	offset, err := w.baseOffset(first)
	if err != nil {
		return r, err
	}
	later := slices.DeleteFunc(slices.Clone(r.Gaps), func(g storage.Gap) bool { return g.FromSequence < first })
	r.Gaps = append([]storage.Gap{{ToSequence: first, ToOffset: offset, Reason: trimReason, Shared: true}}, later...)
	r.First = first
	return r, nil
}

// baseOffset returns the offset at which a segment begins.
func (w *Writer) baseOffset(base uint64) (uint64, error) {
	f, err := w.fsys.OpenRead(segmentPath(w.dir, base))
	if err != nil {
		return 0, err
	}
	defer f.Close() //nolint:errcheck // only read
	header := make(batch.Batch, batch.HeaderSize)
	if n, err := f.ReadAt(header, segment.HeaderSize); n < len(header) {
		return 0, fmt.Errorf("read %s: %w", segmentPath(w.dir, base), err)
	}
	return header.BaseOffset(), nil
}

// withoutTrimGap drops the gap of [Writer.TrimAhead], once the range's own entries delete as much.
func (r *Range) withoutTrimGap() Range {
	result := *r
	if len(r.Gaps) > 0 && r.Gaps[0].Reason == trimReason && r.First <= r.Needed {
		result.Gaps = r.Gaps[1:]
	}
	return result
}
