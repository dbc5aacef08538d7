// SPDX-License-Identifier: Apache-2.0

package group

// Held is the reason why a group withholds ready messages.
type Held uint8

// The reasons.
const (
	HeldNot Held = iota
	HeldPaused
	HeldRanges  // too many settled ranges; the messages between them are still delivered
	HeldDead    // the dead-letter limit is reached; redrive or discard some
	HeldParked  // too many parked messages; those are still delivered
	HeldOpening // the shard is still locating relocated messages, or waits for an earlier leader's orphans
	HeldKeys    // keys that must wait fill the group's memory; only [Info] reports it
)

// held returns why g withholds messages, or HeldNot.
func (g *Group) held() Held {
	switch {
	case g.settings.Paused:
		return HeldPaused
	case len(g.dead) >= int(g.settings.MaxDead):
		return HeldDead
	case g.work != nil && !g.work.loader.loaded, g.awaitsOrphans():
		return HeldOpening
	case len(g.parked) >= g.env.limits.Parked || (g.work != nil && g.work.loader.parkedOnly):
		return HeldParked
	case g.work != nil && g.work.loader.atRangeLimit():
		return HeldRanges
	}
	return HeldNot
}

// stopsDelivery reports whether nothing at all is delivered. The other reasons only stop loading.
func (h Held) stopsDelivery() bool { return h == HeldPaused || h == HeldDead || h == HeldOpening }

// dispatcher holds the consumers of an active group and assigns messages to them.
type dispatcher struct {
	g           *Group
	consumers   []*Consumer
	turn        int    // index of the next consumer to serve
	suspectTurn int    // the same for suspects
	deliveredAt int64  // when the group last delivered or had nothing to deliver
	revision    uint64 // the Group.revision that all consumers know
}

// dispatch delivers ready messages round-robin to the consumers that have credit.
func (d *dispatcher) dispatch() {
	g := d.g
	waiting := &g.work.backlog
	waiting.promote()
	if g.throttle != nil {
		g.throttle.countInheritedKeys()
	}
	if len(d.consumers) == 0 || g.held().stopsDelivery() {
		d.deliveredAt = g.env.asOf
		return
	}
	d.dispatchSuspects()
	for !waiting.idle() {
		c, n := d.nextConsumer(&d.turn, int(min(waiting.held/uint64(len(d.consumers))+1, maxChunk)))
		if c == nil {
			return
		}
		items := d.pick(c, n)
		if rest := n - len(items); rest > 0 {
			c.Credit.Give(rest)
		}
		if len(items) > 0 {
			d.deliveredAt = g.env.asOf
			d.send(c, items, false)
		}
	}
	d.deliveredAt = g.env.asOf
}

// send adds deliveries to the step's effects.
func (d *dispatcher) send(to *Consumer, items []Handed, offer bool) {
	g := d.g
	g.env.fx.Hands = append(g.env.fx.Hands, Hand{To: to, Group: g.id, Resets: g.resets, Items: items, Offer: offer, Throttled: g.throttle != nil})
}

// nextConsumer advances turn to the next consumer with credit and takes up to want. It returns the
// consumer and the amount, or nil.
func (d *dispatcher) nextConsumer(turn *int, want int) (*Consumer, int) {
	if t := d.g.throttle; t != nil {
		want = min(want, t.allowance())
	}
	if want == 0 {
		d.deliveredAt = d.g.env.asOf // a throttle is no stall
		return nil, 0
	}
	for range d.consumers {
		c := d.consumers[*turn%len(d.consumers)]
		*turn = (*turn + 1) % len(d.consumers)
		if !d.available(c) {
			continue
		}
		if n := d.takeCredit(c, want); n > 0 {
			return c, n
		}
		c.starved = true
	}
	return nil, 0
}

// takeCredit takes a consumer's credit for up to n messages. A throttled group prefetches nothing.
func (d *dispatcher) takeCredit(c *Consumer, n int) int {
	if d.g.throttle != nil {
		return c.Credit.TakeStartable(n)
	}
	return c.Credit.Take(n)
}

