// SPDX-License-Identifier: Apache-2.0

package tierwrite

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/wire/batch"
)

// This file uploads a segment again if the object of its row is missing, damaged or archived (T2).

// healFor is the time after which a task begins no further upload. Its rows then share one checkpoint, and
// their files can leave a full disk.
const healFor = 10 * time.Second

// heals is the progress of a shard's repeated uploads. [Shard.mu] guards it.
type heals struct {
	retry
	faulty map[batch.TierRow]bool // rows whose objects must be stored again
	// replaced is a length of the log that includes this leader's replacements of rows, or [replacing].
	replaced uint64
}

// replacing stands for a length of the log that is not yet known.
const replacing = math.MaxUint64

func (h *heals) add(rows ...batch.TierRow) {
	if h.faulty == nil {
		h.faulty = map[batch.TierRow]bool{}
	}
	for _, row := range rows {
		h.faulty[row] = true
	}
}

// hasFile reports whether one of a log's files holds exactly the batches of a row.
func hasFile(files []shard.Segment, row batch.TierRow) bool {
	i, found := slices.BinarySearchFunc(files, row.FromSequence, func(s shard.Segment, base uint64) int {
		return cmp.Compare(s.BaseSequence, base)
	})
	return found && files[i].NextSequence == row.ToSequence
}

// beginHeal returns the rows to upload again now, oldest first. If there are any, it counts their task as
// in flight.
func (s *Shard) beginHeal(now time.Time, v *shard.View) []batch.TierRow {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.busy && s.heal.replaced == replacing { // the core has responded
		s.heal.replaced = v.Length
	}
	if s.busy || len(s.heal.faulty) == 0 || !s.heal.due(now) {
		return nil
	}
	files := s.Log.Load().ForCore()
	for row := range s.heal.faulty {
		if current, _ := v.Manifest.Row(row.FromSequence); current != row || !hasFile(files, row) {
			delete(s.heal.faulty, row)
		}
	}
	if len(s.heal.faulty) == 0 {
		s.heal.retry = retry{}
		return nil
	}
	s.busy = true
	return slices.SortedFunc(maps.Keys(s.heal.faulty), func(a, b batch.TierRow) int {
		return cmp.Compare(a.FromSequence, b.FromSequence)
	})
}

// runHeal stores the segments of some of the rows. Those that get another name stay faulty until the
// manifest has it.
func (s *Shard) runHeal(rows []batch.TierRow, generation uint64) {
	var replacements []batch.TierRow
	var failure error
	until := s.Log.Clock().Add(healFor)
	for _, was := range rows {
		row, err := s.Writer.uploadAgain(s.ctx, s.sourceOf(s.nameOf(was)), generation, s.needsMarker())
		if errors.Is(err, storage.ErrDropped) { // beginHeal forgets it
			continue
		}
		if err != nil {
			failure = fmt.Errorf("upload the segment at sequence %d again: %w", was.FromSequence, s.Log.Check(err))
			break
		}
		s.Logger.Warn("uploaded a segment again, because its object was missing, damaged or archived", "object", s.nameOf(was).String())
		if row == was {
			s.mu.Lock()
			delete(s.heal.faulty, was)
			s.mu.Unlock()
		} else {
			replacements = append(replacements, row)
		}
		if s.Log.Clock().After(until) {
			break
		}
	}
	if len(replacements) == 0 {
		s.end(&s.heal.retry, failure)
		return
	}
	s.mu.Lock()
	s.heal.replaced = replacing
	s.mu.Unlock()
	done := s.endOnResponse(&s.heal.retry, "record the repeated uploads", failure)
	s.post(&shard.ReplaceRows{Rows: replacements, To: done}, done)
}

// uploadAgain is like [Writer.upload] for a source that has the whole name of its faulty object. If this
// replica's bytes are that object's, it keeps the name. Otherwise the new object is of the given generation.
func (w *Writer) uploadAgain(ctx context.Context, s *source, generation uint64, mark bool) (batch.TierRow, error) {
	err := w.uploads.run(ctx, func() error {
		if err := w.checkOwner(ctx); err != nil { // so that an outage causes no reads of the disk
			return err
		}
		s.buf = make([]byte, runBytes)
		o, err := s.describe(ctx)
		if err == nil && o.row.Hash != s.name.Hash {
			s.name.Generation = generation
		}
		return err
	})
	if err != nil {
		return batch.TierRow{}, err
	}
	return w.upload(ctx, s, mark)
}
