// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"fmt"

	"margay.dev/internal/brokerapi"
)

// This file decides what a follower does with batches that its leader lacks.
//
// An election normally proves that they were never committed. It does not if it counted a voter that
// had restarted, because that voter's files may have been rolled back. Such batches are in doubt.

// truncateTail discards the batches beyond the leader's limit, and reports the new position.
func (c *Core) truncateTail(env Env, t truncateRequest) {
	agreed, err := prefixWithin(env, t.limit)
	if err != nil {
		c.unfollow(env, DiskError)
		return
	}
	discarded := c.discard(env, agreed, agreed, t.completeSince)
	if discarded {
		c.reportPosition(env)
	}
}

// rebuild erases a copy that shares no retained batch with its leader's log.
func (c *Core) rebuild(env Env, r rebuildRequest) {
	// Everything that this copy shares with the leader lies before a committed log start. A majority
	// without this replica holds that start, so no election depends on this copy.
	agreed, err := sharedHistory(env, r, c.mark)
	if err != nil {
		c.unfollow(env, DiskError)
		return
	}
	erased := c.discard(env, agreed, 0, r.completeSince)
	if erased {
		c.mark = 0
		c.caughtUp = false
		c.following.next = r.start
	}
}

// sharedHistory returns the length of a follower's log that the sender of a rebuild has deleted by a
// committed decision. The batches after it were never part of that leader's log.
func sharedHistory(log Log, r rebuildRequest, mark uint64) (uint64, error) {
	if r.generationEnd == (brokerapi.Position{}) { // the leader does not know
		return r.start, nil
	}
	length, err := prefixWithin(log, r.generationEnd)
	start := log.State().Start
	if err != nil || length <= start {
		return min(start, r.generationEnd.Length), err
	}
	generation, err := log.GenerationAt(length - 1)
	if generation != r.generationEnd.Generation { // the logs may have diverged in any earlier generation
		length = min(length, max(start, mark))
	}
	return length, err
}

// discard shortens the log to length, because it differs from the leader's after at most agreed batches.
// It reports whether it did.
func (c *Core) discard(env Env, agreed, length, completeSince uint64) bool {
	if agreed < c.mark { // committed batches are never removed
		c.Lose(env, fmt.Sprintf("leader %s diverges at sequence %d, below the committed length %d; the copy will be kept in lost/",
			c.following.session.Peer, agreed, c.mark))
		c.diverged = true
		return false
	}
	if length <= env.State().Start {
		length = 0 // whether or not [Storage.Keep] erases the log first
	}
	// Without the promise, an older leader would take the shorter log for data loss after a restart.
	err := env.Promise(c.generation)
	if err == nil {
		err = keepIfInDoubt(env, agreed, completeSince)
	}
	if err == nil {
		err = truncate(env, length)
	}
	if err != nil {
		c.unfollow(env, DiskError)
	}
	return err == nil
}

// keepIfInDoubt archives the batches from a sequence onwards, unless they were never committed.
func keepIfInDoubt(env Env, from, completeSince uint64) error {
	log := env.State()
	from = max(from, log.Start)
	if from >= log.End.Length {
		return nil
	}
	if completeSince != 0 { // otherwise nothing is known about any election
		generation, err := env.GenerationAt(from)
		if err != nil {
			return err
		}
		if generation >= completeSince { // every later election proved that its winner lacked no commit
			return nil
		}
	}
	return env.Keep(from)
}
