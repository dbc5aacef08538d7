// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"errors"
	"fmt"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/host"
	"margay.dev/broker/shard"
)

// queueWorker is a group's consumer in the queue workload. It has credit only while the driver waits for
// deliveries, so that no claim begins behind the model's back.
type queueWorker struct {
	proc       *process
	member     group.Consumer
	joined     group.Joined
	generation uint64

	most, out  int            // its credit, and the part that is in use
	received   []group.Handed // since the driver last looked
	deliveries map[int]uint64 // the latest delivery number of each offset

	delivered uint64 // the highest delivery number that it has received
}

// Delivered implements [group.Progress].
func (x *queueWorker) Delivered() uint64 { return x.delivered }

// StartWindow implements [group.Starts]. All messages arrive prefetched, so the driver decides which start.
func (x *queueWorker) StartWindow() int { return 0 }

// workerCredit implements [group.Credit].
type workerCredit struct{ *queueWorker }

func (x workerCredit) Take(n int) int {
	n = max(0, min(n, x.most-x.out))
	x.out += n
	return n
}

func (x workerCredit) TakeStartable(n int) int { return x.Take(n) }
func (workerCredit) Suspend() bool             { return false }
func (x workerCredit) Give(n int)              { x.out -= n }

// Take receives a delivery from the shard.
func (x *queueWorker) Take(_ *host.Shard, h *group.Hand) {
	if !x.proc.dead && len(h.Items) > 0 {
		x.received = append(x.received, h.Items...)
		x.delivered = h.Items[len(h.Items)-1].HandOut
	}
}

// Gone has nothing to do: the listings show whether a group exists.
func (x *queueWorker) Gone(*host.Shard, *group.Consumer) {}

// join returns a group's worker at the present leader.
func (d *queueDriver) join(g *modelGroup) *queueWorker {
	for d.awaitLeader(); d.workers[g] == nil; d.awaitLeader() {
		x := &queueWorker{proc: d.proc, generation: d.shard.View().Generation, deliveries: map[int]uint64{}}
		x.member = group.Consumer{Name: "worker", Concurrency: 1, Credit: workerCredit{x}, Lane: x, Progress: x, Starts: x, Offers: true}
		d.workers[g] = x // a join without a result may have taken effect, and must be undone
		a := d.post(func(to any) shard.Event { return &shard.JoinGroup{Group: g.name, Consumer: &x.member, To: to} })
		if d.succeeded(a) {
			x.joined = *a.Joined
		} else {
			d.leave(g)
		}
	}
	return d.workers[g]
}

// leave removes a group's worker, if it has one. Its messages return to the group.
func (d *queueDriver) leave(g *modelGroup) {
	for d.awaitLeader(); d.workers[g] != nil; d.awaitLeader() {
		member := &d.workers[g].member
		if a := d.post(func(to any) shard.Event { return &shard.LeaveGroup{Consumer: member, Orderly: true, To: to} }); a.Err == nil {
			d.forgetWorker(g)
		} else {
			d.backOff()
		}
	}
}

func (d *queueDriver) forgetWorker(g *modelGroup) {
	delete(d.workers, g)
	g.releaseAll()
}

// owed returns how many messages a worker must get if it has credit for n more.
func (d *queueDriver) owed(g *modelGroup, n int) int {
	now := d.now()
	ready := len(g.offsets(func(e *modelEntry) bool { return e.isWaiting() && e.due.most <= now }))
	switch {
	case g.paused:
		return 0
	case !d.hasSmallLimits() && !g.hasSuspects():
		return min(n, ready)
	case len(g.offsets((*modelEntry).isClaimed)) > 0: // a group at its limit, or a suspect, may wait for their settlement
		return 0
	}
	return min(1, ready)
}

func (d *queueDriver) hasSmallLimits() bool {
	return d.w.plan.limits.Groups.Ranges > 0 || d.w.plan.groupBytes > 0
}

// take gives a group's worker credit for n more messages, and checks what it gets.
func (d *queueDriver) take(g *modelGroup, n int) {
	d.begin("take %d of %s", n, g.name)
	x := d.join(g)
	owed, held := d.owed(g, n), len(g.offsets((*modelEntry).isClaimed))
	x.most = held + n
	if d.shard.Post(shard.CreditBack{Consumer: &x.member}, nil) != nil { // it is closing
		owed = 0
	}
	d.proc.wake(d.shard)
	if !d.waitFor(drainTime, func() bool { return len(x.received) >= owed || d.replaced() }) {
		d.violate("Q1 %s: %d messages are ready, but %d are delivered: %+v", g.name, owed, len(x.received), d.list().groups[g.name].info)
	}
	d.sleep(d.w.between(0, time.Millisecond)) // for deliveries that are not owed
	x.most = 0
	if !d.waitFor(drainTime, func() bool { return x.out == held+len(x.received) || d.replaced() }) {
		d.violate("Q5 %s: %d messages are claimed, but the worker has %d", g.name, x.out, held+len(x.received))
	}
	for _, it := range x.received {
		d.checkDelivery(g, it)
		g.entries[it.Offset].claimed = true
		x.deliveries[int(it.Offset)] = it.HandOut
	}
	d.w.delivered += len(x.received)
	x.received = nil
}

