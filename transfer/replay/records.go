// SPDX-License-Identifier: Apache-2.0

package replay

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"margay.dev/client"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
	"margay.dev/wire/kafkaextras"
)

// record is a stored record. Its bytes are valid only during its visit.
type record struct {
	batch.Record
	offset   uint64
	appended time.Time
}

func nextRecord(r *batch.Reader, rec *record) (bool, error) {
	more, err := r.Next(&rec.Record)
	if more {
		rec.offset, rec.appended = r.Offset(), time.UnixMicro(r.AppendTime())
	}
	return more, err
}

func (r *record) dedupID() string {
	if len(r.Headers) == 0 || r.Headers[0].Key != batch.DedupHeader {
		return ""
	}
	return string(r.Headers[0].Value)
}

// again returns the record for a publish at a time. It becomes due and expires when the original would have.
// If it has expired, live is false.
func (r *record) again(now, due time.Time) (rec client.Record, live bool) {
	rec = client.Record{Key: bytes.Clone(r.Key), Value: bytes.Clone(r.Value), Timestamp: time.UnixMicro(r.Timestamp), Priority: r.Priority}
	headers := r.Headers
	if rec.DedupID = r.dedupID(); rec.DedupID != "" {
		headers = headers[1:]
	}
	for _, h := range headers {
		rec.Headers = append(rec.Headers, client.Header{Key: h.Key, Value: bytes.Clone(h.Value)})
	}
	kafkaextras.Apply(rec.Headers) // so that null values stay null
	if due.IsZero() && r.Delay > 0 {
		due = r.appended.Add(r.Delay)
	}
	rec.Delay = max(due.Sub(now), 0)
	if r.TTL == 0 {
		return rec.With(client.NoTTL()), true // or it would get a cache's default
	}
	rec.TTL = r.appended.Add(r.TTL).Sub(now)
	return rec, rec.TTL > rec.Delay
}

// records visits the selected records that the log has not deleted, in order of offset. keep is the log's
// setting. Offsets that no intact batch has become problems.
func (s *shard) records(ctx context.Context, keep string, visit func(*record) error) error {
	if !s.hasRecords() {
		return nil
	}
	if err := s.relocatedRecords(keep, visit); err != nil {
		return err
	}
	next := max(s.From, s.start.Offset)
	reach := func(offset uint64) {
		if offset = min(offset, s.To); offset > next {
			s.problem("%s has no intact records at offsets %d to %d", s.dir, next, offset-1)
			next = offset
		}
	}
	each := func(b batch.Batch) error {
		reach(b.BaseOffset())
		if b.IsSkip() { // no record is missing
			next = max(next, b.NextOffset())
		}
		if b.IsControl() || b.IsCarried() {
			return nil
		}
		var rec record
		for records := b.Records(); ; {
			more, err := nextRecord(records, &rec)
			if !more || err != nil {
				return err
			}
			if rec.offset < next || rec.offset >= s.To {
				continue
			}
			next = rec.offset + 1
			if err := visit(&rec); err != nil {
				return err
			}
		}
	}
	if err := s.scanObjects(ctx, next, each); err != nil {
		return err
	}
	return s.scanFiles(ctx, func(b batch.Batch, _ location) error { return each(b) })
}

// relocatedRecords visits the records before the log's start. Any later one still has its original.
func (s *shard) relocatedRecords(keep string, visit func(*record) error) error {
	trimmed := s.horizon.Offset
	if keep == control.KeepNewest {
		trimmed = s.horizon.Trimmed
	}
	var loaded location
	var records map[uint64]*record
	for _, offset := range slices.Sorted(maps.Keys(s.relocated)) {
		if offset < trimmed || offset >= s.start.Offset {
			continue
		}
		var err error
		if at := s.relocated[offset]; at != loaded {
			loaded = at
			records, err = s.readBatch(at)
		}
		if err == nil {
			err = visit(records[offset])
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// readBatch returns the records of a batch by offset.
func (s *shard) readBatch(at location) (map[uint64]*record, error) {
	f, err := s.files.OpenRead(at.file)
	if err != nil {
		return nil, err
	}
	b := make(batch.Batch, at.size)
	_, err = f.ReadAt(b, at.pos)
	if err := errors.Join(err, f.Close()); err != nil {
		return nil, err
	}
	byOffset := map[uint64]*record{}
	for records := b.Records(); ; {
		rec := new(record)
		more, err := nextRecord(records, rec)
		if !more || err != nil {
			return byOffset, err
		}
		rec.Headers = slices.Clone(rec.Headers) // the reader reuses them
		byOffset[rec.offset] = rec
	}
}
