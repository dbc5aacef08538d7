// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// commit advances the high-water mark, acknowledges waiting requests, and adds newly committed
// batches to eff.Committed for fan-out. Readers must never see a record that a restart erases (S4).
func (c *Core) commit(eff *Effects) {
	to := min(c.durable.committable(c.moves), c.length)
	c.answerEarly(to, eff)
	if to <= c.mark {
		return
	}
	n := int(to - c.mark)
	for i := range c.pending[:n] {
		e := &c.pending[i]
		if e.waiting {
			eff.Answers = append(eff.Answers, Answer{To: e.to, Ack: c.ack(e, true)})
		}
		c.ceiling = e.batch.NextOffset()
		switch {
		case e.batch.IsControl() && !e.batch.IsCheckpoint():
			c.committedControl(e.batch, eff)
		case e.batch.IsCarried():
			c.carriedTo(e.batch)
		case e.batch.HasOffsets():
			c.groups.Committed(e.batch)
		}
		eff.Committed = append(eff.Committed, Committed{Batch: e.batch, To: e.to})
	}
	rest := copy(c.pending, c.pending[n:])
	clear(c.pending[rest:])
	c.pending = c.pending[:rest]
	c.mark = to
	c.cursors.commit(c.mark)
	c.lasts.commit(c.mark)
	c.keys.commit(c.mark, c.ceiling)
	c.groups.Commit(c.mark)
	c.answerRetries(eff)
	c.answerWaiters(eff)
}

// answerEarly acknowledges the publishes that asked for less than the log's rule and have reached
// their level. Batches below committing are about to commit.
func (c *Core) answerEarly(committing uint64, eff *Effects) {
	if c.cfg.MinAck == AckQuorum { // such publishes are refused
		return
	}
	for i := range c.pending {
		e := &c.pending[i]
		sequence := e.batch.Sequence()
		early := e.level == AckNone || e.level < c.cfg.Rule && sequence >= committing
		if e.waiting && early && sequence < c.durable.reach(e.level) {
			e.waiting = false
			eff.Answers = append(eff.Answers, Answer{To: e.to, Ack: c.ack(e, false)})
		}
	}
}

func (c *Core) ack(e *entry, committed bool) Ack {
	b := e.batch
	replicas, flushed := c.durable.copies(b.Sequence() + 1)
	return Ack{
		BaseOffset: b.BaseOffset(), Generation: b.Generation(), AppendTime: b.AppendTime(), Count: uint32(b.Count()),
		Replicas: replicas, Flushed: flushed, Committed: committed, Sums: e.sums,
	}
}

func (c *Core) answerRetries(eff *Effects) {
	rest := c.retries[:0]
	for _, r := range c.retries {
		if r.dependsOn > c.ceiling {
			rest = append(rest, r)
			continue
		}
		if r.err == nil {
			r.ack.Replicas, r.ack.Flushed = c.durable.copies(c.mark)
		}
		eff.Answers = append(eff.Answers, Answer{To: r.to, Ack: r.ack, Err: r.err})
	}
	clear(c.retries[len(rest):])
	c.retries = rest
}

// committedControl applies a new log start. Segments may be deleted only after it has committed.
func (c *Core) committedControl(b batch.Batch, eff *Effects) {
	entries, err := b.Entries()
	if err != nil {
		return // this core encoded it
	}
	for _, e := range entries {
		if s, ok := e.(batch.LogStart); ok {
			c.started(LogStart{s.Sequence, s.Offset}, eff)
		}
	}
}

// cut rolls back the pending batches from sequence at onwards, and all state derived from them.
// Their requests fail with err, and the next append reuses their offsets.
func (c *Core) cut(at uint64, err *code.Error, eff *Effects) {
	if at >= c.length {
		return
	}
	at = max(at, c.mark)
	keep := int(at - c.mark)
	for i := range c.pending[keep:] {
		e := &c.pending[keep+i]
		if e.waiting {
			eff.Answers = append(eff.Answers, Answer{To: e.to, Err: err})
		}
	}
	first := &c.pending[keep]
	c.length, c.nextOffset, c.segment = first.batch.Sequence(), first.batch.BaseOffset(), first.before
	c.needsCheckpoint = first.needed
	c.producers.cut(c.nextOffset)
	c.cursors.cut(at)
	c.lasts.cut(at, c.lastAppend+lastRetry.Microseconds())
	c.dedups.cut(c.nextOffset)
	c.keys.pending.cut(at)
	c.sums.cut(c.nextOffset)
	// This step's deliveries may depend on those batches and have not been sent yet.
	c.groups.Cut(at, eff.Hands)
	clear(eff.Hands)
	eff.Hands = eff.Hands[:0]
	c.sweepAgain = min(c.sweepAgain, at)
	c.durable.strict = min(c.durable.strict, at)
	c.gens.cut(at)
	if c.gens.last() != c.cfg.Generation {
		c.opened = false
	}
	clear(c.pending[keep:])
	c.pending = c.pending[:keep]
	rest := c.retries[:0]
	for _, r := range c.retries {
		if r.dependsOn <= c.nextOffset {
			rest = append(rest, r)
			continue
		}
		// The batch that this response depends on was rolled back.
		eff.Answers = append(eff.Answers, Answer{To: r.to, Err: err})
	}
	clear(c.retries[len(rest):])
	c.retries = rest
	c.cutWaiters(at, err, eff)
	c.cutMoves(at)
}

// expire fails publishes whose deadline has passed. Their batches stay pending and may still
// commit.
func (c *Core) expire(now int64, eff *Effects) {
	if c.nextDeadline == 0 || now < c.nextDeadline {
		return
	}
	c.nextDeadline = 0
	for i := range c.pending {
		e := &c.pending[i]
		switch {
		case !e.waiting || e.deadline == 0:
		case e.deadline <= now:
			e.waiting = false
			eff.Answers = append(eff.Answers, Answer{To: e.to, Err: code.New(code.Timeout, "the record is appended and not yet durable")})
		case c.nextDeadline == 0 || e.deadline < c.nextDeadline:
			c.nextDeadline = e.deadline
		}
	}
}
