// SPDX-License-Identifier: Apache-2.0

package host

import (
	"errors"

	"margay.dev/broker/fanout"
	"margay.dev/broker/internal/compaction"
	"margay.dev/broker/internal/expiry"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/wire/code"
)

// This file has the steps of a round, in the order in which [Shard] lists them. They are the same
// for a shard with one copy and for a replicated one.

// round is the work that a shard takes from its inbox at once. It is valid until the next one.
type round struct {
	publishes []*Request
	events    []posted
	asks      []func(*shard.Core)
	closed    *code.Error // why the inbox refuses new work, or nil
	now       int64       // the shard's time (us)
}

// beginRound takes up to limit bytes of publishes from the inbox, and applies changed settings.
func (s *Shard) beginRound(limit int) round {
	r := s.inbox.drain(limit)
	s.reviewHold()
	r.now = s.Now()
	s.applySettings()
	return r
}

// reportSpace tells the core whether records must be refused for lack of space, if that has changed.
func (s *Shard) reportSpace(full bool) {
	if event, changed := s.retention.observeSpace(full); changed {
		s.core.Step(s.Now(), event, &s.eff)
	}
}

// step passes a round's publishes and events to the core, and then the timers that are due.
func (s *Shard) step(r *round) {
	skew := s.Skew().Microseconds()
	for _, request := range r.publishes {
		p := &request.Publish
		if p.Deadline != 0 { // it was taken from the wall clock
			p.Deadline += skew
		}
		s.core.Step(r.now, p, &s.eff)
	}
	s.postponeReleaseIfHeld(r)
	s.stepEvents(r.now, r.events)
	s.retain(r.now)
	if limit, changed := s.keys.Count(s.core.KeyBytes()); changed {
		s.core.Step(r.now, limit, &s.eff)
	}
}

// retain has the core apply retention if that is due, or if an object has passed its check.
func (s *Shard) retain(now int64) {
	checked := s.uploads.TakeChecked()
	if checked.Valid() {
		s.retention.tickSoon()
	}
	tick, due := s.retention.tick()
	if !due {
		return
	}
	tick.CheckObjects, tick.Checked = true, checked
	s.core.Step(now, tick, &s.eff)
	s.uploads.RequestCheck(s.eff.Check)
	s.uploads.Look() // a tick follows every roll
	s.noteOverdue(now, tick)
}

// append writes the batches in eff to the log, and reports the result to the core. If it returns an
// error, the core has rolled back and refused the batches that were not written.
func (s *Shard) append(now int64) error {
	if err := s.prepareAppend(); err != nil {
		s.appendFailed(now, err)
		return err
	}
	state, err := s.writer.append(s.eff.Append)
	s.core.Step(now, shard.Written{Length: state.Length}, &s.eff)
	if err != nil {
		// If the write rolled a segment, the batches before the roll are flushed and must be
		// acknowledged.
		s.core.Step(now, shard.Flushed{Length: state.Flushed}, &s.eff)
		s.appendFailed(now, err)
		return err
	}
	bytes, rolled := s.writer.count(s.eff.Append)
	s.keys.Wrote(bytes)
	if rolled {
		s.retention.tickSoon() // a sealed segment may be more than retention allows
	}
	return nil
}

// prepareAppend creates the log, and the notes that must be durable before the batches in eff are.
func (s *Shard) prepareAppend() error {
	if err := s.writer.create(); err != nil {
		return err
	}
	if err := s.noteHeldAppend(); err != nil {
		return err
	}
	return s.noteUnvouched()
}

// appendFailed has the core roll back the batches that are not in the log.
func (s *Shard) appendFailed(now int64, err error) {
	refusal := s.writer.refusal(err)
	switch {
	case errors.Is(err, storage.ErrPoisoned): // a roll flushes, so an append can fail as a flush does
		s.lose(now, err)
		return
	case s.lostCorrections(): // the next opening makes them again
		s.lose(now, err)
		return
	case errors.Is(err, storage.ErrFull) && s.cfg.Memory: // retention frees memory at the next step
		s.retention.tickSoon()
	case errors.Is(err, storage.ErrFull):
		s.core.Step(now, s.retention.diskFilled(), &s.eff)
	}
	s.core.Step(now, shard.WriteFailed{Err: refusal}, &s.eff)
}

// lose closes the shard after a failed flush. Unflushed batches may not be on the disk even though
// reads would return them from the page cache. The log is reopened at its last flushed length.
func (s *Shard) lose(now int64, err error) {
	s.writer.failure = err
	if s.lease == nil { // a replica reports and reopens its own log
		s.metrics.poisoned.Inc()
		s.logger.Error("flush failed; reopening the shard at its last flushed batch", "error", err)
	}
	s.core.Step(now, shard.Lost{Err: code.New(code.OutcomeUnknown, "the disk failed to flush: %w", err)}, &s.eff)
}

