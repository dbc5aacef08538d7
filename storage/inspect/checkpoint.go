// SPDX-License-Identifier: Apache-2.0

package inspect

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"

	"margay.dev/storage/segment"
	"margay.dev/wire/batch"
)

// Checkpointer computes a shard's state from the batches that a repair keeps. A log resumes only from a
// checkpoint, so a repair needs one to keep the batches after the newest segment's damage. It is used once.
type Checkpointer interface {
	// Replay takes the next batch, from the oldest on. Any batches may be missing, also parts of a checkpoint.
	// The bytes are valid only during the call.
	Replay(batch.Batch) error
	// Checkpoint returns the state as consecutive batches, of which the first has the given fields.
	Checkpoint(first batch.Assigned) []batch.Batch
}

// newCheckpoint returns the batches of the segment that follows everything that a plan keeps.
func (p *plan) newCheckpoint(s *findings, state Checkpointer) ([]byte, error) {
	for _, x := range p.pieces {
		if err := s.withFile(x.f, func(src io.ReaderAt) error { return x.replay(src, state) }); err != nil {
			return nil, fmt.Errorf("replay %s: %w", x.f.name, err)
		}
	}
	g, last := p.beforeCheckpoint, p.pieces[len(p.pieces)-1]
	first := batch.Assigned{
		Sequence: g.ToSequence, BaseOffset: g.ToOffset, Flushed: g.ToSequence,
		Generation: max(g.Generation, last.generation), AppendTime: max(g.AppendTime, last.time),
	}
	return slices.Concat(state.Checkpoint(first)...), nil
}

// replay passes on the piece's batches, after the remaining parts of the checkpoint before them.
func (x piece) replay(src io.ReaderAt, state Checkpointer) error {
	ranges := []intactRange{x.intactRange}
	if !x.main && x.pos == x.f.runs[0].pos {
		ranges = slices.Concat(x.f.parts, ranges)
	}
	w := segment.NewWindow(src, x.end, searchBytes)
	for _, r := range ranges {
		for pos := r.pos; pos < r.end; {
			b, err := intactBatch(w, pos)
			if err != nil {
				return err
			}
			if b == nil {
				return fmt.Errorf("the batch at byte %d was intact a moment ago: copy the files to a sound disk", pos)
			}
			if err := state.Replay(b); err != nil {
				return err
			}
			pos += int64(len(b))
		}
	}
	return nil
}

// writeCheckpoint creates the segment of [plan.newCheckpoint].
func (s *findings) writeCheckpoint(base uint64, batches []byte) error {
	// A segment is flushed before the next exists, and a killed node may have left the newest unflushed.
	if err := s.flush(s.last()); err != nil {
		return err
	}
	return s.writeSegment(base, bytes.NewReader(batches), 0, int64(len(batches)))
}

func (s *findings) flush(f *file) error {
	if f == nil {
		return nil
	}
	w, err := s.fs.OpenFile(f.name)
	if err != nil {
		return err
	}
	return errors.Join(w.Sync(), w.Close())
}
