// SPDX-License-Identifier: Apache-2.0

package group

import (
	"math"
	"slices"

	"margay.dev/wire/batch"
)

// throttle enforces a group's [batch.Throttle] in one shard. The dispatcher asks it before each delivery:
//
//  1. The group needs a free slot (Q25); see throttle_slots.go.
//  2. Its rate must permit a delivery (Q26); see throttle_rate.go.
//  3. The message's key must be within its own limits; see throttle_keys.go and throttle_takeover.go.
//  4. The consumer must be able to start the message at once. A prefetched message would take a slot from an idle
//     consumer, and would start together with the others that have piled up.
//
// Nothing of it is stored. It belongs to the [Group] and not to its work, because a gateway joins once for each
// receive, and each deactivation would reset it.
type throttle struct {
	g       *Group
	setting batch.Throttle // the setting that the limits below were derived from
	share   share

	maxRunning    int // this shard's slots; 0 for no limit
	slots         slots
	rate          rate
	bucket        bucket
	keys          keyThrottle
	inheritedKeys keyInheritance

	timed bool // it is in env.throttles
}

// share is a shard's position among those that divide a group's limits. The zero value is the only shard.
type share struct{ index, count uint32 }

// of returns the shard's part of a limit. It is at least 1 unless the limit is 0, or the shard would never deliver.
func (s share) of(limit uint32) int {
	if limit == 0 {
		return 0
	}
	count := max(s.count, 1)
	part := limit / count
	if s.index < limit%count {
		part++
	}
	return int(max(part, 1))
}

// SetShare sets the shard's number and the log's number of shards, which divide the limits of each throttle.
func (s *Groups) SetShare(index, count uint32) {
	if next := (share{index, count}); next != s.env.share {
		s.env.share = next
		s.env.dirty = true
	}
}

// updateThrottle precedes the deliveries of a turn.
func (g *Group) updateThrottle() {
	g.syncThrottle()
	if t := g.throttle; t != nil {
		t.freeCommitted()
		t.discountUnselected()
	}
}

// syncThrottle makes the throttle follow the settings, which an update or a rollback may have changed.
func (g *Group) syncThrottle() {
	setting, t := g.settings.Throttle, g.throttle
	switch {
	case setting == nil && t == nil:
		return
	case setting == nil:
		g.throttle = nil
	case t != nil && t.setting == *setting && t.share == g.env.share:
		return
	default:
		if t == nil {
			g.throttle = &throttle{g: g}
		}
		g.throttle.configure(*setting, g.env.share)
	}
	if g.work == nil {
		return
	}
	for _, c := range g.work.dispatcher.consumers {
		c.starved = false // its credit may have run out by the other rule
	}
	g.work.backlog.resumeAll()
}

func (t *throttle) configure(setting batch.Throttle, part share) {
	t.setting, t.share = setting, part
	t.maxRunning = part.of(setting.Group.MaxRunning)
	next := newRate(setting.Group, part)
	t.bucket.convert(t.rate, next, t.g.env.asOf)
	t.rate = next
	t.configureKeys(setting.Key)
}

// room returns how many messages the group's limits permit now.
func (t *throttle) room() int {
	room := min(t.rate.permits(t.bucket, t.g.env.asOf), t.keyRoom())
	if t.maxRunning > 0 {
		room = min(room, t.maxRunning-t.taken())
	}
	return max(room, 0)
}

// delivered counts the group's latest delivery.
func (t *throttle) delivered(key uint64) {
	g := t.g
	t.bucket.take(t.rate, g.env.asOf, g.deliveryID)
	if k := t.occupyKey(key); k != nil {
		k.bucket.take(t.keys.rate, g.env.asOf, g.deliveryID)
	}
}

// released returns a claim's part of the rates, unless its job is known or feared to have started. A consumer that
// joins only to leave again, as Handle may when it starts, would otherwise cost up to an hour.
func (t *throttle) released(c *claim) {
	if _, resting := t.slots.resting[c.deliveryID]; resting || c.extended {
		return
	}
	t.bucket.refund(t.rate, c.deliveryID)
	if k := t.keys.byKey[c.key]; k != nil {
		k.bucket.refund(t.keys.rate, c.deliveryID)
	}
}

// describeThrottle completes an [Info] whose messages are counted.
func (g *Group) describeThrottle(i *Info) {
	if g.settings.Throttle == nil {
		return
	}
	i.Slots = g.env.share.of(g.settings.Throttle.Group.MaxRunning)
	if t := g.throttle; t != nil && i.Ready > 0 && !i.Held.stopsDelivery() {
		i.Throttled = t.room() == 0 || t.withholdsKey()
	}
}

// nextDelivery returns when the rate permits a waiting message (us), or 0 if none waits for that.
func (t *throttle) nextDelivery() int64 {
	waiting := &t.g.work.backlog
	if waiting.idle() && len(waiting.suspects) == 0 {
		return 0
	}
	if t.rate.permits(t.bucket, t.g.env.asOf) > 0 {
		return 0
	}
	return t.rate.readyAt(t.bucket)
}

// nextTimer returns when a slot or a key next changes by itself (us), or 0 for never.
func (t *throttle) nextTimer() int64 {
	at := int64(math.MaxInt64)
	for _, next := range [...]int64{t.slots.timers.first(), t.slots.inherited.until, t.inheritedKeys.until, t.keys.timers.first()} {
		if next != 0 {
			at = min(at, next)
		}
	}
	if at == math.MaxInt64 {
		return 0
	}
	return at
}

// watch must follow the start of a timer. Timers also run while the group is asleep or inactive.
func (t *throttle) watch() {
	if !t.timed {
		t.timed = true
		t.g.env.throttles = append(t.g.env.throttles, t)
	}
}

// fireThrottleTimers frees the slots and keys whose time has come.
func (s *Groups) fireThrottleTimers() {
	s.env.throttles = slices.DeleteFunc(s.env.throttles, func(t *throttle) bool {
		g := t.g
		// A group whose deletion is uncommitted may still return.
		exists := s.groups.byID[g.id] == g || slices.Contains(s.groups.deleting, g)
		if !exists || g.throttle != t {
			t.timed = false
			return true
		}
		t.expireSlots()
		t.expireInheritedKeys()
		t.reviewDueKeys()
		g.charge(g.usage())
		t.timed = t.nextTimer() != 0
		return !t.timed
	})
}

// postpone moves every time forward, when the shard's time jumps.
func (t *throttle) postpone(jump int64) {
	t.slots.postpone(jump)
	t.bucket.postpone(jump)
	t.keys.postpone(jump)
	if t.inheritedKeys.until != 0 {
		t.inheritedKeys.until += jump
	}
}

// bytes estimates the memory that the throttle takes.
func (t *throttle) bytes() int {
	timers := len(t.slots.timers) + len(t.keys.timers)
	return len(t.keys.byKey)*throttledKeyBytes + (len(t.slots.resting)+len(t.inheritedKeys.keys))*restBytes + timers*timerBytes
}
