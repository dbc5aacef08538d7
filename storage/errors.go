// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"errors"
	"fmt"

	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
)

var (
	// ErrPoisoned means that a flush failed, so the unflushed batches may or may not be on disk.
	// The log refuses writes until it is reopened.
	ErrPoisoned = errors.New("log is closed for writing after a failed flush")
	// ErrFull means that there is no space. The refused batches were not stored, and the same
	// append may succeed later.
	ErrFull = vfs.ErrFull
	// ErrDropped means that the batches were removed by retention.
	ErrDropped = errors.New("removed by retention")
	// ErrOutOfRange means a sequence or an offset beyond the end of the log.
	ErrOutOfRange = errors.New("beyond the end of the log")
	// ErrOrder means batches that do not follow the tail.
	ErrOrder = segment.ErrOrder
	// ErrCheckpoint means that a checkpoint part is misplaced or missing.
	ErrCheckpoint = segment.ErrCheckpoint
	// ErrNewerFormat means that a newer release wrote the files. This release must not read or
	// truncate them.
	ErrNewerFormat = segment.ErrNewer
	// ErrForeign means a file or directory that belongs to another log, shard, node or cluster.
	ErrForeign = errors.New("belongs to another log, shard, node or cluster")
	// ErrNotExist means that there is no log in the directory.
	ErrNotExist = vfs.ErrNotExist
	// ErrExist means that the directory already holds a log.
	ErrExist = vfs.ErrExist
	// ErrClosed means that the log was closed.
	ErrClosed = errors.New("log is closed")
	// ErrInvalid means that an option or argument is invalid.
	ErrInvalid = errors.New("invalid")
)

// CorruptError reports damage to flushed data in this copy of a shard. Its files have not been
// changed.
type CorruptError struct {
	File     string
	Pos      int64  // byte position in the file
	Sequence uint64 // expected sequence at Pos
	Offset   uint64 // expected base offset at Pos
	Reason   string
}

func (e *CorruptError) Error() string {
	return fmt.Sprintf("damaged %s at byte %d: sequence %d, offset %d: %s", e.File, e.Pos, e.Sequence, e.Offset, e.Reason)
}

// GapError reports that an operator's repair deleted the requested batches. Reading can resume at
// ToSequence and ToOffset.
type GapError struct {
	FromSequence, ToSequence uint64
	FromOffset, ToOffset     uint64
}

func (e *GapError) Error() string {
	return fmt.Sprintf("sequences %d to %d, offsets %d to %d were deleted by a repair", e.FromSequence, e.ToSequence, e.FromOffset, e.ToOffset)
}
