// SPDX-License-Identifier: Apache-2.0

package prefetch

import (
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// A busy consumer keeps an offered suspect for minPatience at first, so that an idle consumer gets
// it quickly. The time grows with each offer, so that one consumer eventually outlasts its jobs.
const (
	minPatience    = 100 * time.Millisecond
	maxPatience    = batch.MaxAckWait / 2 // well before the broker withdraws the offer
	patienceGrowth = 4
)

// isolation runs a suspect, a message that may be crashing its consumers, with no other message in
// progress. Only the consumer can do that, because it receives from several brokers.
//
//  1. A broker offers the suspect. The consumer pauses all lanes and releases its prefetched
//     messages.
//  2. It waits until the messages in progress are settled. If that takes too long, it releases the
//     suspect and resumes.
//  3. It accepts the offer by extending the claim. Only then can a crash cost the suspect an attempt.
//  4. After the broker's response, the application receives the suspect. The consumer resumes once
//     that is settled.
type isolation struct {
	suspect  *delivery // nil if there is none
	phase    isolationPhase
	deadline time.Time     // when to stop waiting for brokers in this phase; zero until a wait begins
	patience time.Duration // 0 until an offer is declined
}

type isolationPhase uint8

const (
	suspectOffered isolationPhase = iota
	suspectAccepting
	suspectAccepted
)

func (i *isolation) enter(phase isolationPhase) { i.phase, i.deadline = phase, time.Time{} }

// beginIsolation takes an offer.
func (b *Buffer) beginIsolation(d *delivery) {
	b.isolation.suspect = d
	b.isolation.enter(suspectOffered)
	b.release(b.queue.empty()...)
	b.wakeWriters()
}

// endIsolation releases an offer that was not accepted, and resumes deliveries.
func (b *Buffer) endIsolation() {
	i := &b.isolation
	if i.phase != suspectAccepted && b.err == nil && !i.suspect.lane.leaving {
		b.release(i.suspect)
	}
	i.suspect = nil
	b.wakeWriters()
}

// declineOffer releases a pending offer from the given shard.
func (b *Buffer) declineOffer(s *Shard) {
	if i := &b.isolation; i.suspect != nil && i.suspect.shard == s && i.phase != suspectAccepted {
		b.endIsolation()
	}
}

// wakeIsolation schedules a call of advanceIsolation.
func (b *Buffer) wakeIsolation() {
	if b.isolation.suspect != nil {
		b.shell.WakeSweep()
	}
}

// advanceIsolation takes the next step if it can. It returns when to call it again, or zero if only
// an event can allow a step. busyUntil is the result of runningClaims.prune.
func (b *Buffer) advanceIsolation(now, busyUntil time.Time) time.Time {
	i := &b.isolation
	d := i.suspect
	switch {
	case d == nil:
	case i.phase == suspectAccepted:
		if !busyUntil.IsZero() || (d.left() > 0 && b.queue.len() > 0) {
			return busyUntil
		}
		if b.awaitsSettlements(now) {
			return i.deadline
		}
		b.endIsolation()
	case !b.usable(d):
		b.endIsolation()
	case i.phase == suspectAccepting:
		if now.Before(i.deadline) {
			return i.deadline
		}
		b.endIsolation()
	case !busyUntil.IsZero():
		patience := max(i.patience, minPatience)
		if declineAt := d.at.Add(patience); now.Before(declineAt) {
			return sooner(declineAt, busyUntil)
		}
		i.patience = min(patience*patienceGrowth, maxPatience)
		b.endIsolation()
	default:
		if !b.awaitsSettlements(now) {
			b.acceptOffer(now)
		}
		return i.deadline
	}
	return time.Time{}
}

// usable reports whether the application may still receive a delivery.
func (b *Buffer) usable(d *delivery) bool {
	return b.err == nil && !b.draining && d.shard.lane == d.lane && !d.lane.leaving
}

// awaitsSettlements reports whether to keep waiting for settlements that a crash would lose. The
// wait is bounded, so that one unreachable broker does not stop the consumer.
func (b *Buffer) awaitsSettlements(now time.Time) bool {
	i := &b.isolation
	if i.deadline.IsZero() {
		i.deadline = now.Add(CloseWait)
	}
	return b.book.Pending() > 0 && now.Before(i.deadline)
}

// acceptOffer extends the suspect's claim, and buffers the suspect if the broker agrees.
func (b *Buffer) acceptOffer(now time.Time) {
	i := &b.isolation
	d := i.suspect
	c := &Claim{from: d, deliveryID: d.first}
	i.phase, i.deadline, i.patience = suspectAccepting, now.Add(d.wait), 0
	if d.each(func(_, offset, _ uint64) { c.offset = offset }) != nil {
		b.endIsolation() // the release fails the lane with the same error
		return
	}
	// It is auto, so that a slow link repeats it. The claim would otherwise expire as started, although the suspect never ran.
	d.shard.extensions = append(d.shard.extensions, &Extension{claim: c, shard: d.shard, auto: true, done: func(err *code.Error) {
		switch {
		case i.suspect != d:
		case err != nil || !b.usable(d):
			b.endIsolation()
		default:
			i.enter(suspectAccepted)
			d.at, d.offer, d.suspect = now, false, true
			b.queue.put(d)
			b.shell.WakeReader()
		}
	}})
	d.lane.wakeWriter()
}
