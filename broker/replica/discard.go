// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"fmt"

	"margay.dev/wire/control"
)

// This file decides what a follower does with batches that its leader lacks.
//
// An election normally proves that they were never committed. It does not if it counted a voter that
// had restarted, because that voter's files may have been rolled back. Such batches are in doubt.

// Archive is an optional part of [Env] that preserves batches in doubt.
type Archive interface {
	// Keep durably stores the batches from a sequence onwards outside the log, and reports that to
	// the operator. If it fails, the log is not truncated. If it keeps the whole log, it may erase it.
	Keep(from uint64) error
	// GenerationEnd returns the end of the latest generation, up to the given one, in the history of
	// a leader's log, including its deleted part. It returns the zero position if that is unknown.
	GenerationEnd(generation uint64) control.Position
}

// completeSince returns the [control.Replication.CompleteSince] of a truncate or a rebuild. These
// carry it in a field that they do not otherwise use, and that earlier releases leave at zero.
func (m *Message) completeSince() uint64 { return m.FlushTo }

// requestDiscard sends a truncate or a rebuild.
func (c *Core) requestDiscard(env Env, f *follower, m Message) bool {
	m.FlushTo = c.assigned.Replication.CompleteSince
	return c.request(env, f, &m)
}

// rebuild erases a copy that shares no retained batch with its leader's log.
func (c *Core) rebuild(env Env, m *Message) {
	// Everything that this copy shares with the leader lies before a committed log start. A majority
	// without this replica holds that start, so no election depends on this copy.
	agreed, err := sharedHistory(env, m, c.mark)
	if err != nil {
		c.unfollow(env, DiskError)
	} else if c.discard(env, m, agreed, 0) {
		c.mark, c.caughtUp, c.following.next = 0, false, m.Start
	}
}

// sharedHistory returns the length of a follower's log that the sender of a rebuild has deleted by a
// committed decision. The batches after it were never part of that leader's log.
func sharedHistory(log Log, m *Message, mark uint64) (uint64, error) {
	if m.Position == (control.Position{}) { // the leader does not know, or runs an earlier release
		return m.Start, nil
	}
	length, err := prefixWithin(log, m.Position)
	start := log.State().Start
	if err != nil || length <= start {
		return min(start, m.Position.Length), err
	}
	generation, err := log.GenerationAt(length - 1)
	if generation != m.Position.Generation { // the logs may have diverged in any earlier generation
		length = min(length, max(start, mark))
	}
	return length, err
}

// discard shortens the log to length, because it differs from the leader's after at most agreed batches.
func (c *Core) discard(env Env, m *Message, agreed, length uint64) bool {
	if agreed < c.mark {
		c.Lose(env, fmt.Sprintf("leader %s diverges at sequence %d, below the committed length %d; the copy will be kept in lost/",
			c.following.session.Peer, agreed, c.mark))
		c.diverged = true
		return false
	}
	if length <= env.State().Start {
		length = 0 // whether or not the archive erases the log first
	}
	// Without the promise, an older leader would take the shorter log for data loss after a restart.
	err := env.Promise(c.generation)
	if err == nil {
		err = keepIfInDoubt(env, agreed, m.completeSince())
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
	archive, ok := env.(Archive)
	log := env.State()
	if from = max(from, log.Start); !ok || from >= log.End.Length {
		return nil
	}
	if completeSince != 0 {
		generation, err := env.GenerationAt(from)
		if err != nil || generation >= completeSince {
			return err
		}
	}
	return archive.Keep(from)
}
