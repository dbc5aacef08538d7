// SPDX-License-Identifier: Apache-2.0

package group

import (
	"math"

	"margay.dev/wire/batch"
)

// Held is the reason why a group withholds ready messages.
type Held uint8

// The reasons.
const (
	HeldNot Held = iota
	HeldPaused
	HeldRanges  // too many settled ranges; the messages between them are still delivered
	HeldDead    // the dead-letter limit is reached; redrive or discard some
	HeldParked  // too many parked messages; those are still delivered
	HeldOpening // the shard is still locating relocated messages
)

// held returns why g withholds messages, or HeldNot.
func (s *Groups) held(g *Group) Held {
	switch {
	case g.settings.Paused:
		return HeldPaused
	case len(g.dead) >= int(g.settings.MaxDead):
		return HeldDead
	case g.work != nil && !g.work.loaded:
		return HeldOpening
	case len(g.parked) >= s.limits.Parked || g.work != nil && g.work.parkedOnly:
		return HeldParked
	case g.passed.len() >= s.limits.Ranges:
		return HeldRanges
	}
	return HeldNot
}

// stopsDelivery reports whether nothing at all is delivered. The other reasons only stop loading.
func (h Held) stopsDelivery() bool { return h == HeldPaused || h == HeldDead || h == HeldOpening }

// dispatch delivers ready messages round-robin to the consumers that have credit.
func (s *Groups) dispatch(g *Group) {
	w := g.work
	s.promote(g)
	if len(w.consumers) == 0 || s.held(g).stopsDelivery() {
		w.handedAt = s.asOf
		return
	}
	s.dispatchSuspects(g)
	for !w.idle() {
		c, n := s.nextConsumer(g, &w.turn, int(min(w.held/uint64(len(w.consumers))+1, maxChunk)))
		if c == nil {
			return
		}
		items := s.pick(g, c, n)
		if rest := n - len(items); rest > 0 {
			c.Credit.Give(rest)
		}
		if len(items) > 0 {
			w.handedAt = s.asOf
			s.fx.Hands = append(s.fx.Hands, Hand{To: c, Group: g.id, Resets: g.resets, Items: items})
		}
	}
	w.handedAt = s.asOf
}

// nextConsumer advances turn to the next consumer with credit and takes up to want. It returns the
// consumer and the amount, or nil.
func (s *Groups) nextConsumer(g *Group, turn *int, want int) (*Consumer, int) {
	w := g.work
	for range w.consumers {
		c := w.consumers[*turn%len(w.consumers)]
		*turn = (*turn + 1) % len(w.consumers)
		if !s.available(c) {
			continue
		}
		if n := c.Credit.Take(want); n > 0 {
			return c, n
		}
		c.starved = true
	}
	return nil, 0
}

// available reports whether c may be offered messages. A consumer whose join is not yet acknowledged
// cannot receive any, and its claims would time out untried.
func (s *Groups) available(c *Consumer) bool {
	return !c.starved && !c.isolated && c.joinedAt <= s.mark
}

// promote makes delayed messages ready once they are due.
func (s *Groups) promote(g *Group) {
	w := g.work
	for w.later.len() > 0 && w.later.due() <= s.asOf {
		it := w.later.pop()
		if s.stale(g, &it) {
			continue
		}
		g.put(it)
	}
}

// stale reports whether an item was claimed, settled or rescheduled after it was queued.
func (s *Groups) stale(g *Group, it *item) bool {
	if _, claimed := g.work.claims[it.offset]; claimed {
		return true
	}
	if !it.parked {
		return g.passed.has(it.offset)
	}
	a, ok := g.parked[it.offset]
	return !ok || a.Due > s.asOf
}

// pick claims up to n messages for a consumer.
func (s *Groups) pick(g *Group, c *Consumer, n int) []Handed {
	w := g.work
	out := make([]Handed, 0, min(uint64(n), w.held))
	for len(out) < n {
		level := w.level(s.asOf, g.settings.PriorityAge)
		if level < 0 {
			break
		}
		q := &w.ready[level]
		if q.keyFirst() {
			out = s.pickKey(g, c, q.turns.pop(), out)
			continue
		}
		it := q.front()
		switch {
		case it.turn:
			key := it.key
			q.pop()
			out = s.pickKey(g, c, key, out)
		case it.parked || it.to-it.offset == 1:
			one := *it
			q.pop()
			w.held--
			out = s.deliverOne(g, c, &one, out)
		default:
			out = s.deliverRange(g, c, q, n, out)
		}
	}
	return out
}

