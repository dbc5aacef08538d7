// SPDX-License-Identifier: Apache-2.0

package prefetch

import (
	"slices"
	"time"

	"margay.dev/wire/code"
)

// keptGrace is how long after rejoining a shard the consumer expects messages in progress to be
// redelivered to it.
const keptGrace = time.Second

// keep records the messages that handlers are processing when a shard loses its lane. A restarted
// broker has forgotten their claims and redelivers them at once, usually to this consumer. The
// running handler then takes over the new claim, so the work is not done twice concurrently.
func (s *Shard) keep(handled []*Claim) {
	s.kept = nil
	for _, c := range handled {
		if c.from.shard != s || c.Op != 0 {
			continue
		}
		if s.kept == nil {
			s.kept = map[uint64]*Claim{}
		}
		s.kept[c.offset] = c
	}
}

// adoptClaims transfers a delivery's claims to messages that handlers are already processing, and
// reports whether it held nothing else.
func (b *Buffer) adoptClaims(d *delivery) (all bool) {
	s := d.shard
	if len(s.kept) == 0 {
		return false
	}
	var fresh []uint64
	others := false
	err := d.each(func(deliveryID, offset, generation uint64) {
		c := s.kept[offset]
		if c == nil || !c.mayAdopt(d, generation) {
			others = true
			return
		}
		delete(s.kept, offset)
		c.from, c.deliveryID, c.extended = d, deliveryID, time.Time{}
		b.running.add(c)
		fresh = append(fresh, deliveryID)
		if d.start == startUnrequested { // or a crash of the running handler would not count
			s.extensions = append(s.extensions, &Extension{claim: c, shard: s, done: func(*code.Error) {}})
			d.lane.wakeWriter()
		}
	})
	d.skipped = fresh
	return err == nil && !others && len(fresh) > 0
}

// mayAdopt reports whether a record of d with the claim's offset continues the claim's work.
func (c *Claim) mayAdopt(d *delivery, generation uint64) bool {
	switch {
	case c.Op != 0:
		return false
	case c.generation != generation: // a lost message's offset is reused
		return false
	default: // a reset asks for the work to be repeated
		return c.from.claims.Group == d.claims.Group && c.from.claims.Resets == d.claims.Resets
	}
}

// Awaited reports whether the message is expected to be redelivered here, in which case an
// extension would be refused. That holds until both the old claim and keptGrace have run out.
func (c *Claim) Awaited(now time.Time) bool {
	s := c.from.shard
	return s.kept[c.offset] == c && (c.Deadline().After(now) || s.lane == nil || now.Sub(s.joined) < keptGrace)
}

// Abandon keeps the message from adopting a new claim, because its handler is cancelled.
func (c *Claim) Abandon() {
	if s := c.from.shard; s.kept[c.offset] == c {
		delete(s.kept, c.offset)
	}
}

// expectsRedelivery reports whether handlers are waiting to adopt new claims, for which even a
// paused consumer must grant credit.
func (l *Lane) expectsRedelivery(now time.Time) bool {
	return slices.ContainsFunc(l.shards, func(s *Shard) bool { return len(s.kept) > 0 && now.Sub(s.joined) < keptGrace })
}

// holdExtensions drops the automatic extensions of messages that await redelivery. The broker would
// refuse them, which would cancel the handlers. They are requested again later.
func (s *Shard) holdExtensions() {
	s.extensions = slices.DeleteFunc(s.extensions, func(x *Extension) bool {
		if !x.auto || s.kept[x.claim.offset] != x.claim {
			return false
		}
		x.done(nil)
		return true
	})
}
