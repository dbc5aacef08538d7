// SPDX-License-Identifier: Apache-2.0

package group

import (
	"container/heap"
	"slices"

	"margay.dev/wire/batch"
)

// claimTable holds the claims of an active group.
type claimTable struct {
	g         *Group
	byOffset  claimIndex
	deadlines deadlines
	rekeyedAt uint64 // the last delivery made under a different ordering
}

// claim is a consumer's lease on a message.
type claim struct {
	to         *Consumer
	deliveryID uint64
	deadline   int64
	started    int64 // when the consumer was allowed to start the message; meaningless while awaitsStart
	at         int64 // when the message became ready
	appended   int64 // append time of the record
	expires    int64
	key        uint64
	attempts   uint32 // failed attempts so far
	level      uint8
	parked     bool
	suspect    bool
	offered    bool // a suspect that the consumer has not accepted yet
	prefetched bool // the consumer must extend the claim before it starts the message
	extended   bool // the consumer has set the deadline
	orphan     bool // the log has deleted the message; see orphans.go
}

// remaining returns how much longer a claim lasts that has reached its deadline (us). Asking only now
// costs nothing for the claims that are settled in time.
func (c *claim) remaining() int64 {
	switch transit := c.to.Transit; {
	case transit == nil:
		return 0
	case c.extended:
		return transit.Uploading()
	default:
		return max(transit.Remaining(c.deliveryID), transit.Uploading())
	}
}

func (c *claim) item(offset uint64) item {
	return item{
		offset: offset, to: offset + 1, key: c.key, at: c.at, appended: c.appended, expires: c.expires, level: c.level, parked: c.parked,
	}
}

// next returns when the next claim expires, or 0. It discards obsolete runs that it passes.
func (t *claimTable) next() int64 {
	d := &t.deadlines
	for {
		r, other := d.first()
		if r == nil {
			return 0
		}
		if t.live(r) {
			return r.deadline
		}
		d.drop(other)
	}
}

// live trims settled and extended claims from the front of r and reports whether any remain.
func (t *claimTable) live(r *claimRun) bool {
	for r.count > 0 {
		if c := t.byOffset.find(r.offset); c != nil && c.deliveryID == r.deliveryID && c.deadline == r.deadline {
			return true
		}
		r.deliveryID, r.offset, r.count = r.deliveryID+1, r.offset+1, r.count-1
	}
	return false
}

// pruneDeadlines discards obsolete runs once they outnumber the claims. Otherwise one long claim
// would retain every run after it.
func (t *claimTable) pruneDeadlines() {
	d := &t.deadlines
	if n := len(d.runs) - d.head + len(d.other); n < 1024 || n < 4*t.byOffset.len() {
		return
	}
	runs := d.runs[d.head:]
	rest := make([]claimRun, 0, t.byOffset.len())
	for _, r := range runs {
		if t.live(&r) {
			rest = append(rest, r)
		}
	}
	other := d.other[:0]
	for _, r := range d.other {
		if t.live(&r) {
			other = append(other, r)
		}
	}
	d.runs, d.head, d.other = rest, 0, other
	heap.Init(&d.other)
}

// set stores a claim and schedules its expiry.
func (t *claimTable) set(offset uint64, c claim) {
	*t.byOffset.insert(offset) = c
	t.deadlines.add(claimRun{c.deadline, c.deliveryID, offset, 1})
}

