// SPDX-License-Identifier: Apache-2.0

package prefetch

import (
	"slices"
	"time"

	"margay.dev/client/internal/settle"
	"margay.dev/wire"
)

// reasonPanicked is kept with a message that made the body of a loop panic.
const reasonPanicked = "its consumer panicked"

// Claim is the state of a message that the application has received. A redelivery can replace its delivery; see
// adopt.go.
type Claim struct {
	// Op is how the message is settled, or 0. The shell sets it only for a settlement that takes another path.
	Op wire.SettleOp
	// Panicked is set by the shell if the application has panicked over the message.
	Panicked bool

	period     uint32 // the period of the consumer's pace in which it was started
	from       *delivery
	deliveryID uint64
	offset     uint64
	generation uint64    // generation in which the message was appended
	expires    int64     // expiry by the shard's time (us); 0 for never
	extended   time.Time // when the extended claim ends; zero if it was not extended
	flight     *settle.Flight
	index      uint32 // index of the settlement in flight
	runningPos int32  // position in Buffer.running, from 1; 0 if absent
}

// Token returns what identifies the claim to its broker.
func (c *Claim) Token() (_ settle.Claims, deliveryID uint64) { return c.from.claims, c.deliveryID }

// Suspect reports whether the message runs in isolation.
func (c *Claim) Suspect() bool { return c.from.suspect }

// OnDemand returns [wire.Messages.OnDemand] of the message's delivery.
func (c *Claim) OnDemand() bool { return c.from.onDemand }

// Throttled returns [wire.Messages.Throttled] of the message's delivery.
func (c *Claim) Throttled() bool { return c.from.throttled }

// Prefetched reports whether the application must still have the start recorded; see [Config.DeferStarts].
func (c *Claim) Prefetched() bool {
	return c.from.lane.b.cfg.DeferStarts && c.from.start == startUnrequested && c.extended.IsZero()
}

// Deadline returns when the claim expires unless it is extended.
func (c *Claim) Deadline() time.Time {
	if !c.extended.IsZero() {
		return c.extended
	}
	return c.from.at.Add(c.from.wait)
}

// Settlement returns the frame and index of the message's settlement, or nil. They do not change after
// [Buffer.Settle].
func (c *Claim) Settlement() (*settle.Flight, uint32) { return c.flight, c.index }

// Settle completes t with an unsettled claim, and queues it.
func (b *Buffer) Settle(c *Claim, t settle.Token) {
	t.HandOut, t.Offset = c.deliveryID, c.offset
	c.flight, c.index = b.book.Add(c.from.claims, t)
	b.Settled(c, t.Op)
	if l := c.from.shard.lane; l != nil {
		l.wakeWriter()
	}
}

// Settled records a settlement that the buffer need not send.
func (b *Buffer) Settled(c *Claim, op wire.SettleOp) {
	c.Op = op
	b.running.remove(c)
	b.starts.pace.settle(c.period)
	b.noteSettled(c)
	b.wakeIsolation()
	b.tellCapacity()
	b.out--
	if b.out == 0 {
		b.isolation.patience = 0
	}
}

// NackPanicked nacks the messages in progress that have [Claim.Panicked].
// If others is set, it nacks the other messages in progress too. A release would let a message crash its workers
// for ever.
func (b *Buffer) NackPanicked(others bool) {
	running := slices.DeleteFunc(slices.Clone(b.running), func(c *Claim) bool { return c.Prefetched() && !c.Panicked })
	// A loop that collects a batch can panic over an earlier message. This reason makes suspects of them all.
	reason := wire.ReasonLost
	if len(running) == 1 && running[0].Panicked {
		reason = reasonPanicked
	}
	for _, c := range running {
		if c.Panicked || others {
			b.Settle(c, settle.Token{Op: wire.SettleNack, Reason: reason})
		}
	}
}

// Panicked reports whether a message in progress has [Claim.Panicked].
func (b *Buffer) Panicked() bool {
	return slices.ContainsFunc(b.running, func(c *Claim) bool { return c.Panicked })
}

// runningClaims is the set of messages in progress. An application can abandon a message without settling it, so
// a count is not enough.
type runningClaims []*Claim

func (r *runningClaims) add(c *Claim) {
	if c.runningPos == 0 {
		*r = append(*r, c)
		c.runningPos = int32(len(*r))
	}
}

func (r *runningClaims) remove(c *Claim) {
	if c.runningPos == 0 {
		return
	}
	all, n := *r, len(*r)-1
	last := all[n]
	all[c.runningPos-1], last.runningPos = last, c.runningPos
	all[n], c.runningPos = nil, 0
	*r = all[:n]
}

// prune removes the claims that have expired. It returns when the last remaining claim expires, or zero if there
// is none.
func (r *runningClaims) prune(now time.Time) (until time.Time) {
	for _, c := range slices.Backward(*r) {
		if at := c.Deadline(); !at.After(now) {
			r.remove(c)
		} else if at.After(until) {
			until = at
		}
	}
	return until
}

// DetachedClaim returns a claim that no buffer has, for a message in an application's unit test. It must not be
// passed to a [Buffer].
func DetachedClaim(shard uint32, now time.Time, wait time.Duration) Claim {
	claims := settle.Claims{Shard: shard, Group: 1, Generation: 1}
	return Claim{from: &delivery{shard: &Shard{id: shard}, claims: claims, at: now, wait: wait}, deliveryID: 1}
}
