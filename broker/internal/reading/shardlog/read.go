// SPDX-License-Identifier: Apache-2.0

package shardlog

import (
	"errors"
	"sort"

	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/wire/batch"
)

// This file has the three reads that cover both tiers. Every reader of a stream's old batches must use
// them, because the files of a tiered log report its uploaded batches as deleted.
//
// Each reads the files first, and only then loads the manifest. The view is published before files are
// deleted, so that order finds a batch that moves meanwhile. None waits for the store: it starts the
// download and fails. A [Reader] waits.

// Read is [storage.Log.ReadTo] for both tiers. The log must exist. The caller must pass its error to
// [Log.Check].
func (l *Log) Read(buf []byte, seq, until uint64, maxBytes int) ([]byte, error) {
	batches, err := l.Load().ReadTo(buf, seq, until, maxBytes)
	if !errors.Is(err, storage.ErrDropped) {
		return batches, err
	}
	m := l.manifest()
	if m == nil || seq < m.Start.Sequence {
		return nil, err
	}
	if rows := archivedFrom(m, seq); len(rows) > 0 && rows[0].FromSequence <= seq {
		return l.Archive.Read(rows, buf, seq, until, maxBytes)
	}
	if h, ok := m.Hole(seq); ok {
		return nil, &storage.GapError{FromSequence: h.From.Sequence, ToSequence: h.To.Sequence, FromOffset: h.From.Offset, ToOffset: h.To.Offset}
	}
	return nil, errNoTier
}

// errNoTier means that files are gone before the local start has passed them. It is not
// [storage.ErrDropped], for which a reader would skip the records or retry without a pause.
var errNoTier = errors.New("the batch is neither in the files nor in the manifest")

// Find returns the sequence of the record batch or the skip that holds offset, or of the first one after it.
func (l *Log) Find(offset uint64) (uint64, error) {
	files := l.Load()
	if files == nil {
		return 0, nil
	}
	seq, err := files.FindOffset(offset)
	if !errors.Is(err, storage.ErrDropped) {
		return seq, l.Check(err)
	}
	m := l.manifest()
	if m == nil || offset < m.Start.Offset {
		return 0, err
	}
	for _, row := range archivedFromOffset(m, offset) {
		if row.FromOffset < row.ToOffset {
			return l.Archive.FindOffset(row, max(offset, row.FromOffset))
		}
	}
	if offset < m.LocalStart.Offset { // it is in a hole
		return l.Find(m.LocalStart.Offset)
	}
	return 0, errNoTier
}

// FindTime returns the first offset appended at or after t (us).
func (l *Log) FindTime(t int64) (uint64, error) {
	files := l.Load()
	if files == nil {
		return 0, nil
	}
	offset, err := files.FindTime(t)
	m := l.manifest()
	dropped := errors.Is(err, storage.ErrDropped)
	if m == nil || (err != nil && !dropped) {
		return offset, l.Check(err)
	}
	// For a time before the files, they return their first offset without an error. A trim to that would
	// delete the whole archive. So their result counts only if they also hold the batch before it.
	if !dropped && offset > files.State().StartOffset {
		return offset, nil
	}
	row, ok := m.RowFromTime(t)
	if !ok || (!dropped && row.FromOffset >= offset) {
		return offset, err
	}
	return l.Archive.FindTime(row, t)
}

// manifest returns the current manifest, or nil if the log is not tiered.
func (l *Log) manifest() *shard.Manifest {
	if l.View == nil {
		return nil
	}
	if v := l.View.Load(); v != nil {
		return v.Manifest
	}
	return nil
}

// archived returns the rows that begin before the local start. Later ones are read from the files.
func archived(m *shard.Manifest) []batch.TierRow {
	return m.Rows[:sort.Search(len(m.Rows), func(i int) bool { return m.Rows[i].FromSequence >= m.LocalStart.Sequence })]
}

// archivedFrom returns those of them that end after a sequence.
func archivedFrom(m *shard.Manifest, seq uint64) []batch.TierRow {
	rows := archived(m)
	return rows[sort.Search(len(rows), func(i int) bool { return rows[i].ToSequence > seq }):]
}

// archivedFromOffset returns those of them that end after an offset.
func archivedFromOffset(m *shard.Manifest, offset uint64) []batch.TierRow {
	rows := archived(m)
	return rows[sort.Search(len(rows), func(i int) bool { return rows[i].ToOffset > offset }):]
}

// SkipUnscheduled returns an offset before which no archived record from an offset on has a TTL or a
// delay, or is lost. It needs no store.
func (l *Log) SkipUnscheduled(offset uint64) uint64 {
	m := l.manifest()
	if m == nil {
		return offset
	}
	for _, row := range archivedFromOffset(m, offset) {
		if row.Scheduled || row.FromOffset > offset {
			break
		}
		offset = row.ToOffset
	}
	return offset
}
