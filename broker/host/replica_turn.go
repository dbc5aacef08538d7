// SPDX-License-Identifier: Apache-2.0

package host

import (
	"slices"
	"time"

	"margay.dev/broker/internal/repair"
	"margay.dev/broker/internal/shardkeys"
	"margay.dev/broker/replica"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// This file is a replica's turn. The broker's scheduler steps all replicas in cycles:
//
//  1. Each leader appends and ships its new batches, and each follower appends those it has received.
//     Both add their logs to the cycle's flush.
//  2. When the cycle ends, one frame of the journal flushes those logs.
//  3. In the next cycle, the followers confirm, and the leaders commit what has been confirmed. Their
//     messages to one peer are queued together, and so share a write.
//
// A follower's turn is suspended between 1 and 3, exactly as if its flush had blocked. A simulation
// therefore runs both halves in one call.

// stepReplica runs a replica's turn, or one half of it. It is the replica's [scheduler.Step].
func (h *Host) stepReplica(r *Replica) (pause time.Duration, ended bool) {
	if r.awaitsFlush && r.log.flushing.Load() {
		return time.Hour, false // the flush resumes it
	}
	if !r.awaitsFlush {
		mustFlush, ended := r.beginTurn()
		if ended {
			return 0, true
		}
		if mustFlush {
			r.awaitsFlush = true
			r.log.startFlush(r.wake.resume)
			return time.Hour, false
		}
	}
	r.awaitsFlush = false
	h.endTurn(r)
	if r.Busy() {
		return 0, false
	}
	return r.Pause(), false
}

// turnReplica runs a whole turn, and reports whether it was the last.
func (h *Host) turnReplica(r *Replica) (ended bool) {
	if _, ended = r.beginTurn(); !ended {
		h.endTurn(r)
	}
	return ended
}

// endTurn ends a replica's turn, and passes a change of its status to the host's loop.
func (h *Host) endTurn(r *Replica) {
	before := r.reported
	r.endTurn()
	if status := r.reported; status != before {
		r.wake.mayBlock() // the loop may be busy
		h.noteStatus(r.Ref, status)
	}
}

// beginTurn takes the replica's assignment and messages. mustFlush reports that it has appended
// batches as a follower, and will flush them in [Replica.endTurn] unless that has been done.
func (r *Replica) beginTurn() (mustFlush, ended bool) {
	r.log.watch.BeginTurn()
	r.wake.clear()
	r.mu.Lock()
	next, inbox, closed := *r.next, r.inbox, r.closed
	r.inbox = nil
	r.mu.Unlock()
	if closed != nil || next != r.given || !r.isRoutine(inbox) {
		r.wake.mayBlock()
	}
	if closed != nil {
		r.finish(inbox, closed)
		r.log.watch.EndTurn(true)
		return false, true
	}
	if next != r.given {
		r.reassign(next)
	}
	r.log.openIfDue()
	r.checkLog() // before any message, so that a log in doubt confirms nothing and casts no vote
	now := r.cluster.cfg.Boot()
	for _, in := range inbox {
		if m := in.message; m.Kind == replica.Append && len(m.Batches) > 0 {
			r.holdAppends(!m.Lazy)
			mustFlush = !m.Lazy
		}
		if repair.Handles(in.message.Kind) {
			r.repair.Receive(now, in.from.Peer, in.message)
			r.noteRepaired()
		} else {
			r.core.Receive(now, r.env, in.from, in.message)
		}
		in.release()
	}
	return mustFlush && r.leader == nil && r.log.disk != nil && !r.log.memory, false
}

// endTurn lets the core act on what the turn has received, and runs the shard if the replica leads.
func (r *Replica) endTurn() {
	defer r.log.watch.EndTurn(false)
	r.advance(r.core.Advance)
	if r.log.startsLate && r.core.CaughtUp() {
		r.log.recheckStart()
	}
	if r.leader != nil {
		r.lead()
	} else if r.settings.Keep == control.KeepNewest {
		r.standby.CatchUp(r.store.clock(), shardkeys.FollowerLog{
			Start: r.log.State().Start, Mark: r.core.Mark(), Readable: r.log.disk != nil && r.log.damaged == nil,
			PastGap: r.log.PastGap, Read: r.log.read,
		}, r.keyMemory)
	}
	r.repair.AdvanceCheck(r.assigned.Replication.Move, r.leader != nil)
	r.checkLog() // again, because nothing else would wake the replica for a fault of this turn
	r.report()
}

// isRoutine reports whether a turn will only replicate. Any other turn may wait for the disk. Thousands
// of elections share their flushes only if they wait at the same time, so they must not queue for the
// scheduler's few workers.
func (r *Replica) isRoutine(inbox []received) bool {
	settled := r.served() != nil || r.core.Following() != replica.Session{}
	return settled && r.log.disk != nil && !slices.ContainsFunc(inbox, func(in received) bool {
		m := in.message
		beginsSegment := slices.ContainsFunc(m.Batches, batch.Batch.IsCheckpointStart)
		return m.Kind != replica.Append && m.Kind != replica.Ack || beginsSegment
	})
}

// holdAppends lets the log keep its next small appends in memory, if each is flushed before anything
// depends on it, and is then on other disks too.
func (r *Replica) holdAppends(flushed bool) {
	r.log.holdAppends(flushed && !r.log.alone && r.settings.MinAck == control.AckQuorum)
}
