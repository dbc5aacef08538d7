// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"errors"
	"sync/atomic"

	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// Loop is the side of a [Shard] that its replica drives. The shard does its work in rounds, whose steps
// follow in this file:
//
//  1. [Loop.BeginRound] takes publishes up to a size limit, and all events, from the inbox.
//  2. [Loop.Step] passes them to the core, and then the timers that are due. The core does no I/O
//     except to read a stored record. It collects its effects in eff.
//  3. [Loop.Append] appends the new batches in one write.
//  4. The replica makes them durable, and calls [Loop.Commit] in a later turn. The core then advances
//     the high-water mark.
//  5. [Loop.Deliver] publishes the view, responds, fans out, starts background reads, and deletes
//     segments. It follows steps 3 and 4.
//  6. [Loop.EndRound] runs the functions passed to [Shard.Ask].
//
// Requests that arrive during a write or flush share the next one: the group commit. No step starts a
// round or waits for work. Unless its comment says otherwise, only the replica's turns may call a method.
//
// Calls run one way: from the replica to the shard, from the shard to its parts, and from those to
// the log. Results come back as values. A part holds only what it uses, and never the shard.
//
// Invariants:
//
//   - Only the loop, the sequence of turns that run the rounds, touches the core. Other goroutines read
//     the view, the hub and the committed part of the log. Background work posts its result to the inbox.
//   - The view is published before the responses, so a client can read its own write, and before
//     segments are deleted, so a reader sees the new start first.
//   - Every request that the inbox accepts gets exactly one response, which may be a refusal.
//   - After a failed flush, nothing more is written. The shard closes and is opened again at the
//     last flushed length.
type Loop struct {
	*Shard
	factory   *Factory
	latest    *control.Log // settings last passed to [Loop.Update]
	sharedIDs bool         // [Factory.SharedIDs] at that time
	mode      readOnlyMode
	sealed    *storage.CorruptError // damage that is known to be in a sealed segment

	deletedCaches *[]batch.LogID // the factory's list as last applied
}

// Round is the work that a shard takes from its inbox at once. It is valid until the next one.
type Round struct {
	Now       int64 // the shard's time (us)
	publishes []*Request
	events    []posted
	asks      []func(*shard.Core)
}

// Publishes returns the number of publishes in the round.
func (r *Round) Publishes() int { return len(r.publishes) }

// BeginRound takes up to limit bytes of publishes from the inbox, and applies changed settings.
func (s *Loop) BeginRound(limit int) Round {
	r := s.inbox.drain(limit)
	s.reviewTimeHold()
	r.Now = s.Now()
	s.skipStall(r.Now)
	s.applySettings()
	s.applyReadOnly(r.Now)
	return r
}

// Step passes a round's publishes and events to the core, and then the timers that are due.
func (s *Loop) Step(r *Round) {
	s.sealDamaged(r.Now)
	s.freeKeptProducers(r.Now)
	skew := s.Skew().Microseconds()
	for _, request := range r.publishes {
		p := &request.Publish
		if p.Deadline != 0 { // it was taken from the wall clock
			p.Deadline += skew
		}
		s.core.Step(r.Now, p, &s.eff)
	}
	s.postponeReleaseIfHeld(r)
	s.stepEvents(r.Now, r.events)
	s.countKeys(r.Now) // first, so that the rows of a step are counted when its reservation ends
	s.reviewReservation()
	s.retain(r.Now)
	s.countDedups()
}

// retain has the core apply retention if that is due, or if an object has passed its check.
func (s *Shard) retain(now int64) {
	checked := s.uploads.TakeChecked()
	if checked.Valid() {
		s.retention.checkSoon()
	}
	check, due := s.retention.check()
	if !due {
		return
	}
	check.CheckObjects = true
	check.Checked = checked
	check.Spare = s.spare()
	s.core.Step(now, check, &s.eff)
	s.noteAdmission()
	s.uploads.RequestCheck(s.eff.Check)
	s.uploads.Look() // a check follows every roll
	s.noteOverdue(now, check)
}

// Batches returns the batches that the core has accepted since [Loop.ForgetBatches].
func (s *Loop) Batches() []batch.Batch { return s.eff.Append }

// Append writes those batches to the log, and reports the result to the core. If it returns an
// error, the core has rolled back and refused the batches that were not written.
func (s *Loop) Append(now int64) error {
	if err := s.prepareAppend(); err != nil {
		s.AppendFailed(now, err)
		return err
	}
	state, err := s.writer.append(s.eff.Append)
	s.core.Step(now, shard.Written{Length: state.Length}, &s.eff)
	if err != nil {
		// If the write rolled a segment, the batches before the roll are flushed and must be
		// acknowledged.
		s.core.Step(now, shard.Flushed{Length: state.Flushed}, &s.eff)
		s.AppendFailed(now, err)
		return err
	}
	bytes, rolled := s.writer.count(s.eff.Append)
	s.keys.Wrote(bytes)
	if rolled {
		s.retention.checkSoon() // a sealed segment may be more than retention allows
	}
	return nil
}

// prepareAppend writes the notes that must be durable before the batches in eff are.
func (s *Shard) prepareAppend() error {
	if err := s.noteHeldAppend(); err != nil {
		return err
	}
	return s.noteUnvouched()
}

