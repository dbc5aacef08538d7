// SPDX-License-Identifier: Apache-2.0

package shard

import "margay.dev/wire/code"

// commit advances the high-water mark and responds: steps 4 and 5 of the commit path (see [Core]).
func (c *Core) commit(eff *Effects) {
	to := min(c.log.durable.committable(c.log.moves), c.log.length)
	c.replies.respondEarly(to, eff)
	if to <= c.log.mark {
		return
	}
	n := int(to - c.log.mark)
	for i := range c.log.pending[:n] {
		e := &c.log.pending[i]
		if e.waiting {
			eff.Answers = append(eff.Answers, Answer{To: e.to, Ack: c.replies.ack(e, true)})
		}
		c.log.ceiling = e.batch.NextOffset()
		switch {
		case e.batch.IsSkip():
			c.queue.noteSkips()
			c.queue.groups.Committed(e.batch)
		case e.batch.IsControl() && !e.batch.IsCheckpoint():
			c.compactor.committedControl(e.batch, eff)
		case e.batch.IsCarried():
			c.queue.indexRelocated(e.batch)
		case e.batch.HasOffsets():
			c.queue.groups.Committed(e.batch)
		}
		if c.cfg.KeepUnsettled {
			c.queue.sizes.add(e.batch)
		}
		eff.Committed = append(eff.Committed, Committed{Batch: e.batch, To: e.to})
	}
	c.log.commit(to)
	c.log.tier.commitReplacement(c.log.mark)
	c.cursors.commit(c.log.mark)
	c.kept.commit(c.log.mark)
	c.lasts.commit(c.log.mark)
	c.schedules.commit(c.log.mark)
	c.slots.commit(c.log.mark)
	c.keys.commit(c.log.mark, c.log.ceiling)
	c.queue.groups.Commit(c.log.mark)
	c.replies.respondToRetries(eff)
	c.replies.respondToWaiters(eff)
}

// mayAppend reports whether the caller still writes batches appended during this event. It reports
// write results after it has consumed Effects.Append.
func mayAppend(ev Event) bool {
	switch ev.(type) {
	case Written, Flushed, Quorum, Stalled, WriteFailed, Lost:
		return false
	}
	return true
}

// cut rolls back the pending batches from sequence at onwards, and all state derived from them.
// Their requests fail with err.
func (c *Core) cut(at uint64, err *code.Error, eff *Effects) {
	if at >= c.log.length {
		return
	}
	at = max(at, c.log.mark)
	c.replies.fail(at, err, eff)
	c.log.cut(at)
	c.producers.cut(c.log.nextOffset)
	c.externals.cut(c.log.nextOffset)
	c.kept.cut(at)
	c.verdicts.cut(at)
	c.cursors.cut(at)
	c.lasts.cut(at, c.log.lastAppend+lastRetry.Microseconds())
	c.schedules.cut(at)
	c.slots.cut(at, err, eff)
	c.dedups.cut(c.log.nextOffset)
	c.keys.cut(at)
	c.placements.cut(at)
	c.queue.drops.cut(at)
	// This step's deliveries may depend on those batches and have not been sent yet.
	c.queue.groups.Cut(at, eff.Hands)
	clear(eff.Hands)
	eff.Hands = eff.Hands[:0]
}

// Quorum reports what a majority of the replicas holds.
type Quorum struct {
	Length  uint64 // batches below it are flushed on a majority; in a memory log, held by one
	Written uint64 // batches below it are written on a majority
	Copies  int    // the size of a majority; 0 if unchanged
}

// Stalled fails every waiting request with Err because nothing can commit at present. The pending
// batches stay in the log and may commit later, so Err must report an unknown outcome. Groups
// deliver nothing until the first of those batches commits.
type Stalled struct{ Err *code.Error }

func (Quorum) shardEvent()  {}
func (Stalled) shardEvent() {}

// Open appends the generation's opening batch. The leader of a replicated shard calls it right after
// the replay. Replayed batches may not be on a majority yet, so until the opening batch commits the
// caller must only write and flush: it must not serve requests or perform any other effect.
func (c *Core) Open(now int64, eff *Effects) { c.log.appendOpening(now, eff) }

func (c *Core) stall(err *code.Error, eff *Effects) {
	c.replies.fail(c.log.mark, err, eff)
	c.slots.failWaiters(err, eff)
	if c.log.mark < c.log.length {
		c.queue.groups.Stall(c.log.mark)
	}
}
