// SPDX-License-Identifier: Apache-2.0

package replicaloop

import (
	"slices"

	"margay.dev/broker/internal/shards/leader"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// This file runs the shard of a replica that leads. A publish takes two turns of [Replica.lead]:
//
//  1. [Replica.runRound] takes it from the inbox and steps the shard's core.
//  2. [Replica.append] appends the batch. The set then adds the log to the [cycleFlush]: a member in
//     afterAppend, where it also ships the batch, and a lone copy in flush. That flush begins when the
//     scheduler's cycle ends, and the followers flush concurrently.
//  3. In a later turn, [Replica.commit] reports to the core how much a majority has flushed.
//  4. [Replica.deliver] checks the lease, and the shard responds.
//
// Each turn commits earlier batches (steps 3 and 4) before it takes new requests (steps 1 and 2).
//
// Invariants:
//
//   - A batch is shipped only after the local append has succeeded.
//   - The shard serves no client until its set reports that the leader is established.
//   - Without a lease, no response or record leaves the shard (S6).
//
// None of these steps ends the leadership. The set does that, before or after them.

// maxUncommitted bounds the bytes of one shard that wait for a majority.
const maxUncommitted = 32 << 20

// leadership is a replica's progress as the leader of one generation. The replica's turns own it.
type leadership struct {
	generation uint64
	serving    bool   // clients may use the shard
	suspended  bool   // the last turn found no lease
	flushTo    uint64 // length that must be flushed
	pending    int64  // bytes written and not committed
}

// startLeading replays the log into a new shard, and opens the log for that if it is closed. The caller
// completes the opening, and passes the shard to [Replica.setShard].
func (r *Replica) startLeading(settings *control.Log, cfg leader.Config) (*leader.Loop, error) {
	r.wake.MayBlock()
	r.leadership = leadership{generation: cfg.Generation}
	cfg.Wake = r.wake
	cfg.Watch = r.log.watch
	cfg.Damage = &r.log.foundDamage
	s := r.pool.cfg.Shards.NewLoop(r.ref, settings, cfg)
	defer r.log.watch.BeginRecovery()()
	replayed := r.pool.watchReplay(r.ref, settings)
	if err := r.log.replay(storage.Replayer{Basis: r.noteBasis(settings), Visit: s.Replay, Restore: s.RestoreNote}); err != nil {
		return nil, err
	}
	replayed(r.log.stored, s)
	if r.log.stored != nil { // otherwise the first append creates it
		if err := s.Attach(r.log.stored); err != nil {
			return nil, err
		}
	}
	s.Start()
	return s, nil
}

// lead commits what a majority has confirmed, and then takes new requests.
func (r *Replica) lead() {
	s := r.shard
	quorum, established := r.set.quorum()
	if !established { // until the opening commits, a later leader may replace what it inherited
		return
	}
	now, began := s.Now(), r.store.Clock()
	err := s.CheckLease()
	r.leadership.suspended = err != nil
	if err != nil {
		r.failRequests(now, err)
		return
	}
	s.SetFollowersFlushed(r.set.followersFlushed())
	r.commit(now, quorum)
	r.deliver()
	if !r.leadership.serving {
		r.leadership.serving = true // Replica.report then has the host route requests to the shard
		s.Serve()
	}
	r.set.afterCommit(now, began)
	if r.takesRequests() {
		r.runRound()
	}
	r.set.flush() // also for the writes that the previous flush did not cover
}

// runRound takes one round from the inbox, and appends its batches. It returns the number of publishes.
func (r *Replica) runRound() (publishes int) {
	s := r.shard
	round := s.BeginRound(r.set.roundLimit())
	if bytes, dropsOldest := s.SpaceWanted(&round); dropsOldest {
		r.set.dropOldest(round.Now, bytes)
	}
	s.ReportSpace(r.set.checkSpace())
	s.Step(&round)
	r.append(round.Now)
	r.deliver() // the responses that wait for no flush, such as refusals
	if s.FlushIntervalElapsed() {
		r.requestFlush()
	}
	s.EndRound(&round)
	return round.Publishes()
}

// appended is the result of [Replica.append].
type appended struct {
	batches []batch.Batch // the new batches; nil unless all of them were written
	bytes   int64         // size of those that are in the log, even after an error
	err     error
}

// append writes the batches that the shard's core has accepted, and requests their flush.
func (r *Replica) append(now int64) {
	s := r.shard
	batches := s.Batches()
	if len(batches) == 0 && !s.DemandsFlush() {
		return
	}
	var result appended
	if len(batches) > 0 {
		result.err = r.write(now)
		result.bytes = r.log.countAppended(batches)
	}
	if result.err == nil { // only now, because the sequences of a failed write are used again
		result.batches = batches
	}
	r.leadership.pending += result.bytes
	switch {
	case s.DemandsFlush():
		r.requestFlush()
	case s.Lazy():
		s.PostponeFlush()
	case !r.log.memory:
		r.requestFlush()
	}
	r.set.afterAppend(now, result)
	s.ForgetBatches()
}

// write has the shard append its batches. It creates the log if there is none, so a shard that is never
// written needs no file.
func (r *Replica) write(now int64) error {
	s := r.shard
	if r.log.stored == nil || slices.ContainsFunc(s.Batches(), batch.Batch.IsCheckpointStart) {
		r.wake.MayBlock() // a new segment takes several flushes
	}
	if r.log.stored == nil {
		if err := r.log.create(); err != nil {
			r.store.Disk.NoteWrite(r.ref, err)
			s.AppendFailed(now, err)
			return err
		}
		s.SetLog(r.log.stored)
		r.show(0)
	}
	r.log.holdAppends(!s.Lazy() && r.set.mayBufferAppends())
	return s.Append(now)
}

// requestFlush makes the next flush cover everything written so far.
func (r *Replica) requestFlush() {
	r.leadership.flushTo = r.log.state().Length
	r.shard.NoteFlushRequested()
}

// flushWanted reports whether a requested flush has yet to begin.
func (r *Replica) flushWanted() bool {
	return !r.log.flushing.Load() && r.log.state().Flushed < r.leadership.flushTo
}

// startFlush adds the leader's log to the cycle's flush, whose end wakes the replica.
func (r *Replica) startFlush() {
	r.shard.NoteFlushRequested()
	// As work of the shard, so that the flush has ended before the replica follows another leader.
	ended := r.shard.TrackFlush()
	r.log.startFlush(func() {
		r.wake.Signal()
		r.wake.Resume() // a replica that awaits the flush may have ignored an earlier signal
		ended()
	})
}

// commit reports to the shard how much this copy and a majority have flushed.
func (r *Replica) commit(now int64, quorum shard.Quorum) {
	r.shard.Commit(now, r.log.state().Flushed, quorum)
	r.show(quorum.Length) // before the responses, so that a client finds its write in the copy
}

// deliver has the shard respond. It checks the lease once more before anything leaves the shard (S6), because the
// write may have taken long. Without one, responses become unknown outcomes, and the other effects wait
// until the lease returns.
func (r *Replica) deliver() {
	s, l := r.shard, &r.leadership
	if err := s.CheckLease(); err != nil {
		l.suspended = true
		r.failRequests(s.Now(), err)
		return
	}
	committed := s.Deliver()
	l.pending = max(l.pending-committed, 0) // the opening batch was not counted
}

// failRequests ends every client request that waits.
func (r *Replica) failRequests(now int64, why *code.Error) {
	if r.leadership.serving { // otherwise no client can reach the shard yet
		r.shard.FailRequests(now, why)
	}
}

// serving reports whether the replica leads, and clients may use its shard.
func (r *Replica) serving() bool { return r.shard != nil && r.leadership.serving }

// takesRequests reports whether the replica leads, and may run a round now.
func (r *Replica) takesRequests() bool {
	switch {
	case !r.serving() || r.leadership.suspended || r.set.pausesRequests():
		return false
	case r.log.flushing.Load(): // requests that arrive during a flush share the next write: the group commit
		return false
	}
	return r.leadership.pending < maxUncommitted
}

// stopLeading ends the shard, whose inbox must be closed. It returns the shard, and the reason for which
// its inbox was closed. Pending batches stay in the log, for the next leader to commit or truncate.
func (r *Replica) stopLeading() (s *leader.Loop, why *code.Error) {
	r.wake.MayBlock() // the shard waits for its flush, which begins only when the cycle ends
	s = r.shard
	r.setShard(nil)
	return s, s.Stop()
}