// add leases a message to a consumer, and appends the delivery to out.
func (t *claimTable) add(out []Handed, to *Consumer, it *item) []Handed {
	g := t.g
	g.deliveryID++
	var attempts uint32
	var lastError string
	if it.parked {
		a := g.parked[it.offset]
		attempts, lastError = a.Attempts, a.Error
	}
	prefetched, onDemand := g.startRule(to, attempts, lastError)
	if !g.holds(it) {
		g.work.backlog.hold(it.key)
	}
	deadline := g.env.asOf + g.ackWaitFor(to)
	t.set(it.offset, claim{
		to: to, deliveryID: g.deliveryID, deadline: deadline, at: it.at, appended: it.appended, expires: it.expires,
		key: it.key, attempts: attempts, level: it.level, parked: it.parked, prefetched: prefetched, started: g.env.asOf,
	})
	to.out++
	if g.throttle != nil {
		g.throttle.delivered(it.key)
	}
	// Copying a struct whose small fields have just been written stalls the processor, so this fills it in place.
	out = append(out, Handed{})
	h := &out[len(out)-1]
	h.HandOut = g.deliveryID
	h.Offset = it.offset
	h.Sequence = g.env.log.placeOf(it.offset)
	h.Attempt = attempts + 1
	h.Prefetched = prefetched
	h.OnDemand = onDemand
	h.At = it.at
	h.Expires = it.expires
	return out
}

// end removes a claim and returns its credit to the consumer.
func (t *claimTable) end(offset uint64, c claim) {
	t.byOffset.remove(offset)
	c.to.out--
	c.to.starved, c.to.isolated = false, c.to.isolated && !c.suspect
	c.to.Credit.Give(1)
	t.g.env.dirty = true
	if throttle := t.g.throttle; throttle != nil {
		throttle.vacateKey(c.key)
	}
}

// revoke ends a claim whose job may still be running.
func (t *claimTable) revoke(offset uint64, c claim) {
	t.g.keepSlot(&c)
	t.end(offset, c)
}

// ended is a claim that ended in the current step.
type ended struct {
	offset uint64
	claim  claim
}

// endWith ends a claim because of the entry being appended, and saves it for restoreOnRollback.
func (t *claimTable) endWith(offset uint64, c claim) {
	g := t.g
	if g.env.undo.on {
		g.ended = append(g.ended, ended{offset, c})
	}
	if g.throttle != nil {
		g.throttle.keepUntilCommit(&c)
	}
	t.end(offset, c)
}

// restoreOnRollback arranges for the claims saved by endWith to be restored if the entry is rolled
// back, provided that their consumers are still members and have credit.
func (g *Group) restoreOnRollback() {
	if len(g.ended) == 0 {
		return
	}
	list := g.ended
	g.ended = nil
	g.undo.note(func() {
		for _, e := range list {
			c := e.claim
			if g.work == nil || c.to.group != g {
				continue
			}
			if g.claimed(e.offset) || c.to.Credit.Take(1) == 0 { // a message has at most one holder (S8)
				continue
			}
			c.to.out++
			c.to.isolated = c.to.isolated || c.suspect
			g.work.claims.set(e.offset, c)
			if g.throttle != nil {
				g.throttle.restored(&c)
			}
		}
	})
}

// takeBack ends the claim of a message, if there is one.
func (g *Group) takeBack(offset uint64) {
	if g.claimed(offset) {
		g.work.claims.revoke(offset, *g.work.claims.byOffset.find(offset))
	}
}

// requeue ends a claim without counting an attempt and makes the message ready again.
func (t *claimTable) requeue(offset uint64, c claim) {
	g := t.g
	if g.throttle != nil {
		g.throttle.released(&c)
	}
	if c.orphan {
		t.endOrphan(offset, c)
		return
	}
	t.end(offset, c)
	it := c.item(offset)
	if c.deliveryID <= t.rekeyedAt { // the claim may lack the message's key
		g.work.loader.reloadAt = g.env.asOf
		return
	}
	// After a reload, claims can lie ahead of the scan. It would queue the message a second time,
	// and two consumers would hold it (S8).
	if !c.parked && offset >= g.work.loader.scan {
		g.free(c.key)
		return
	}
	g.work.backlog.putBack(it)
}

// requeueAll requeues claims that are in delivery order, so that the first is in front again.
func (t *claimTable) requeueAll(list []ended) {
	for _, e := range slices.Backward(list) {
		t.requeue(e.offset, e.claim)
	}
}

