// SPDX-License-Identifier: Apache-2.0

package group

import (
	"container/heap"
	"math"
	"slices"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// throttle enforces a group's [batch.Throttle] in one shard. The dispatcher asks it before each delivery:
//
//  1. The group needs a free slot (Q25); see throttle_slots.go.
//  2. Its rate must permit a delivery (Q26); see throttle_rate.go.
//  3. The message's key must be within its own limits; see throttle_keys.go and throttle_takeover.go.
//  4. The consumer must be able to start the message at once. A prefetched message would take a slot from an idle
//     consumer, and would start together with the others that have piled up.
//
// A throttle's state is not stored. It belongs to the [Group] and not to its work, because a gateway joins once for
// each receive, and each deactivation would reset it.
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

	timed bool // env.throttles lists this throttle
}

// share is a shard's position among those that divide a group's limits. The zero value is the only shard.
type share struct{ index, count uint32 }

// of returns the shard's part of a limit. If the limit is 0, which means none, so is the part. Otherwise the part
// is at least 1, because a shard with less would never deliver.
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
	next := share{index: index, count: count}
	if next != s.env.share {
		s.env.share = next
		s.env.dirty = true
	}
}

// updateThrottle applies changed settings, and frees the slots that are no longer needed. It must precede a
// turn's deliveries.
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
		// Keep an existing throttle: its running jobs and recent deliveries count under the new limits.
		if t == nil {
			g.throttle = &throttle{g: g}
		}
		g.throttle.configure(*setting, g.env.share)
	}
	if g.work == nil {
		return
	}
	for _, c := range g.work.dispatcher.consumers {
		c.starved = false // a throttle changes which of its credit counts
	}
	g.work.backlog.resumeAll() // the old limits may have held keys back
}

// configure derives the limits from a setting and the shard's share of it.
func (t *throttle) configure(setting batch.Throttle, part share) {
	t.setting, t.share = setting, part
	t.maxRunning = part.of(setting.Group.MaxRunning)
	next := newRate(setting.Group, part)
	t.bucket.convert(t.rate, next, t.g.env.asOf)
	t.rate = next
	t.configureKeys(setting.Key)
}

// allowance returns how many deliveries the group's limits permit now.
func (t *throttle) allowance() int {
	n := min(t.rate.permits(t.bucket, t.g.env.asOf), t.keyAllowance())
	if t.maxRunning > 0 {
		n = min(n, t.maxRunning-t.taken())
	}
	return max(n, 0) // a lowered limit may be exceeded already
}

// delivered counts the group's latest delivery.
func (t *throttle) delivered(key uint64) {
	g := t.g
	t.bucket.take(t.rate, g.env.asOf, g.deliveryID)
	if k := t.occupyKey(key); k != nil {
		k.bucket.take(t.keys.rate, g.env.asOf, g.deliveryID)
	}
}

// released refunds a claim's part of the rates, unless its job may have started. A consumer that joins only to
// leave again, as Handle may when it starts, would otherwise delay the next delivery by up to an hour.
func (t *throttle) released(c *claim) {
	_, resting := t.slots.resting[c.deliveryID]
	if resting || c.extended { // the job may have started, and a refund could permit a second start (Q26)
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
		i.Throttled = t.allowance() == 0 || t.withholdsKey()
	}
}

// nextDelivery returns when the rate permits the delivery of a message that waits for it.
func (t *throttle) nextDelivery() micros {
	waiting := &t.g.work.backlog
	if waiting.idle() && len(waiting.suspects) == 0 {
		return never // no message waits
	}
	if t.rate.permits(t.bucket, t.g.env.asOf) > 0 {
		return never // the rate is not what holds the messages back
	}
	return micros(t.rate.readyAt(t.bucket))
}

// nextTimer returns when a slot or a key next changes by itself.
func (t *throttle) nextTimer() micros {
	return min(t.slots.timers.first(), orNever(t.slots.inherited.until), t.keys.timers.first(), orNever(t.inheritedKeys.until))
}

