// SPDX-License-Identifier: Apache-2.0

package host

import (
	"slices"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// A broker of a cluster that starts alone has only its own clock, which may be ahead. Its shards then
// count on from their last append, which is never later than the true time, so nothing expires early.
// Once another clock is heard, their time jumps forward. A record that was stamped before that would
// expire early, and so would a claim or a backoff. Such records, and consumers, are
// refused meanwhile.

// refuseIfHeld returns an error if the shard's time is held, and the batch depends on its append time.
func (s *Shard) refuseIfHeld(held bool, b batch.Batch) *code.Error {
	if !held {
		return nil
	}
	expires := b.Scheduled() || b.DedupID() != nil || s.cfg.MaxAge > 0 || s.cfg.Cleanup.Retention > 0
	if !expires {
		return nil
	}
	return code.New(code.Unavailable, "shard %d cannot store records that expire or are delayed, because no other clock confirms "+
		"the broker's: start the control plane or another broker", s.Ref.Shard).Retry(time.Second)
}

// postponeReleaseIfHeld empties a round's [shard.Release] if [Shard.refuseIfHeld] would refuse one of its
// batches. A committed transaction cannot be refused, so the core reads them again later.
func (s *Shard) postponeReleaseIfHeld(r *round) {
	if !r.held {
		return
	}
	expires := func(b shard.StagedBatch) bool { return b.Batch != nil && s.refuseIfHeld(true, b.Batch) != nil }
	for _, p := range r.events {
		if release, ok := p.event.(*shard.Release); ok && slices.ContainsFunc(release.Batches, expires) {
			release.Batches = nil
		}
	}
}

// refuseJoinIfHeld returns an error if the event adds a consumer while the shard's time is held. A hold
// begins before any shard is led, so no group has a claim during it.
func (s *Shard) refuseJoinIfHeld(event shard.Event) *code.Error {
	if _, joins := event.(*shard.JoinGroup); !joins || !s.clock.Unconfirmed() {
		return nil
	}
	return code.New(code.Unavailable, "shard %d cannot time claims, because no other clock confirms "+
		"the broker's: start the control plane or another broker", s.Ref.Shard).Retry(time.Second)
}