// available reports whether c may be offered messages. A consumer whose join is not yet acknowledged
// cannot receive any, and its claims would time out untried.
func (d *dispatcher) available(c *Consumer) bool {
	return !c.starved && !c.isolated && c.joinedAt <= d.g.env.mark
}

// pick claims up to n messages for a consumer.
func (d *dispatcher) pick(c *Consumer, n int) []Handed {
	g := d.g
	waiting := &g.work.backlog
	out := make([]Handed, 0, min(uint64(n), waiting.held))
	for len(out) < n {
		level, overtakes := waiting.nextLevel()
		if level < 0 {
			break
		}
		q := &waiting.ready[level]
		if q.keyFirst() {
			out = d.pickKey(c, q.turns.pop(), out)
			continue
		}
		it := q.front()
		switch {
		case it.turn:
			key := it.key
			q.pop()
			out = d.pickKey(c, key, out)
		case it.parked || it.to-it.offset == 1:
			one := *it
			q.pop()
			waiting.held--
			out = d.deliverOne(c, &one, out)
		case g.env.calls.anyWithin(span{it.offset, it.to}): // a call may have a deadline, although its record is plain
			one := *it
			one.to = one.offset + 1
			it.offset++
			waiting.held--
			out = d.deliverOne(c, &one, out)
		case overtakes:
			out = d.deliverRange(c, q, len(out)+1, out)
		default:
			out = d.deliverRange(c, q, n, out)
		}
	}
	return out
}

// pickKey delivers the first waiting message of a key's queue; see [backlog.queueOf].
func (d *dispatcher) pickKey(c *Consumer, queue uint64, out []Handed) []Handed {
	waiting := &d.g.work.backlog
	x := waiting.keys[queue]
	if x == nil {
		return out
	}
	x.inTurn = false
	if d.g.settings.OrderByKey && x.busy > 0 {
		return out
	}
	if t := d.g.throttle; t != nil && !x.items.empty() && t.passOver(x.items.first().key) {
		return out
	}
	before := len(out)
	for !x.items.empty() && len(out) == before && (x.busy == 0 || !d.g.settings.OrderByKey) {
		it := x.items.pop()
		waiting.held--
		waiting.keyedItems--
		out = d.deliverOne(c, &it, out)
	}
	switch {
	case !x.items.empty():
		waiting.giveTurn(queue, x)
	case x.busy == 0:
		delete(waiting.keys, queue)
	}
	return out
}

// deliverOne claims a message for c unless it is stale, has expired or may have, or its key is at a limit.
func (d *dispatcher) deliverOne(c *Consumer, it *item, out []Handed) []Handed {
	g := d.g
	if g.work.backlog.stale(it) {
		return out
	}
	ofCall := g.env.calls.bind(g, it)
	if it.expires != 0 && it.expires <= g.env.asOf {
		g.env.expired = append(g.env.expired, expiredMessage{g, *it})
		return out
	}
	if it.expires != 0 && g.env.timeHeld {
		g.work.backlog.withhold(it)
		return out
	}
	if g.throttle != nil && g.throttle.passOver(it.key) {
		g.work.backlog.setAside(*it)
		return out
	}
	out = g.work.claims.add(out, c, it)
	out[len(out)-1].OfCall = ofCall
	g.delivered.add(it.offset, it.offset+1)
	return out
}

// deliverRange claims messages from the range at the front of q until out has n.
func (d *dispatcher) deliverRange(c *Consumer, q *fifo, n int, out []Handed) []Handed {
	g := d.g
	it := q.front()
	skip := func(to uint64) {
		to = min(to, it.to)
		g.work.backlog.held -= to - it.offset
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
	one := *it
	for o := from; o < to; o++ {
		one.offset, one.to = o, o+1
		out = g.work.claims.add(out, c, &one)
	}
	g.delivered.add(from, to)
	skip(to)
	return out
}
