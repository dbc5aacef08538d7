// SPDX-License-Identifier: Apache-2.0

package order

import (
	"math"
	"slices"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

// A shard may store the successors of a duplicate or a conflict without waiting for the client. If the
// response to such a batch is lost, the batch is overtaken:
//
//  1. Its retry is out of order, because the shard has stored a later sequence. That proves that no attempt
//     is stored, or ever will be.
//  2. If its caller still waits, the later batches are concurrent with it. It then starts again after them,
//     under a new sequence.
//  3. Otherwise it must not be stored after them. The line sends it as an inquiry, which has no sequence and
//     cannot be stored. The response has the original's offset, or the key's current version.
//
// An independent batch skips step 2, because its records have lost for different reasons and have different
// callers.
//
// A leader needs no memory of the first response for this, so it works after any failover.

// maxSpan bounds the distance between the oldest unfinished sequence and the newest. It must stay below the
// 256 batches among which a shard recognizes a retry, or step 1 would prove nothing.
const maxSpan = 240

// noVersion is a version that no key can have.
const noVersion = math.MaxUint64

// Describe completes the frame of a batch that [Line.Take] has returned. shards is the log's number of shards.
func (it *Item[T]) Describe(f *wire.Publish, shards uint32) {
	f.Previous, f.Attempt, f.Conditions = it.Previous, it.Attempt, it.Conditions
	f.Probe, f.Independent = it.Probe, it.Independent > 0
	switch last := len(f.Conditions) - 1; {
	case !it.overtaken:
		f.Passable = it.passable
	case f.Independent:
		f.Probe = shards
	case last >= 0: // the shard still reports a duplicate first, and then the first condition that fails
		f.Conditions = slices.Clone(f.Conditions)
		f.Conditions[last].Version = noVersion
	default:
		f.Probe = shards
	}
}

// mayBePassed reports whether the shard may store a batch's successors without it. A named producer's next
// process may give the sequence to another record, which the shard must not skip.
func (l *Line[T]) mayBePassed(it *Item[T]) bool {
	careful := it.Elsewhere || len(it.Conditions) > 0 || it.Independent > 0
	return careful && it.Probe == 0 && l.id != 0 && l.cfg.Named == 0
}

// isOvertaken is step 1.
func (l *Line[T]) isOvertaken(it *Item[T], err *code.Error) bool {
	if !it.passable || it.overtaken || err.Code != code.OutOfOrder || err.Details.LastSequence <= it.Sequence {
		return false
	}
	// The class is unknown if the shard remembers no earlier batch. That is expected if there is none.
	// Otherwise the shard has forgotten some, and perhaps this one.
	return err.Class != code.ClassUnknown || l.first == 0 || l.first > it.Sequence
}

// Requeue is step 2. It processes the response with the ticket, and returns true, only if the batch is
// overtaken and awaited returns true.
func (l *Line[T]) Requeue(ticket uint64, err *code.Error, awaited func(value T) bool) bool {
	i := l.sentAs(ticket)
	if i < 0 || l.items[i].Independent > 0 || !l.isOvertaken(l.items[i], err) || !awaited(l.items[i].Value) {
		return false
	}
	it := l.items[i]
	l.onResponse(ticket)
	l.dropSequence(it, err)
	l.remove(i)
	l.items = append(l.items, it)
	l.turn()
	return true
}

// inquire begins step 3.
func (l *Line[T]) inquire(it *Item[T], err *code.Error) {
	l.dropSequence(it, err)
	it.overtaken, l.rewind = true, true
}

// dropSequence forgets the attempts of a batch that err shows to be overtaken.
func (l *Line[T]) dropSequence(it *Item[T], err *code.Error) {
	it.maybe, it.unfenced = false, nil
	it.ID, it.Sequence, it.Attempt = 0, 0, 0
	l.settled = max(l.settled, err.Details.LastSequence)
	l.strays = true // only the producer's entry keeps an earlier attempt out
}

// inquired returns the outcome of a batch whose inquiry has got err, or nil if err decides nothing.
func inquired(err *code.Error) *code.Error {
	index, ofRecord := err.Details.Get(code.DetailIndex)
	switch {
	case !ofRecord:
		return nil
	case err.Code == code.NotFound:
		return errForgotten()
	case err.Code != code.Conflict:
		return nil //nolint:nilerr // nil means that err decides nothing
	}
	return errLateConflict(index, err.Details.Latest)
}

func errForgotten() *code.Error {
	return code.New(code.OutcomeUnknown, "the record was a duplicate, but its dedup id expired before the original's offset was reported")
}

// errLateConflict returns the error for a condition that failed at an earlier time. The key may be absent again,
// as the condition required. The caller still gets its current version (R16).
func errLateConflict(index, latest uint64) *code.Error {
	return code.New(code.Conflict, "a condition has failed, and the key of record %d has version %d by now", index, latest).
		With(code.DetailIndex, index).With(code.DetailLatest, latest)
}
