// SPDX-License-Identifier: Apache-2.0

// Package recovery decides from a segment scan whether to keep the segment, truncate a torn tail,
// remove an incomplete segment, or report that flushed data is damaged. It does no I/O.
//
// A crash can damage only data that was not flushed. Damage at sequence D is therefore corruption
// if there is any evidence that batch D was flushed:
//
//  1. A later segment exists. A segment is flushed before its successor is created.
//  2. D is in the segment's checkpoint, and a batch follows the checkpoint. A checkpoint is flushed
//     before anything is written after it.
//  3. A later batch records a flushed length above D. A batch is written only once the length that
//     it records is flushed on this disk.
//  4. The caller knows a flushed length above D, the floor. A segment that ends cleanly below the
//     floor has lost data too.
//
// With evidence, the verdict is [Refuse] and no file changes. Without any, nothing shows that D was
// acknowledged as flushed, and it is removed with everything after it. Intact later batches prove
// nothing by themselves, because a power cut can keep unflushed blocks in any order.
package recovery

import (
	"errors"
	"fmt"

	"margay.dev/storage/segment"
)

// Action is what recovery does with a segment file.
type Action uint8

// The actions, in order of severity.
const (
	Keep   Action = iota // every byte belongs to the log
	Cut                  // truncate a torn tail at Position
	Drop                 // remove the file, whose checkpoint is incomplete
	Refuse               // flushed data is damaged: nothing is changed
	Newer                // written by a newer release: nothing is changed
)

func (a Action) String() string {
	switch a {
	case Keep:
		return "keep"
	case Cut:
		return "cut"
	case Drop:
		return "drop"
	case Refuse:
		return "refuse"
	case Newer:
		return "newer"
	}
	return fmt.Sprintf("action %d", uint8(a))
}

// Verdict is a decision and its reason.
type Verdict struct {
	Action   Action
	Position int64  // start of the damage, and the truncation point
	Sequence uint64 // expected sequence at Position
	Offset   uint64 // expected base offset at Position
	Proven   uint64 // every batch below this sequence was certainly flushed
	Reason   string
}

// Newest decides what to do with the newest segment. floor is a length known to be flushed, either
// from the log's previous user or because a later segment existed.
func Newest(s segment.Scan, floor uint64) Verdict {
	base := s.Summary.Base
	v := Verdict{
		Position: s.Summary.Size, Sequence: s.Cursor.Sequence, Offset: s.Cursor.Offset,
		Proven: max(base, s.Flushed, floor),
	}
	if s.Damage != nil {
		v.Offset = s.Damage.Offset
	}
	if isNewer(s) {
		v.Action, v.Reason = Newer, "written by a newer release"
		return v
	}
	if s.HeaderErr != nil || s.Checkpoint == 0 {
		return withoutCheckpoint(s, v, floor)
	}
	if s.Cursor.Sequence > s.Checkpoint {
		v.Proven = max(v.Proven, s.Checkpoint) // a checkpoint is flushed before anything follows it
	}
	switch flushed := max(floor, s.Beyond.Flushed); {
	case s.Damage == nil && floor > s.Cursor.Sequence:
		v.Action, v.Reason = Refuse, fmt.Sprintf("the segment ends at sequence %d, but batches up to sequence %d were flushed", s.Cursor.Sequence, floor)
	case s.Damage == nil:
		v.Action, v.Reason = Keep, "the segment is intact"
	case flushed > s.Damage.Sequence:
		v.Action = Refuse
		v.Reason = fmt.Sprintf("%v; batches up to sequence %d were flushed", s.Damage.Err, flushed)
	default:
		v.Action, v.Reason = Cut, fmt.Sprintf("torn tail: %v", s.Damage.Err)
	}
	return v
}

// withoutCheckpoint handles a newest segment that lacks a complete checkpoint. Unless there is
// evidence of a flush, power failed while the segment was being created.
func withoutCheckpoint(s segment.Scan, v Verdict, floor uint64) Verdict {
	reason := fmt.Sprintf("the segment's checkpoint is incomplete at sequence %d", s.Cursor.Sequence)
	v.Position, v.Sequence = s.Summary.Size, s.Cursor.Sequence
	switch {
	case s.HeaderErr != nil:
		reason = s.HeaderErr.Error()
		v.Position, v.Sequence = 0, s.Summary.Base
	case s.Damage != nil:
		reason = fmt.Sprintf("checkpoint: %v", s.Damage.Err)
	}
	// Batches outside an open checkpoint mean that the segment does not start with one.
	data := s.Batches > 0 && !s.Cursor.InCheckpoint() && s.Cursor.Sequence != s.Checkpoint
	switch {
	case data || s.Beyond.Data > 0:
		v.Action, v.Reason = Refuse, reason+"; batches follow the checkpoint, so it had been flushed"
	case floor > s.Summary.Base:
		v.Action, v.Reason = Refuse, fmt.Sprintf("%s; batches up to sequence %d were flushed", reason, floor)
	default:
		v.Action, v.Reason = Drop, reason+"; nothing was written after it"
	}
	return v
}

// Sealed checks a segment whose successor begins at next and nextOffset. Any defect is
// corruption.
func Sealed(s segment.Scan, next, nextOffset uint64) Verdict {
	v := Verdict{Position: s.Summary.Size, Sequence: s.Cursor.Sequence, Offset: s.Cursor.Offset, Proven: next}
	switch {
	case isNewer(s):
		v.Action, v.Reason = Newer, "written by a newer release"
	case s.HeaderErr != nil:
		v.Action, v.Reason = Refuse, s.HeaderErr.Error()
		v.Position, v.Sequence = 0, s.Summary.Base
	case s.Damage != nil:
		v.Action, v.Reason, v.Offset = Refuse, s.Damage.Err.Error(), s.Damage.Offset
	case s.Cursor.Sequence != next:
		v.Action, v.Reason = Refuse, fmt.Sprintf("the segment ends at sequence %d, but the next one begins at %d", s.Cursor.Sequence, next)
	case s.Cursor.Offset != nextOffset:
		v.Action, v.Reason = Refuse, fmt.Sprintf("the segment ends at offset %d, but the next one begins at %d", s.Cursor.Offset, nextOffset)
	default:
		v.Action, v.Reason = Keep, "the segment is intact"
	}
	return v
}

func isNewer(s segment.Scan) bool {
	return errors.Is(s.HeaderErr, segment.ErrNewer) || (s.Damage != nil && errors.Is(s.Damage.Err, segment.ErrNewer))
}
