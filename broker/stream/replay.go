// SPDX-License-Identifier: Apache-2.0

package stream

import (
	"context"
	"errors"

	"margay.dev/broker/host"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/storage/keyindex"
	"margay.dev/wire"
	"margay.dev/wire/batch"
)

// replayPage is the number of relocated records that a reader looks up at once. Each takes 16 bytes.
const replayPage = 1024

// replay is the state of a part that is below the start of a compacted log.
//
// Compaction relocates live records to the end of the log, in no useful order, and moves the start
// past their offsets. A part below the start reads those records in offset order, with the help of
// the shard's index, and then continues in the log. If the start overtakes it again, so does this.
// Its position only rises, so no record is delivered twice.
type replay struct {
	page *shard.RelocatedPage // the records from the part's position on; nil if not looked up
	// since is the log's start when the reader began, or was last told of a removed tombstone. It is
	// zero for a reader that resumes.
	since shard.LogStart
}

// replayRelocated delivers some of the records below the log's start.
func (s *Subscription) replayRelocated(ctx context.Context, p *part) (err error) {
	r := &p.replay
	if r.page == nil {
		s.job.Suspend() // the shard's loop may be busy
		r.page, err = p.shard.Relocated(ctx, p.next, replayPage)
		s.job.Release()
		if err != nil {
			return err
		}
	}
	c := chunks.Get().(*chunk)
	defer c.recycle()
	for read := 0; len(r.page.Records) > 0; {
		if read >= s.stepBytes() {
			return nil
		}
		if !s.MayReadHistory() {
			return errNoPermit
		}
		run := sameBatch(r.page.Records)
		b, err := p.shard.Batch(c.buf[:], run[0].Sequence)
		s.CountHistory(len(b))
		switch _, repaired := errors.AsType[*storage.GapError](err); {
		case repaired:
			s.gap(p, p.next, run[len(run)-1].Offset+1, wire.GapAcceptedLoss)
		case errors.Is(err, storage.ErrDropped): // relocated again, or no longer live
			r.page = nil
			return nil
		case err != nil:
			if e := p.shard.Hub().Err(); e != nil {
				return e
			}
			return host.ReadError(err)
		default:
			if err := s.deliverRelocated(p, b, run); err != nil {
				return err
			}
		}
		read, r.page.Records = read+len(b), r.page.Records[len(run):]
	}
	s.passHole(p, r.page.Until)
	r.page = nil
	// The client learns its position from this if the page ended with a hole or filtered records.
	s.report(p, p.shard.View())
	return nil
}

// sameBatch returns the leading records that are stored in one batch.
func sameBatch(records []keyindex.Relocated) []keyindex.Relocated {
	n := 1
	for n < len(records) && records[n].Sequence == records[0].Sequence {
		n++
	}
	return records[:n]
}

// missed reports whether the reader must be told of the hole from its position up to an offset.
func (p *part) missed(until uint64) bool {
	if p.next >= until || !p.replay.page.Missed(p.next, p.replay.since) {
		return false
	}
	return p.shard.View().Misses(p.next, until) // a skip hides no deletion
}

// passHole moves the position over offsets that have no records. A gap covers no record that can
// still be delivered, because clients skip to its end.
func (s *Subscription) passHole(p *part, until uint64) {
	if p.missed(until) {
		s.gap(p, p.next, until, wire.GapRetention)
		if p.shard.KeepsNewest() { // one gap says that any key may have been deleted
			p.replay.since = p.replay.page.Start
		}
	}
	p.next = max(p.next, until)
}

// deliverRelocated sends the listed records of b, each as a slice with its original offset,
// generation and append time.
func (s *Subscription) deliverRelocated(p *part, b batch.Batch, run []keyindex.Relocated) error {
	var (
		rec     batch.Record
		records = b.Records()
		now     = p.shard.Now()
		frame   = wire.DeliverSlice{Shard: p.id, Mark: p.shard.View().Ceiling}
		count   int
	)
	send := func() error {
		if count == 0 {
			return nil
		}
		s.tally.delivery(count, len(frame.Slices))
		s.out = frame.AppendHead(s.out)
		err := s.write(frame.Slices)
		frame.Slices, count = frame.Slices[:0], 0
		return err
	}
	for _, at := range run {
		err := host.FindRelocated(records, b, at.Offset, &rec)
		if err != nil {
			return host.ReadError(err)
		}
		if p.missed(at.Offset) || len(frame.Slices)+len(rec.Value) > coalesce {
			if err := send(); err != nil {
				return err
			}
		}
		s.passHole(p, at.Offset)
		expired := rec.TTL > 0 && records.AppendTime()+rec.TTL.Microseconds() <= now
		meta := rec.Meta()
		silent := p.kafka && records.IsSilentExpiry(&meta)
		if !expired && !silent && records.AppendTime() >= p.after && s.sel.Matches(rec.Key) {
			if frame.Slices, err = records.AppendRelocatedSlice(frame.Slices, &rec); err != nil {
				return host.ReadError(err)
			}
			count++
		}
		p.next = at.Offset + 1
	}
	return send()
}