// level returns the priority to serve next, or -1 if nothing is ready. That is the highest with a
// ready message, unless a message has waited longer than age; then the oldest goes first.
func (w *work) level(now int64, age uint64) int {
	best := -1
	oldest := int64(math.MaxInt64)
	for l := levels - 1; l >= 0; l-- {
		q := &w.ready[l]
		if q.empty() {
			continue
		}
		at := q.at()
		old := age > 0 && now-at > int64(age)
		switch {
		case old && at < oldest:
			best, oldest = l, at
		case best < 0:
			best = l
		}
	}
	return best
}

// pickKey delivers the first waiting message of a key.
func (s *Groups) pickKey(g *Group, c *Consumer, key uint64, out []Handed) []Handed {
	x := g.work.keys[key]
	if x == nil {
		return out
	}
	x.inTurn = false
	if g.settings.OrderByKey && x.busy > 0 {
		return out
	}
	before := len(out)
	for len(x.items) > 0 && len(out) == before {
		it := x.items[0]
		if x.items = x.items[1:]; len(x.items) == 0 {
			x.items = nil
		}
		g.work.held--
		g.work.keyedItems--
		out = s.deliverOne(g, c, &it, out)
	}
	switch {
	case len(x.items) > 0:
		g.giveTurn(key, x)
	case x.busy == 0:
		delete(g.work.keys, key)
	}
	return out
}

// deliverOne claims a message for c unless it is stale or expired.
func (s *Groups) deliverOne(g *Group, c *Consumer, it *item, out []Handed) []Handed {
	if s.stale(g, it) {
		return out
	}
	if it.expires != 0 && it.expires <= s.asOf {
		s.expired = append(s.expired, expiredMessage{g, *it})
		return out
	}
	h := g.claim(c, it, s.asOf)
	h.Sequence = s.placeOf(it.offset)
	g.handed.add(it.offset, it.offset+1)
	return append(out, h)
}

// deliverRange claims messages from the range at the front of q until out has n.
func (s *Groups) deliverRange(g *Group, c *Consumer, q *fifo, n int, out []Handed) []Handed {
	it := q.front()
	skip := func(to uint64) {
		to = min(to, it.to)
		g.work.held -= to - it.offset
		it.offset = to
		if it.offset == it.to {
			q.pop()
		}
	}
	passed := g.passed.next(it.offset)
	if passed == it.offset {
		skip(g.passed.gap(it.offset))
		return out
	}
	to := min(it.to, passed, it.offset+uint64(n-len(out)))
	from := it.offset
	for o := from; o < to; o++ {
		one := *it
		one.offset, one.to = o, o+1
		h := g.claim(c, &one, s.asOf)
		h.Sequence = s.placeOf(o)
		out = append(out, h)
	}
	g.handed.add(from, to)
	skip(to)
	return out
}

func (s *Groups) placeOf(offset uint64) uint64 {
	if s.carried == nil || offset >= s.start {
		return 0
	}
	return s.carried.Place(offset)
}

// expiredMessage is a message whose TTL ended while it was waiting.
type expiredMessage struct {
	group *Group
	item  item
}

// settleExpired appends entries for the messages in s.expired.
func (s *Groups) settleExpired() {
	list := s.expired
	s.expired = nil
	gone := map[*Group][]batch.OffsetRange{}
	touched := map[*Group]bool{}
	var order []*Group
	for _, x := range list {
		g, it := x.group, &x.item
		if s.byID[g.id] != g || !g.outstanding(it.offset) || g.work != nil && s.claimed(g, it.offset) {
			continue
		}
		if it.parked { // it may still be in the delay heap
			touched[g] = true
		}
		if g.holds(it) {
			s.freeLater(g, it.key)
		}
		if g.settings.DeadExpired {
			s.add(batch.Dead{
				Group: g.id, Offset: it.offset, Attempts: g.parked[it.offset].Attempts, Reason: batch.DeadExpired, At: s.asOf,
				AppendTime: it.appended, Key: it.key, Priority: it.level, Error: g.parked[it.offset].Error,
			})
			continue
		}
		if gone[g] == nil {
			order = append(order, g)
		}
		gone[g] = append(gone[g], batch.OffsetRange{From: it.offset, To: it.offset + 1})
	}
	for _, g := range order {
		s.add(batch.Settled{Group: g.id, How: batch.SettledExpired, Ranges: joined(gone[g])})
	}
	for g := range touched {
		g.dropLater()
	}
}

func (s *Groups) claimed(g *Group, offset uint64) bool {
	if g.work == nil {
		return false
	}
	_, ok := g.work.claims[offset]
	return ok
}