// fail records a failed attempt. The message is parked until due, or becomes a dead letter.
func (t *claimTable) fail(offset uint64, c claim, due int64, reason batch.DeadReason, why string) {
	if c.orphan {
		t.endOrphan(offset, c)
		return
	}
	g := t.g
	attempts := c.attempts + 1
	limit := g.settings.MaxAttempts
	t.endWith(offset, c)
	g.restoreOnRollback()
	if reason == batch.DeadRejected || (limit > 0 && attempts >= limit) {
		g.freeLater(c.key)
		g.add(batch.Dead{
			Group: g.id, Offset: offset, Attempts: attempts, Reason: reason, At: g.env.asOf, AppendTime: c.appended, Key: c.key,
			Priority: c.level, Error: why,
		})
		return
	}
	t.redeliver(c, batch.Attempt{Offset: offset, Attempts: attempts, Due: due, Count: 1, Error: why})
}

// putOff postpones a message: it is parked until due, and no attempt counts. The entry is that of
// a failed attempt with a count of zero.
func (t *claimTable) putOff(offset uint64, c claim, due int64) {
	if c.orphan {
		t.endOrphan(offset, c)
		return
	}
	g := t.g
	a := batch.Attempt{Offset: offset, Attempts: c.attempts, Due: due}
	if was := g.parked[offset]; was.Retry {
		a.Error = was.Error // a suspect stays one: its handler may crash once it no longer waits
	}
	t.endWith(offset, c)
	g.restoreOnRollback()
	t.redeliver(c, a)
}

// redeliver completes a from the ended claim and parks the message, which keeps its key locked.
func (t *claimTable) redeliver(c claim, a batch.Attempt) {
	g := t.g
	a.Group, a.Retry = g.id, true
	a.Expires, a.AppendTime, a.Key, a.Priority = c.expires, c.appended, c.key, c.level
	g.add(a)
	g.work.backlog.loadParked(a)
}

// endAll ends every claim of a group.
func (g *Group) endAll() {
	if g.work == nil {
		return
	}
	for _, o := range g.work.claims.byOffset.offsets() {
		g.work.claims.revoke(o, *g.work.claims.byOffset.find(o))
	}
}

func (g *Group) claimed(offset uint64) bool {
	return g.work != nil && g.work.claims.byOffset.has(offset)
}

// timeOut ends up to parkAtOnce expired claims. Later turns handle the rest.
func (t *claimTable) timeOut() {
	g := t.g
	var unstarted []ended
	for n := 0; n < parkAtOnce; {
		at := t.next()
		if at == 0 || at > g.env.asOf {
			break
		}
		r, other := t.deadlines.first()
		offset := r.offset
		c, _ := t.byOffset.get(offset)
		if r.count--; r.count == 0 {
			t.deadlines.drop(other)
		} else {
			r.deliveryID, r.offset = r.deliveryID+1, r.offset+1
		}
		if left := c.remaining(); left > 0 {
			c.deadline = g.env.asOf + left
			t.set(offset, c)
			continue
		}
		g.work.dispatcher.probe(c.to)
		n++
		g.keepSlot(&c)
		if t.mayHaveBegun(&c, c.to.delivered()) {
			t.fail(offset, c, g.env.asOf, batch.DeadAttempts, claimTimedOut)
			continue
		}
		t.byOffset.remove(offset) // so that another run with its deadline does not end it again
		unstarted = append(unstarted, ended{offset, c})
	}
	t.requeueAll(unstarted)
}

// parkAtOnce limits the claims of a group that time out in one turn.
const parkAtOnce = 4096

// revalidate follows a reload. It ends the claims of settled messages, except orphans, and locks the keys of
// the others.
func (t *claimTable) revalidate() {
	g := t.g
	for o, c := range t.byOffset.all() {
		if g.outstanding(o) {
			c.orphan = false // its deletion may have been rolled back
		} else if !c.orphan {
			t.revoke(o, *c)
			continue
		}
		_, c.parked = g.parked[o] // the entry that parked it may have been rolled back
		g.work.backlog.hold(c.key)
	}
}