func (d *queueDriver) checkDelivery(g *modelGroup, it group.Handed) {
	d.w.debugf("%s delivers %d, attempt %d", g.name, it.Offset, it.Attempt)
	if int(it.Offset) >= d.model.end() {
		d.violate("S2 %s delivers message %d, which was never pushed", g.name, it.Offset)
	}
	switch e := &g.entries[it.Offset]; {
	case g.paused:
		d.violate("Q6 %s is paused, and delivers message %d", g.name, it.Offset)
	case !e.isWaiting():
		d.violate("Q12 %s delivers %s", g.name, d.describe(g, int(it.Offset)))
	case e.due.least > d.now():
		d.violate("Q3 %s delivers message %d %d us early", g.name, it.Offset, e.due.least-d.now())
	case it.Attempt != e.attempts+1:
		d.violate("Q2 %s delivers message %d for attempt %d, but %d have failed", g.name, it.Offset, it.Attempt, e.attempts)
	}
	if d.proc.dead {
		return
	}
	// Other errors are injected, or mean that compaction has relocated the message since.
	r, err := d.proc.readMessage(d.shard, it)
	m := &d.model.messages[it.Offset]
	if errors.Is(err, errNotInBatch) || (err == nil && (bodyOf(r.Value) != m.body || string(r.Key) != m.key)) {
		d.violate("S2 %s delivers another message in place of %d: %v", g.name, it.Offset, err)
	}
}

// settle settles claimed messages in one way. It does nothing if their leader has been replaced.
func (d *queueDriver) settle(g *modelGroup, op group.Op, offsets []int) {
	d.begin("settle %v of %s by operation %d", offsets, g.name, op)
	d.awaitLeader()
	x := d.workers[g]
	if x == nil || len(offsets) == 0 {
		return
	}
	after := d.drawDelay()
	if op == group.Postpone {
		after = longDelay // so that a listing tells whether it took effect
	}
	tokens := make([]group.Token, len(offsets))
	for i, o := range offsets {
		tokens[i] = group.Token{Op: op, HandOut: x.deliveries[o], Offset: uint64(o), After: after.Microseconds(), Reason: "no"}
		if op == group.Ack && d.model.messages[o].call != nil && !d.w.chance(4) {
			tokens[i].Replies, tokens[i].Reply = true, fmt.Sprintf("reply %-*x", d.w.rng.IntN(200), d.w.unique())
		}
		if op == group.ErrorReply {
			tokens[i].Reason, tokens[i].Reply = oneOf(d.w.rng, "KeyError", "timeout"), fmt.Sprintf("error %x", d.w.unique())
		}
	}
	sent := d.now()
	d.w.failNextWrite(20)
	a := d.post(func(to any) shard.Event {
		return &shard.Settle{List: []*group.Settlement{{
			Group: x.joined.ID, Resets: x.joined.Resets, Generation: x.generation, Tokens: tokens, To: to,
		}}}
	})
	if !d.succeeded(a) && !d.list().groups[g.name].showsSettlement(g, offsets[0]) {
		return
	}
	if len(a.Failed) > 0 {
		d.violate("Q1 %s: the claim of message %d has ended for no reason", g.name, offsets[a.Failed[0].Index])
	}
	d.w.settles += len(tokens)
	for _, t := range tokens {
		d.applyToken(g, t, interval{sent + t.After, d.now() + t.After})
	}
}

func (d *queueDriver) applyToken(g *modelGroup, t group.Token, due interval) {
	switch offset := int(t.Offset); t.Op {
	case group.Ack:
		d.model.ack(g, offset, t.Reply)
	case group.Nack, group.Reject:
		d.model.fail(g, offset, t.Op == group.Reject, due)
	case group.ErrorReply:
		d.model.replyError(g, offset, t.Reason, t.Reply)
	case group.Postpone:
		g.postpone(offset, due)
	case group.Release:
		g.entries[offset].claimed = false
	}
}
