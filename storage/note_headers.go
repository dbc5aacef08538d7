// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"slices"

	"margay.dev/wire/batch"
)

// maxNoteHeaders bounds a log's [noteHeaders] while its note is not renewed.
const maxNoteHeaders = 2048

// noteHeaders lists the headers of the newest segment's large batches after the state note, by position. A
// renewal needs no more of most batches, and so need not read them and verify them again.
//
// The headers come from the appends, whose callers have verified the batches. One read from the file would
// be unchecked, because a single checksum covers the producer's fields and the records.
//
// A renewal keeps a copy of the slice, so its elements must never be overwritten.
type noteHeaders []noteHeader

type noteHeader struct {
	position int64
	header   [batch.HeaderSize]byte
}

// with returns the list with an appended batch, if that has at least minBytes. Zero admits none.
func (h noteHeaders) with(b batch.Batch, position int64, minBytes int) noteHeaders {
	if minBytes == 0 || len(b) < minBytes || len(h) >= maxNoteHeaders {
		return h
	}
	return append(h, noteHeader{position, [batch.HeaderSize]byte(b)})
}

// from returns the headers at or after a position. They share the list's memory.
func (h noteHeaders) from(position int64) noteHeaders {
	i := slices.IndexFunc(h, func(x noteHeader) bool { return x.position >= position })
	if i < 0 {
		return nil
	}
	return h[i:]
}