// AppendFailed has the core roll back the batches that are not in the log.
func (s *Loop) AppendFailed(now int64, err error) {
	refusal := s.writer.refusal(err)
	switch {
	case errors.Is(err, storage.ErrPoisoned): // a roll flushes, so an append can fail as a flush does
		s.FlushFailed(now, err)
		return
	case s.lostCorrections(): // the next opening makes them again
		s.FlushFailed(now, err)
		return
	case errors.Is(err, storage.ErrFull) && s.cfg.Memory: // retention frees memory at the next step
		s.retention.checkSoon()
	case errors.Is(err, storage.ErrFull):
		s.core.Step(now, s.retention.diskFilled(), &s.eff)
	}
	s.core.Step(now, shard.WriteFailed{Err: refusal}, &s.eff)
}

// ForgetBatches ends an append. Without a lease, the other effects are kept for a later delivery, and the
// batches must not be written twice.
func (s *Loop) ForgetBatches() {
	clear(s.eff.Append)
	s.eff.Append = s.eff.Append[:0]
}

// Commit reports to the core how much this copy has flushed, and how much a majority holds.
func (s *Loop) Commit(now int64, flushed uint64, quorum shard.Quorum) {
	s.core.Step(now, shard.Flushed{Length: flushed}, &s.eff)
	s.core.Step(now, quorum, &s.eff)
}

// SetFollowersFlushed reports the length of the log that every other replica has flushed.
func (s *Loop) SetFollowersFlushed(length uint64) { s.uploads.SetFollowersFlushed(length) }

// EndRound runs the round's queries. They come last, so that they see its effects.
func (s *Loop) EndRound(r *Round) {
	s.inbox.releaseRound()
	s.publishView()
	s.noteDrained()
	for _, ask := range r.asks {
		ask(s.core)
	}
}

// stallWatch notices the times in which a shard could not serve its consumers. Whatever the cause, such as
// a stopped process, a flush that hangs or a lost lease, either no round runs or nothing commits. An idle
// shard runs a round once per [shard.Core.Pulse], so idleness is no stall.
type stallWatch struct {
	at      int64  // the shard's time up to which all stalls are reported (us)
	mark    uint64 // the high-water mark at that time
	pending bool   // batches were uncommitted at that time
}

// observe is called for each round, and returns the length of the stall that precedes it (us), or 0.
func (w *stallWatch) observe(now, pulse int64, mark, length uint64) (stalled int64) {
	gap := now - w.at
	stuck := w.pending && mark == w.mark
	switch {
	case pulse == 0: // nothing has aged, and no round was due
	case gap <= 2*pulse && stuck: // too early to tell, so let the gap grow
		return 0
	case gap <= 2*pulse:
	case stuck:
		stalled = gap
	default: // one pulse always counts, so claims expire even if every round is late
		stalled = gap - pulse
	}
	*w = stallWatch{at: now, mark: mark, pending: mark < length}
	return stalled
}

// skipStall tells the core of a stall before a round's events can expire claims.
func (s *Shard) skipStall(now int64) {
	v := s.view.Load()
	if stalled := s.stalls.observe(now, s.core.Pulse(), v.Mark, v.Length); stalled > 0 {
		s.core.SkipStall(now, stalled, &s.eff)
	}
}

// readOnlyMode is a shard's progress under an operator's [control.ReadOnly].
type readOnlyMode struct {
	applied *control.ReadOnly // order that the core has; the loop owns it
	drained atomic.Uint64     // version of the latest order under which the core has drained
}

// applyReadOnly passes a changed order to the core. It begins every round, and only rounds take
// changes, so a shard that opens under an order never takes one.
func (s *Loop) applyReadOnly(now int64) {
	order := s.factory.ReadOnly.Load()
	if order == s.mode.applied {
		return
	}
	s.mode.applied = order
	s.core.Step(now, shard.ReadOnly{Refusal: order.Refusal()}, &s.eff)
	s.retention.checkSoon()
	if s.writer.schedule.dirty() {
		s.eff.Flush = true // a lazy log must not lose its end while a standby copies that
	}
}

// noteDrained must follow the publication of the view, from which a standby takes its last position.
func (s *Loop) noteDrained() {
	if s.core.Drained() {
		s.mode.drained.Store(s.mode.applied.Version)
	}
}

// DrainedUnder reports whether the shard has committed its last change under the order with a version.
// It is safe for concurrent use.
func (s *Loop) DrainedUnder(version uint64) bool { return s.mode.drained.Load() == version }

// sealDamaged ends the newest segment of a lone copy if damage has been found in it. The core still has the state
// that the damaged batches have set, so the checkpoint saves it from a repair, and lets the shard open until then.
// If the write fails, the next round tries again. A replica is repaired from its peers instead.
func (s *Loop) sealDamaged(now int64) {
	damage, log := s.log.Damage.Load(), s.log.Load()
	if damage == nil || damage == s.sealed || log == nil || len(s.cfg.Replicas) > 0 {
		return
	}
	if segments := log.Segments(); len(segments) == 0 || damage.Sequence < segments[len(segments)-1].BaseSequence {
		s.sealed = damage // so that later rounds need not list the segments
		return
	}
	s.core.Seal(now, &s.eff)
}
