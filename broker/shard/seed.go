// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"slices"

	"margay.dev/wire/batch"
)

// Seed describes how a tiered log continues from its objects.
type Seed struct {
	Generation uint64          // above all that the shard has had; no leader may use it
	Rows       []batch.TierRow // as in [Manifest]
	Start      LogStart        // may be beyond the replayed batches
	// Lossy means that readers may have seen another history, which can differ anywhere.
	Lossy bool
}

// Seed returns the first batches of a log whose records are all in the store, and the number of transactions
// that it has ended. The core must have replayed the newest object, if there is one, and is unusable afterwards.
func (c *Core) Seed(now int64, s Seed) (batches []batch.Batch, aborted int) {
	end := later(LogStart{c.log.length, c.log.nextOffset}, s.Start)
	c.log.restore(end.Sequence, end.Offset)
	c.log.replayStart(s.Start, nil)
	c.log.tier.beginAt(end)
	c.log.fork.due = true // the records that were never uploaded are lost
	c.loseTrimmed(now, s.Start.Offset)
	aborted = c.slots.abandon()
	return c.Relist(now, s), aborted
}

// loseTrimmed settles the messages before a recovered log's start, which no group's scan would settle. It
// discards the entries, because the next checkpoint has their effect.
func (c *Core) loseTrimmed(now int64, start uint64) {
	groups := c.queue.groups
	groups.Begin(now, c.log.length)
	groups.Lose(start, func(uint64) bool { return false }) // a trim may have followed the last upload
	groups.End()
}

// Relist returns the batches that replace the rows of a replayed log. It ignores s.Start. The core is unusable
// afterwards.
func (c *Core) Relist(now int64, s Seed) []batch.Batch {
	c.cfg.Generation = s.Generation
	c.log.tier = tiering{used: true, local: c.log.tier.local}
	for _, row := range s.Rows {
		c.log.tier.add(row)
	}
	var eff Effects
	c.log.checkpoint(now, &eff)
	// The opening ends the last uploaded generation, so a reader that is beyond it learns of the loss.
	opening := batch.Opening{Generation: s.Generation, Leader: c.cfg.Node, Replicas: []string{c.cfg.Node}}
	if s.Lossy {
		opening.Lossy, opening.LossySequence, opening.LossyOffset = true, c.log.length, c.log.nextOffset
	}
	c.log.control(now, &eff, opening)
	return eff.Append
}

// abandon ends the unfinished transactions. A release reads only files, which no longer have their batches.
func (t *slots) abandon() (ended int) {
	for _, producer := range slices.Clone(t.table.keys()) {
		v, _ := t.get(producer)
		s := v.value
		if s.State != batch.SlotOpen && !releasing(&s) {
			continue
		}
		abort := &ChangeSlot{Producer: s.Producer, Name: s.Name, Epoch: s.Epoch, Number: s.Number, State: batch.SlotAborted}
		t.set(t.log.length, nextSlot(s, abort))
		ended++
	}
	return ended
}
