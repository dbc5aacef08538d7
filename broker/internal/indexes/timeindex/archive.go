// SPDX-License-Identifier: Apache-2.0

package timeindex

import (
	"context"

	"margay.dev/broker/internal/reading/historypool"
	"margay.dev/storage"
	"margay.dev/wire/batch"
)

// Archive is implemented by a [Log] that may have segments in an object store.
type Archive interface {
	// Rows lists the uploaded segments, oldest first. They include every segment that an earlier call of
	// [Log.Segments] has left out for its upload.
	Rows() []batch.TierRow
	// TimeIndex returns what [Builder.Encode] has returned for a row.
	TimeIndex(ctx context.Context, job *historypool.Job, row batch.TierRow) ([]byte, error)
}

// infoOf returns the description of a row's segment that is in the header of its time index. It
// has the uploader's generation, so that a reader needs only the row.
func infoOf(row batch.TierRow) storage.SegmentInfo {
	return storage.SegmentInfo{
		BaseSequence: row.FromSequence, NextSequence: row.ToSequence, BaseOffset: row.FromOffset, NextOffset: row.ToOffset,
		Generation: row.Generation, FirstAppendTime: row.FirstAppendTime, LastAppendTime: row.LastAppendTime, Bytes: row.SegmentBytes,
	}
}

// archivedCandidates returns the uploaded segments below the first file that may hold a match. Their rows
// summarize them, so this needs no store.
func (s *search) archivedCandidates(firstFile uint64) []candidate {
	archive, ok := s.index.log.(Archive)
	if !ok {
		return nil
	}
	var candidates []candidate
	rows := archive.Rows()
	for i := range rows {
		row := &rows[i]
		if row.FromSequence >= firstFile || row.ToSequence <= s.StartSequence || row.FromOffset == row.ToOffset {
			continue
		}
		total := block{Original: bounds{MinOffset: row.FromOffset, MaxMillis: row.MaxTimestamp}}
		candidates = s.consider(candidates, &total, candidate{row: row})
	}
	return candidates
}

// archivedBlocks returns the blocks of an uploaded segment. If its time index is damaged, it reads the
// batches instead.
func (x *Index) archivedBlocks(ctx context.Context, row batch.TierRow) ([]block, error) {
	defer x.job.End()
	data, err := x.log.(Archive).TimeIndex(ctx, x.job, row)
	if err != nil {
		return nil, err
	}
	if blocks := x.files.decode(infoOf(row), data); blocks != nil {
		return blocks, nil
	}
	var fresh segmentIndex
	err = x.eachBatch(ctx, row.FromSequence, row.ToSequence, fresh.add)
	return fresh.blocks, err
}

// Builder builds the time index of a sealed segment for its object in a store. The zero value is
// ready for use.
type Builder struct {
	segment segmentIndex
}

// Add describes the segment's next batch.
func (b *Builder) Add(next batch.Batch) error {
	if len(b.segment.blocks) == 0 {
		b.segment.total = newBlock(next.Sequence())
	}
	return b.segment.add(next)
}

// MaxMillis returns the greatest timestamp of the records, in Unix milliseconds, and at least -1.
func (b *Builder) MaxMillis() int64 {
	return max(b.segment.total.Original.MaxMillis, b.segment.total.Relocated.MaxMillis)
}

// Encode returns the index in the format of its file. row describes the segment.
func (b *Builder) Encode(id batch.LogID, shard uint32, row batch.TierRow) []byte {
	f := files{id: id, shard: shard}
	return f.encode(infoOf(row), b.segment.blocks)
}

// MaxMillisOf returns [Builder.MaxMillis], given what [Builder.Encode] has returned for a row. If data is
// anything else, ok is false.
func MaxMillisOf(id batch.LogID, shard uint32, row batch.TierRow, data []byte) (millis int64, ok bool) {
	f := files{id: id, shard: shard}
	blocks := f.decode(infoOf(row), data)
	millis = -1
	for _, b := range blocks {
		millis = max(millis, b.Original.MaxMillis, b.Relocated.MaxMillis)
	}
	return millis, blocks != nil
}
