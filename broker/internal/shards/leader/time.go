// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"slices"
	"time"

	"margay.dev/broker/internal/disk/doubt"
	"margay.dev/broker/shard"
)

// Now returns the shard's time in Unix microseconds, by which records are stamped and expire. It is
// never below the last append time, and never decreases while the shard is open.
func (s *Shard) Now() int64 { return s.clock.Now() }

// Skew returns how far the shard's time is ahead of the broker's wall clock. It is zero unless that time was set
// back or is behind an earlier leader's. It is negative if a single node's clock was set forward, or
// while no other clock confirms a broker's.
func (s *Shard) Skew() time.Duration { return s.clock.Skew() }

// A broker of a cluster that starts alone has only its own clock, which may be wrong. It then holds the
// time of its shards, as [shard.Core.HoldTime] describes. A shard takes these steps:
//
//  1. [Shard.startClock] begins the hold, or resumes one that a restart interrupted.
//  2. [Shard.noteHeldAppend] durably notes the shard before its first batch with a held time.
//  3. Once another clock is heard, [Shard.reviewTimeHold] lets the time jump, and has the core correct what
//     was stamped.
//  4. When those corrections are flushed, it removes the note.

// holdPoll is how often an idle shard checks whether its hold can end.
const holdPoll = 250 * time.Millisecond

// timeHold is the progress of a shard's hold. The shard's loop owns it.
type timeHold struct {
	notes     *doubt.Set // the shards that were written during a hold, by first offset; nil on a single node
	active    bool       // the time is being held
	corrected uint64     // the log's length after the corrections, until they are flushed
}

// pending reports whether [Shard.reviewTimeHold] has work left.
func (h *timeHold) pending() bool { return h.active || h.corrected > 0 }

// startClock starts the shard's time after the replay.
func (s *Shard) startClock(lastAppend int64) {
	if s.hold.notes != nil {
		if from, noted := s.hold.notes.From(s.Ref); noted {
			s.hold.active = true
			s.core.ResumeHold(from)
			s.inbox.kick() // the broker's time may be confirmed already
		}
	}
	if !s.hold.active && s.clock.Unconfirmed() {
		s.hold.active = true
		s.core.HoldTime()
	}
	s.clock.Start(lastAppend, s.hold.active)
}

// noteHeldAppend must succeed before the batches in eff are written. A memory log does not outlive the
// process, and a shard with several members stores nothing that needs a correction.
func (s *Shard) noteHeldAppend() error {
	if !s.hold.active || s.cfg.Memory || len(s.cfg.Replicas) > 1 {
		return nil
	}
	return s.hold.notes.Add(s.Ref, s.eff.Append[0].BaseOffset(), s.inbox.wake.MayBlock)
}

// reviewTimeHold takes steps 3 and 4, if they are due. It is the only place where the shard's time leaves
// a hold, so the core never sees the jump unprepared.
func (s *Shard) reviewTimeHold() {
	h := &s.hold
	switch {
	case h.active && !s.clock.Unconfirmed():
		held, now := s.clock.Release()
		h.active = false
		s.stalls.at += now - held // the core moves the claims itself
		s.core.ConfirmTime(held, now, &s.eff)
		if len(s.eff.Append) > 0 && !s.cfg.Memory {
			h.corrected = s.core.View().Length
		}
	case h.corrected > 0:
		if state, _ := s.LogState(); state.Flushed < h.corrected {
			return
		}
		h.corrected = 0
		s.inbox.wake.MayBlock()
		if err := h.notes.Remove(s.Ref); err != nil { // the next start corrects again, which only delays
			s.logger.Warn("cannot record that the shard's time is confirmed", "error", err)
		}
	}
}

// lostCorrections reports whether a failed write has left out the batches that end a hold.
func (s *Shard) lostCorrections() bool {
	state, _ := s.LogState()
	return state.Length < s.hold.corrected
}

// postponeReleaseIfHeld empties a round's [shard.Release] if the core would refuse to publish one of its
// batches. A committed transaction cannot be refused, so the core reads them again later.
func (s *Shard) postponeReleaseIfHeld(r *Round) {
	if !s.hold.active {
		return
	}
	waits := func(b shard.StagedBatch) bool { return b.Batch != nil && s.core.CheckHeld(b.Batch) != nil }
	for _, p := range r.events {
		if release, ok := p.event.(*shard.Release); ok && slices.ContainsFunc(release.Batches, waits) {
			release.Batches = nil
		}
	}
}
