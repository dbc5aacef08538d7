// SPDX-License-Identifier: Apache-2.0

package shard

import "margay.dev/wire/code"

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
