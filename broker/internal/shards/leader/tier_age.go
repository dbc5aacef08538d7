// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"context"
	"sync/atomic"

	"margay.dev/broker/internal/reading/shardlog"
	"margay.dev/broker/internal/shards/shardloop"
	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
)

// ageSearch finds the records within a tiered shard's oldest segment that exceed the age limit; see
// [shard.Core.RecordsOverdue].
type ageSearch struct {
	due    bool  // the last retention check has asked for a search; the loop owns it
	before int64 // append time to search for; the loop owns it

	busy   atomic.Bool  // a search or its deletion is in flight
	oldest atomic.Int64 // lower bound of the records' append times, so that an idle shard searches only once
}

// noteOverdue records what a retention check has left to do for segments that outlast the segment age.
func (s *Shard) noteOverdue(now int64, check shard.Tick) {
	s.aging.before, s.aging.due = s.core.RecordsOverdue(now, check, s.aging.oldest.Load())
	s.parts.Check(s.core.SegmentOverdue(now), s.cfg.SegmentAge)
}

// startOverdue starts that work. It has the preconditions of the uploads' step.
func (s *Shard) startOverdue() {
	s.parts.Step()
	due, before := s.aging.due, s.aging.before
	s.aging.due = false
	if due && !s.aging.busy.Load() {
		s.aging.busy.Store(true)
		s.tasks.Resume(func() { s.ageOut(before) })
	}
}

// ageOut deletes the records that were appended before a time. After a failure, the next retention check asks again.
func (s *Shard) ageOut(before int64) {
	offset, appended, err := s.firstRecordSince(before)
	if err != nil { // the read path reports a store that fails
		s.aging.busy.Store(false)
		return
	}
	done := shardloop.Func(func(a shard.Answer) {
		if a.Err == nil && a.Ack.BaseOffset >= offset {
			s.aging.oldest.Store(appended)
		}
		s.aging.busy.Store(false)
	})
	if refused := s.inbox.Post(&shard.AgeOut{Offset: offset, Before: before, To: done}, done); refused != nil {
		done(shard.Answer{Err: refused})
	}
}

// firstRecordSince returns the offset and append time of the first record that was appended at or after t.
// If there is none, it returns the log's end and t.
func (s *Shard) firstRecordSince(t int64) (offset uint64, appended int64, err error) {
	ctx := context.Background() // a wait for the store ends with the shard
	v, r := s.View(), s.log.Reader(nil)
	offset, err = r.FindTime(ctx, t)
	if err != nil {
		return 0, 0, err
	}
	offset = max(offset, v.Start.Offset)
	if offset >= v.Ceiling {
		return v.Ceiling, t, nil
	}
	seq, err := r.Find(ctx, offset)
	if err != nil {
		return 0, 0, err
	}
	b, err := r.Read(ctx, seq, seq+1, shardlog.ReadOne)
	if len(b) == 0 { // without an error, only a gap follows
		return offset, t, s.log.Check(err)
	}
	return offset, batch.Batch(b).AppendTime(), nil
}