// watch lists the throttle for [Groups.fireThrottleTimers], and must follow the start of each timer. The list is
// the shard's, because timers also run while the group is asleep or inactive.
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
		if !exists || g.throttle != t { // the group, or its throttle, was removed
			t.timed = false
			return true
		}
		t.expireSlots()
		t.expireInheritedKeys()
		t.reviewDueKeys()
		g.charge(g.usage())
		t.timed = t.nextTimer() != never
		return !t.timed
	})
}

// postpone moves every time forward, when the shard's time jumps.
func (t *throttle) postpone(jump int64) {
	t.slots.postpone(jump)
	t.bucket.postpone(jump)
	t.keys.postpone(jump)
	if t.inheritedKeys.until != 0 { // zero means that no job is inherited
		t.inheritedKeys.until += jump
	}
}

// bytes estimates the memory that the throttle takes.
func (t *throttle) bytes() int {
	timers := len(t.slots.timers) + len(t.keys.timers)
	return len(t.keys.byKey)*throttledKeyBytes + (len(t.slots.resting)+len(t.inheritedKeys.keys))*restBytes + timers*timerBytes
}

// storedThrottle returns the stored form of a request's [batch.GroupSettings.Throttle]. An empty one is not
// stored, so that a group without a throttle has only one form.
func storedThrottle(t *batch.Throttle) *batch.Throttle {
	if t.IsZero() {
		return nil
	}
	return t
}

// checkDivisible refuses a new max_running that would leave a shard without a slot. current is the group's
// throttle, or nil. Its max_running stays valid if the stream has outgrown it, so that clients can still declare,
// copy and update the group.
func (x *Command) checkDivisible(wanted, current *batch.Throttle) *code.Error {
	if wanted == nil {
		return nil
	}
	n := wanted.Group.MaxRunning
	if n == 0 || n >= x.MinRunning {
		return nil
	}
	if current != nil && current.Group.MaxRunning == n {
		return nil
	}
	return code.New(code.BadRequest, "group %q: throttle's max_running of %d is divided among the log's %d shards, so it must be at least %[3]d: "+
		"raise it, or use a log with fewer shards", x.Name, n, x.MinRunning)
}

// micros is a point in the shard's time, in Unix microseconds.
type micros int64

// never is later than every other time, so min ignores it.
const never micros = math.MaxInt64

// orNever converts a time in microseconds for which zero means that nothing is due.
func orNever(at int64) micros {
	if at == 0 {
		return never
	}
	return micros(at)
}

// timerBytes is the estimated size of a [timer].
const timerBytes = 24

// timer is a time at which a throttle looks at a key or a slot again.
type timer struct {
	at int64 // us
	id uint64
}

// timerHeap is a min-heap of timers. Its users skip the obsolete ones when they are due.
type timerHeap []timer

func (h timerHeap) Len() int           { return len(h) }
func (h timerHeap) Less(i, j int) bool { return h[i].at < h[j].at }
func (h timerHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }

// Push is for container/heap.
func (h *timerHeap) Push(x any) { *h = append(*h, x.(timer)) }

// Pop is for container/heap.
func (h *timerHeap) Pop() any {
	n := len(*h) - 1
	last := (*h)[n]
	*h = (*h)[:n]
	if n == 0 {
		*h = nil
	}
	return last
}

func (h *timerHeap) add(at int64, id uint64) { heap.Push(h, timer{at, id}) }

// first returns the earliest time.
func (h timerHeap) first() micros {
	if len(h) == 0 {
		return never
	}
	return micros(h[0].at)
}

func (h timerHeap) due(now int64) bool { return len(h) > 0 && h[0].at <= now }

func (h *timerHeap) pop() timer { return heap.Pop(h).(timer) }

func (h timerHeap) postpone(by int64) {
	for i := range h {
		h[i].at += by
	}
}
