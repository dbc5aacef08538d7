// SPDX-License-Identifier: Apache-2.0

package stream

import (
	"cmp"
	"context"
	"errors"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/reading/logread"
	"margay.dev/broker/internal/tiering/tierread"
	"margay.dev/storage"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// errNoPermit means that a part must wait for the history pool, which then wakes the subscription.
var errNoPermit = errors.New("no permit of the history pool is free")

// MayReadHistory reports whether the subscription may read a chunk of the log now. If it may not,
// [Subscription.Ready] receives a value once it may. The next write, Step or Rest frees the permit.
func (s *Subscription) MayReadHistory() bool {
	if s.job == nil {
		s.job = s.parts[0].shard.ReplayJob(s.queue.Wake)
	}
	return s.job.Try()
}

// CountHistory records the bytes that were read after [Subscription.MayReadHistory].
func (s *Subscription) CountHistory(bytes int) { s.job.Count(bytes) }

// histories advances each part that is not live, and reports whether more may be ready.
func (s *Subscription) histories(ctx context.Context) (more bool, err error) {
	first, refused := s.first, false
	for n := range s.parts {
		i := (first + n) % len(s.parts)
		p := s.parts[i]
		if p.live || p.done {
			continue
		}
		busy, err := s.history(ctx, p)
		switch {
		case errors.Is(err, errNoPermit):
			if !refused { // or the first part would take every permit, until it has caught up
				s.first, refused = i, true
			}
		case err != nil:
			return false, err
		default:
			more = more || busy
		}
		// This follows the read, or live batches could take all credit from the parts that are behind.
		if busy && s.outOfCredit() {
			if !refused { // or this part would take all credit, until it has caught up
				s.first = (i + 1) % len(s.parts)
			}
			break
		}
	}
	return more, nil
}

// history delivers one chunk from the log, and joins the hub when it has reached it.
func (s *Subscription) history(ctx context.Context, p *part) (busy bool, err error) {
	switch waiting, late := p.fetch.Waiting(); {
	case late != nil:
		return false, p.failure(late)
	case waiting:
		return false, nil
	}
	if err := p.checkTrimmed(); err != nil {
		return false, err
	}
	start := p.shard.View().Start
	if p.replay.page != nil || (p.next < start.Offset && p.shard.Compacted() && !s.feed) {
		return true, s.replayRelocated(ctx, p)
	}
	if p.next < start.Offset || p.seq < start.Sequence { // a trim may begin the log inside a batch
		s.gap(p, p.next, start.Offset, wire.GapRetention)
		p.seq = max(p.seq, start.Sequence)
		p.seeks = p.isArchived()
	}
	if p.seeks {
		if err := p.find(); err != nil {
			return s.readFailed(p, err)
		}
	}
	hub := p.shard.Hub()
	if p.seq >= hub.Sequence() {
		if pos, ok := hub.Join(s.queue, p.seq); ok {
			p.live, p.next = true, max(p.next, pos.Offset)
			return false, nil
		}
		if err := hub.Err(); err != nil {
			return false, err
		}
		return true, nil // the hub has moved on meanwhile
	}
	if !s.MayReadHistory() {
		return false, errNoPermit
	}
	var gap *storage.GapError
	c := chunks.Get().(*chunk)
	defer c.recycle() // the lane copies what is written to it
	stored, err := p.shard.Read(c.buf[:], p.seq, min(s.stepBytes(), cmp.Or(p.readBytes, readChunk)))
	switch {
	case errors.As(err, &gap):
		s.gap(p, p.next, gap.ToOffset, wire.GapAcceptedLoss)
		p.seq = gap.ToSequence
		return true, nil
	case err != nil:
		return s.readFailed(p, err)
	case ctx.Err() != nil: // the chunk may have records from after the end of a grant
		return false, ctx.Err()
	}
	s.examine(p, c, stored)
	return true, s.deliverStored(p, c)
}

// readFailed returns the result of [Subscription.history] after a read has failed.
func (s *Subscription) readFailed(p *part, err error) (busy bool, _ error) {
	if errors.Is(err, storage.ErrDropped) {
		return true, nil // retention passed us: the new start is in the view
	}
	failure := host.ReadError(err)
	if p.fetch.Begin(err, tierread.Patience, s.queue.Wake) || p.fetch.Delay(failure, s.queue.Wake) {
		return false, nil
	}
	return false, p.failure(failure)
}

// failure returns the error that ends the subscription after a failed read. The shard's end explains more.
func (p *part) failure(err *code.Error) error {
	if ended := p.shard.Hub().Err(); ended != nil {
		return ended
	}
	return err
}

// deliverStored sends an examined chunk: runs of batches as stored, and slices of batches that the
// subscriber receives only in part.
func (s *Subscription) deliverStored(p *part, c *chunk) error {
	r := batchRun{s: s, p: p, chunk: c.examined, mark: c.mark, joined: &c.joined}
	partial := c.partial
	for b := range logread.Batches(c.examined) {
		if p.skips(b) && !b.IsSkip() {
			if err := r.skip(b); err != nil {
				return err
			}
			continue
		}
		if b.BaseOffset() > p.next {
			if err := r.send(); err != nil {
				return err
			}
			s.gap(p, p.next, b.BaseOffset(), wire.GapAcceptedLoss)
		}
		if b.IsSkip() { // it is no loss, unlike a repair's gap before it
			if err := r.bridge(b); err != nil {
				return err
			}
			continue
		}
		// Whatever was skipped above, no later batch may pass for a whole one: that would bypass the filter.
		for len(partial) > 0 && partial[0].sequence < b.Sequence() {
			partial = partial[1:]
		}
		if len(partial) == 0 || partial[0].sequence != b.Sequence() {
			r.pass(b)
			continue
		}
		if err := r.skip(b); err != nil {
			return err
		}
		if err := s.sendSlice(p, b, partial[0].selected); err != nil {
			return err
		}
	}
	return r.send()
}

// sendSlice sends part of a batch. If it could not be decompressed, only this subscriber gets a gap.
func (s *Subscription) sendSlice(p *part, b batch.Batch, x selected) error {
	if x.records == 0 {
		return nil
	}
	if x.frame != nil {
		s.tally.delivery(x.records, len(x.frame))
		return s.write(x.frame)
	}
	s.tally.gap(wire.GapUnreadable, b.NextOffset()-b.BaseOffset())
	s.out = wire.AppendFrame(s.out, 0, &wire.Gap{Shard: p.id, From: b.BaseOffset(), To: b.NextOffset(), Reason: wire.GapUnreadable})
	return nil
}

// batchRun is a run of batches that are sent as they are stored: joined, and then chunk[from:at].
type batchRun struct {
	s        *Subscription
	p        *part
	chunk    []byte
	mark     uint64
	from, at int
	records  int
	joined   *[]byte // copies of the batches before the run's last skip
}

// pass adds a batch to the run.
func (r *batchRun) pass(b batch.Batch) {
	r.at += len(b)
	r.records += b.Count()
	r.p.seq, r.p.next = b.Sequence()+1, max(r.p.next, b.NextOffset())
}

// skip ends the run before a batch and starts the next run after it.
func (r *batchRun) skip(b batch.Batch) error {
	if err := r.send(); err != nil {
		return err
	}
	r.at += len(b)
	r.from = r.at
	r.p.seq = b.Sequence() + 1
	if b.TakesOffsets() {
		r.p.next = max(r.p.next, b.NextOffset())
	}
	return nil
}

// bridge moves the position past a skip. The run of a Kafka listener continues after it, because an imported
// topic may have a skip every few records.
func (r *batchRun) bridge(b batch.Batch) error {
	r.p.skipped = true
	if !r.p.kafka {
		return r.skip(b)
	}
	*r.joined = append(*r.joined, r.chunk[r.from:r.at]...)
	r.pass(b)
	r.from = r.at
	return nil
}

// send sends the run.
func (r *batchRun) send() error {
	stored := r.chunk[r.from:r.at]
	r.from = r.at
	if len(*r.joined) > 0 {
		*r.joined = append(*r.joined, stored...)
		stored, *r.joined = *r.joined, (*r.joined)[:0]
	}
	if len(stored) == 0 {
		return nil
	}
	d := wire.Deliver{Shard: r.p.id, Mark: r.mark, Batch: batch.Batch(stored)}
	r.s.out = d.AppendHead(r.s.out)
	r.s.tally.delivery(r.records, len(stored))
	r.records = 0
	return r.s.write(stored)
}