// deliver performs the effects that follow a commit, and empties eff. The leader of a replicated
// shard must check its lease first; see [Replica.deliver].
func (s *Shard) deliver() {
	s.publishView() // first, so that a client that has its response can read its write
	s.respond()
	s.fanOut()
	s.startReads()
	s.deliverToGroups()
	s.keys.SaveIfDue(s.view.Load(), s.core)
	s.retention.moved(s.eff.Moves)
	if s.eff.Rows > 0 {
		s.retention.tickSoon() // the local limits may have waited for the upload
	}
	if s.eff.Drop > 0 && s.writer.failure == nil { // after a failed flush the new start may not be durable
		s.retention.drop(s.eff.Drop)
	}
	if s.writer.failure == nil { // likewise for the objects below that start
		s.describer.Step(s.view.Load())
		s.uploads.Step()
		s.startOverdue()
	}
	s.metrics.did(&s.eff)
	s.eff.Reset()
}

func (s *Shard) publishView() {
	v := s.core.View()
	if was := s.view.Load(); was == nil || *was != v {
		s.placement.Observe(v.Placement)
		s.view.Store(&v)
		if s.lease == nil { // a replica's log keeps the space, because that must outlast its leadership
			s.staging.Promise(v.Staged.Bytes)
		}
	}
}

// respond sends the collected responses, with one send per lane.
func (s *Shard) respond() {
	for _, a := range s.eff.Answers {
		switch to := a.To.(type) {
		case *Request:
			s.recoverSums(to, &a)
			if first := to.Lane.Answer(to, a.Ack, a.Err); first {
				s.touched = append(s.touched, to.Lane)
			}
		case Waiter:
			to.Answered(a)
		}
	}
	clear(s.eff.Answers)
	s.eff.Answers = s.eff.Answers[:0]
	for i, l := range s.touched {
		l.Flush()
		s.touched[i] = nil
	}
	s.touched = s.touched[:0]
}

// fanOut passes the batches just committed to the live subscribers.
func (s *Shard) fanOut() {
	if len(s.eff.Committed) == 0 {
		return
	}
	v := s.core.View()
	envs := make([]*fanout.Envelope, 0, len(s.eff.Committed))
	for _, c := range s.eff.Committed {
		// A request's buffer becomes the frame, unless the core stored a batch derived from it.
		if r, ok := c.To.(*Request); ok && !r.Publish.Derived {
			envs = append(envs, r.envelope(s.Ref.Shard, v.Ceiling))
		} else if c.Batch.HasOffsets() {
			envs = append(envs, envelopeOf(c.Batch, s.Ref.Shard, v.Ceiling))
		}
	}
	s.hub.Publish(envs, fanout.Position{Sequence: v.Mark, Offset: v.Ceiling}, s.Now())
}

// startReads starts the long reads of the log that the core has asked for. They run in the
// background, so that publishes do not wait for them.
func (s *Shard) startReads() {
	if s.eff.Keys != nil {
		s.keys.Build(s.eff.Keys)
	}
	if s.eff.Places != nil {
		s.groups.BuildPlaces(s.eff.Places)
	}
	if s.eff.Reclaim != nil {
		compaction.Start(compaction.Shard{
			Config: &s.cfg, Log: &s.log, View: &s.view, Inbox: &s.inbox, Tasks: s.tasks, Logger: s.logger, Relocated: s.metrics.relocated,
		}, *s.eff.Reclaim)
	}
	if s.eff.Staged != nil {
		s.staging.Read(s.eff.Staged, s.View().LocalStart().Sequence)
	}
	if s.eff.Expiry != nil {
		producers := s.retention.producers
		s.retention.producers = expiry.Producers{} // the scan owns them until it ends
		expiry.Start(expiry.Shard{
			Log: &s.log, View: s.View(), Tasks: s.tasks, Logger: s.logger, Done: s.retention.expiryScanned,
		}, s.eff.Expiry, producers)
	}
}

// endRound runs the round's queries. They come last, so that they see its effects.
func (s *Shard) endRound(r *round) {
	s.inbox.releaseRound()
	s.publishView()
	for _, ask := range r.asks {
		ask(s.core)
	}
}

// recoverSums fills in the counter values for a retried increment by reading the stored batch.
//
// If that batch cannot be read, as after compaction, the retry is acknowledged without sums, which the
// client reports at once. It must not fail: the client would resend it until its timeout, ahead of its
// other writes.
func (s *Shard) recoverSums(r *Request, a *shard.Answer) {
	if a.Err != nil || !a.Ack.Duplicate || len(r.Publish.Derives) == 0 {
		return
	}
	sums, err := s.log.SumsAt(a.Ack.BaseOffset, &r.Publish)
	if err != nil {
		s.logger.Debug("the sum of a retried increment cannot be read", "offset", a.Ack.BaseOffset, "error", err)
		return
	}
	a.Ack.Sums = sums
}
