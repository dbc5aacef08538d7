// SPDX-License-Identifier: Apache-2.0

package replicaloop

import (
	"time"

	"margay.dev/wire/code"
)

// This file is a replica's turn, which has these steps:
//
//  1. The set receives the newest assignment and the peers' messages. A follower appends their batches.
//  2. The set advances: a member confirms, votes or takes the lead, and a lone copy takes it at once.
//  3. A leader commits earlier batches, and appends new ones; see lead.go.
//  4. The set concludes the turn, and the replica reports its status to the host.
//
// The scheduler steps all replicas in cycles, so that they share their flushes:
//
//   - Leaders and followers append, and add their logs to the cycle's flush.
//   - When the cycle ends, one frame of the journal flushes those logs.
//   - In the next cycle, the followers confirm, and the leaders commit what has been confirmed. Their
//     messages to one peer are queued together, and so share a write.
//
// A follower's turn is suspended between steps 1 and 2, exactly as if its flush had blocked. A
// simulation therefore runs both halves in one call. A lone copy is suspended after step 4, until its
// flush ends.

// untilWoken is the pause of a replica that waits for an event.
const untilWoken = time.Hour

// step runs a turn, or one half of it. It is the replica's [scheduler.Step]. Keep behavior out of it,
// because a simulation calls [Replica.Turn] instead.
func (r *Replica) step() (pause time.Duration, ended bool) {
	if r.awaitsFlush && r.log.flushing.Load() {
		return untilWoken, false // the end of the flush resumes it
	}
	r.awaitsFlush = false
	if !r.midTurn {
		mustFlush, ended := r.beginTurn()
		if ended {
			return 0, true
		}
		if mustFlush {
			r.awaitsFlush = true
			r.midTurn = true
			r.log.startFlush(r.wake.Resume)
			return untilWoken, false
		}
	}
	r.midTurn = false
	ended = r.endTurn()
	switch {
	case ended:
		return 0, true
	case r.awaitsFlush:
		return untilWoken, false
	case r.Busy():
		return 0, false
	}
	return r.Pause(), false
}

// Turn runs a whole turn for a simulation, and reports whether it was the last.
func (r *Replica) Turn() (ended bool) {
	if _, ended = r.beginTurn(); ended {
		return true
	}
	return r.endTurn()
}

// beginTurn has the set receive its input, unless the replica must end.
func (r *Replica) beginTurn() (mustFlush, ended bool) {
	r.log.watch.BeginTurn()
	r.wake.Clear()
	if _, closed := r.input(); closed != nil {
		r.finish(closed)
		return false, true
	}
	return r.set.receive(), false
}

// endTurn has the set advance, runs the shard if the replica leads, and reports the result.
func (r *Replica) endTurn() (ended bool) {
	r.set.advance()
	if r.shard != nil {
		r.lead()
	}
	if why := r.set.conclude(); why != nil {
		r.finish(why)
		return true
	}
	r.show(r.set.mark())
	r.keepNote()
	r.log.keepFlushNote(r.wake.MayBlock)
	r.eraseCopies()
	r.log.watch.EndTurn(false) // first, because waiting for the host is no fault of the disk
	r.report()
	return false
}

// report passes a changed status to the host, which routes requests to a shard that serves.
func (r *Replica) report() {
	r.status.Serving, r.status.Generation = nil, 0
	if r.serving() {
		r.status.Serving, r.status.Generation = r.shard.Shard, r.leadership.generation
	}
	if r.status != r.reported {
		r.reported = r.status
		r.wake.MayBlock() // the host's loop may be busy
		r.onStatus(r.status)
	}
}

// finish is the last turn.
func (r *Replica) finish(why *code.Error) {
	r.wake.MayBlock()
	if r.shard != nil {
		r.shard.Close(why) // first, so that clients get this reason rather than a redirect
	}
	r.set.finish(why)
	r.pool.remove(r)
	if !r.log.memory { // the host keeps or drops a memory log
		r.log.close()
	}
	r.log.watch.EndTurn(true)
}

// Busy reports whether the replica has work for another turn.
func (r *Replica) Busy() bool { return r.wake.Pending() || (r.takesRequests() && r.shard.Busy()) }

// Pause returns how long the replica may go without a turn if nothing arrives.
func (r *Replica) Pause() time.Duration {
	d := min(r.set.pause(), r.notePause(), r.log.flushNotePause())
	if r.takesRequests() { // otherwise a timer that is due would make the loop spin
		d = min(d, r.shard.Pause())
	}
	return max(d, time.Millisecond)
}
