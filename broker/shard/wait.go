// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// waiter is a response that is sent when a batch commits, or fails if it is rolled back.
type waiter struct {
	sequence uint64
	answer   Answer
}

// answerAfter responds once the batch at sequence is committed.
func (c *Core) answerAfter(sequence uint64, a Answer, eff *Effects) {
	if sequence < c.mark {
		eff.Answers = append(eff.Answers, a)
		return
	}
	c.waiters = append(c.waiters, waiter{sequence, a})
}

// answerWaiters sends the responses whose batches have committed.
func (c *Core) answerWaiters(eff *Effects) {
	rest := c.waiters[:0]
	for _, w := range c.waiters {
		if w.sequence >= c.mark {
			rest = append(rest, w)
			continue
		}
		eff.Answers = append(eff.Answers, w.answer)
	}
	clear(c.waiters[len(rest):])
	c.waiters = rest
}

// cutWaiters fails the responses that wait for a batch from sequence at onwards.
func (c *Core) cutWaiters(at uint64, err *code.Error, eff *Effects) {
	rest := c.waiters[:0]
	for _, w := range c.waiters {
		if w.sequence < at {
			rest = append(rest, w)
			continue
		}
		eff.Answers = append(eff.Answers, Answer{To: w.answer.To, Err: err})
	}
	clear(c.waiters[len(rest):])
	c.waiters = rest
}

// entrySize is the estimated size of an encoded control entry.
const entrySize = 128

// beginControl prepares the log for a control batch of n bytes and returns its sequence and append
// time.
func (c *Core) beginControl(now, n int64, eff *Effects) (sequence uint64, at int64) {
	c.rollFor(now, batch.HeaderSize+n, eff)
	c.open(now, eff)
	return c.length, c.at(now)
}
