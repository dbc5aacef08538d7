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
func (c *Core) Open(now int64, eff *Effects) { c.open(now, eff) }

func (c *Core) failWaiting(err *code.Error, eff *Effects) {
	for i := range c.pending {
		if e := &c.pending[i]; e.waiting {
			e.waiting = false
			eff.Answers = append(eff.Answers, Answer{To: e.to, Err: err})
		}
	}
	for _, r := range c.retries {
		eff.Answers = append(eff.Answers, Answer{To: r.to, Err: err})
	}
	c.retries = nil
	c.cutWaiters(0, err, eff)
	if c.mark < c.length {
		c.groups.Stall(c.mark)
	}
}
