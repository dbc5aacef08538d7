// SPDX-License-Identifier: Apache-2.0

// Package logread iterates over the batches of a log. A log returns them in chunks: whole, verified
// batches, back to back. [Batches] splits one chunk. An [Iterator] reads a range chunk by chunk, and
// passes over the batches that a repair or retention has deleted.
package logread

import (
	"errors"
	"fmt"
	"iter"

	"margay.dev/broker/internal/reading/historypool"
	"margay.dev/storage"
	"margay.dev/wire/batch"
)

// ErrNoBatch means that the log ends before the range does.
var ErrNoBatch = errors.New("the log has no batch")

// Batches yields the batches of a chunk that a log returned. They alias the chunk. It does not
// verify them, so it must not be given bytes from a client or a peer.
func Batches(chunk []byte) iter.Seq[batch.Batch] {
	return func(yield func(batch.Batch) bool) {
		for rest := chunk; len(rest) > 0; {
			b := first(rest)
			if !yield(b) {
				return
			}
			rest = rest[len(b):]
		}
	}
}

// first limits the batch's capacity, so that an append to it cannot overwrite the next one.
func first(chunk []byte) batch.Batch {
	n := batch.Batch(chunk).Size()
	return chunk[:n:n]
}

// Source describes the log that an [Iterator] reads.
type Source struct {
	// Read returns a chunk of the batches in [seq, until), with the errors of [storage.Log.Read]. It
	// may reuse the memory of the previous chunk.
	Read func(seq, until uint64) ([]byte, error)
	// Start returns the sequence of the log's oldest batch. If it is set, the iterator continues
	// there after segments were deleted. Otherwise it fails with [storage.ErrDropped].
	Start func() uint64
	// OnGap, if set, is called for each range that a repair has deleted. If it returns false, the
	// iterator fails with that error. Otherwise it continues after the gap.
	OnGap func(*storage.GapError) bool
	// Job, if set, waits for a permit before each read and each batch. The caller must end it. Read must
	// fail once the job's quit channel is closed.
	Job *historypool.Job
}

// Iterator reads a range of a log in order. It is not safe for concurrent use. Range over
// [Iterator.All], or, to do something between two reads:
//
//	for it.Fill() {
//		for b := range it.Chunk() { ... }
//	}
//	return it.Err()
type Iterator struct {
	source      Source
	next, until uint64
	chunk       []byte // the batches that were read and not consumed
	err         error
}

// New returns an iterator over the batches with sequences in [from, until).
func New(source Source, from, until uint64) *Iterator {
	return &Iterator{source: source, next: from, until: until}
}

// Fill reads the next chunk, unless the current one has batches left. It returns false at the end
// of the range and after an error.
func (it *Iterator) Fill() bool {
	for len(it.chunk) == 0 && !it.Done() {
		it.source.Job.Wait()
		chunk, err := it.source.Read(it.next, it.until)
		switch {
		case err != nil:
			it.skipOrFail(err)
		case len(chunk) == 0: // reading again would never end
			it.err = fmt.Errorf("%w at sequence %d", ErrNoBatch, it.next)
		default:
			it.chunk = chunk
		}
	}
	return len(it.chunk) > 0
}

// skipOrFail moves past the deleted batches that err reports, or else ends the iteration with it.
func (it *Iterator) skipOrFail(err error) {
	if gap, ok := errors.AsType[*storage.GapError](err); ok {
		if it.source.OnGap == nil || it.source.OnGap(gap) {
			it.next = gap.ToSequence
			return
		}
	} else if errors.Is(err, storage.ErrDropped) && it.source.Start != nil {
		// A start that has not moved explains nothing, and the same read would fail again.
		if start := it.source.Start(); start > it.next {
			it.next = start
			return
		}
	}
	it.err = err
}

// Chunk yields the rest of the current chunk. If the loop is left early, the batch at which that
// happened is not consumed, and is the first of the next loop.
func (it *Iterator) Chunk() iter.Seq[batch.Batch] {
	return func(yield func(batch.Batch) bool) {
		for b := range Batches(it.chunk) {
			it.source.Job.Wait()
			if !yield(b) {
				return
			}
			it.source.Job.Count(len(b))
			it.chunk, it.next = it.chunk[len(b):], b.Sequence()+1
		}
	}
}

// All yields the rest of the range, and resumes like [Iterator.Chunk]. Check [Iterator.Err] after it.
func (it *Iterator) All() iter.Seq[batch.Batch] {
	return func(yield func(batch.Batch) bool) {
		for it.Fill() {
			it.Chunk()(yield)
			if len(it.chunk) > 0 { // the loop was left early
				return
			}
		}
	}
}

// Sequence returns the sequence of the first batch that was neither consumed nor passed over.
func (it *Iterator) Sequence() uint64 { return it.next }

// Done reports whether the iterator has reached the end of its range, or has failed.
func (it *Iterator) Done() bool { return it.err != nil || it.next >= it.until }

// Err returns the error that ended the iteration, or nil.
func (it *Iterator) Err() error { return it.err }
