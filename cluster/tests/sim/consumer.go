// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"slices"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/host"
	"margay.dev/broker/shard"
	"margay.dev/cluster/internal/history"
	historyqueue "margay.dev/cluster/internal/history/queue"
	"margay.dev/wire/code"
)

// consumer is a queue client that sometimes misbehaves. It reconnects when its connection breaks.
type consumer struct {
	w          *world
	plan       *logPlan
	ledger     *ledger
	group      *groupPlan
	name       string
	life       int
	conn       *conn
	membership *membership
	held       []*message // delivered and not settled
	old        []*message // unsettled when the membership ended
}

func newConsumer(w *world, l *logPlan, g *groupPlan, n int) *consumer {
	return &consumer{w: w, plan: l, ledger: w.ledgerOf(host.Ref{Log: l.ID}), group: g, name: fmt.Sprintf("consumer %d of %s of %s", n, g.name, l.Name)}
}

func (c *consumer) String() string { return c.name }

func (c *consumer) start() {
	c.later(c.w.between(0, 300*time.Millisecond), c.connect)
	c.later(c.w.between(0, time.Second), c.misbehave)
}

// done reports whether the consumer is in its group and holds no message.
func (c *consumer) done() bool { return c.membership != nil && !c.membership.over && len(c.held) == 0 }

func (c *consumer) later(d time.Duration, run func()) { c.w.after(d, c.name, run) }

func (c *consumer) receive(*conn, []byte) {}

func (c *consumer) broken(cn *conn) {
	if cn != c.conn {
		return
	}
	c.conn = nil
	c.endMembership()
	c.later(c.w.between(time.Millisecond, 60*time.Millisecond), c.connect)
}

// endMembership records that the consumer is no longer in its group. Other consumers may now hold
// its messages.
func (c *consumer) endMembership() {
	c.membership = nil
	c.old = append(c.old, c.held...)
	c.held = nil
	if n := len(c.old); n > 20 {
		c.old = c.old[n-20:]
	}
}

func (c *consumer) connect() {
	if c.conn != nil {
		return
	}
	if c.conn = c.w.dial(c, c.plan); c.conn == nil {
		c.later(c.w.pace(60*time.Millisecond), c.connect)
		return
	}
	c.join()
}

func (c *consumer) join() {
	cn := c.conn
	cn.toBroker(64, func() { c.admit(cn) })
	c.later(2*time.Second, func() { // response timeout
		if c.conn == cn && c.membership == nil {
			cn.leave()
			c.broken(cn)
		}
	})
}

func (c *consumer) refused(cn *conn, err *code.Error) {
	if cn != c.conn {
		return
	}
	if err.Class == code.ClassFatal && err.Code != code.NotFound { // NotFound: the group has not been created yet
		c.w.violate("%s is refused for good: %s", c.name, err.Message)
	}
	c.rejoin(cn)
}

// rejoin schedules another join.
func (c *consumer) rejoin(cn *conn) {
	c.later(c.w.pace(80*time.Millisecond), func() {
		if c.conn == cn && c.membership == nil {
			c.join()
		}
	})
}

func (c *consumer) admitted(cn *conn, x *membership) {
	if cn != c.conn || x.over {
		return
	}
	c.membership = x
	if c.w.chance(2) { // retry acks that were never sent, or whose response was lost
		for _, m := range c.old {
			c.settle(m, historyqueue.Ack, 0)
		}
		c.old = nil
	}
}

func (c *consumer) removed(x *membership) {
	if x != c.membership {
		return
	}
	c.endMembership()
	if c.conn != nil {
		c.rejoin(c.conn)
	}
}

// misbehave drops the connection, leaves the group or changes the credit.
func (c *consumer) misbehave() {
	if c.w.calm {
		return
	}
	c.later(c.w.between(20*time.Millisecond, time.Second), c.misbehave)
	x := c.membership
	switch {
	case x == nil || c.conn == nil:
	case c.w.chance(4):
		c.conn.breakOff()
	case c.w.chance(4):
		cn := c.conn
		cn.toBroker(32, func() {
			x.leave(true, func(shard.Answer) {
				cn.toClientRun(32, func() { c.removed(x) })
			})
		})
	case c.w.chance(2):
		c.setCredit(c.w.rng.IntN(8))
	}
}

// setCredit sets the consumer's credit.
func (c *consumer) setCredit(n int) {
	if x := c.membership; x != nil && c.conn != nil {
		c.conn.toBroker(32, func() { x.limit(n) })
	}
}

// onDelivery receives a delivery.
func (c *consumer) onDelivery(x *membership, all []*message) {
	if x != c.membership && c.membership != nil {
		return
	}
	if c.membership == nil { // the delivery overtook the response to the join
		if x.conn != c.conn || x.over {
			return
		}
		c.membership = x
	}
	c.held = append(c.held, all...)
	for _, m := range all {
		wait := c.w.between(0, 40*time.Millisecond)
		if c.w.chance(12) {
			wait = c.w.between(0, time.Second)
		}
		c.later(wait, func() { c.work(m) })
	}
}

// has reports whether the consumer still holds m.
func (c *consumer) has(m *message) bool { return slices.Contains(c.held, m) }

func (c *consumer) drop(m *message) {
	c.held = slices.DeleteFunc(c.held, func(x *message) bool { return x == m })
}

// work picks at random what to do with a message.
func (c *consumer) work(m *message) {
	if !c.has(m) {
		return
	}
	c.begin(m)
	switch n := c.w.rng.IntN(40); {
	case c.w.calm || n < 20:
		c.settle(m, historyqueue.Ack, 0)
	case n < 21: // it may be redelivered before the postponement commits
		c.settle(m, historyqueue.Postpone, 0)
	case n < 22:
		c.settle(m, historyqueue.Postpone, c.w.between(time.Millisecond, 400*time.Millisecond).Truncate(time.Microsecond))
	case n < 25:
		c.settle(m, historyqueue.Nack, 0)
	case n < 27:
		c.settle(m, historyqueue.Nack, c.w.between(time.Millisecond, 400*time.Millisecond).Truncate(time.Microsecond))
	case n < 29:
		c.settle(m, historyqueue.Reject, 0)
	case n < 31:
		c.settle(m, historyqueue.Release, 0)
	case n < 34:
		c.extend(m)
		c.later(c.w.between(0, 700*time.Millisecond), func() { c.work(m) })
	case n < 36: // slow processing, which may outlast the claim
		c.later(c.w.between(0, 2*time.Duration(c.group.settings.AckWait)*time.Microsecond), func() { c.work(m) })
	case n < 37 && c.conn != nil: // the message crashes the consumer
		c.conn.breakOff()
	case n < 38: // the consumer never settles it
		c.drop(m)
		c.old = append(c.old, m)
	default: // settle twice
		c.settle(m, oneOf(c.w.rng, historyqueue.Ack, historyqueue.Nack), 0)
		c.settle(m, oneOf(c.w.rng, historyqueue.Ack, historyqueue.Nack, historyqueue.Reject), 0)
	}
}

// begin asks for the start of a prefetched message. A consumer that misbehaves does not wait for the response.
func (c *consumer) begin(m *message) {
	if m.prefetched {
		m.prefetched = false
		c.extend(m)
	}
}

var opsOf = map[historyqueue.Op]group.Op{
	historyqueue.Ack: group.Ack, historyqueue.Nack: group.Nack, historyqueue.Reject: group.Reject, historyqueue.Release: group.Release,
	historyqueue.Postpone: group.Postpone,
}

// settle sends one settlement and drops the message.
func (c *consumer) settle(m *message, op historyqueue.Op, after time.Duration) {
	c.drop(m)
	cn := c.conn
	if cn == nil {
		return
	}
	from := c.w.now
	var reply string
	if c.plan.calls && op == historyqueue.Ack { // a consumer cannot tell whether a caller awaits its group
		reply = c.w.drawReply()
	}
	id := c.ledger.queue.Settle(historyqueue.Settlement{Claim: m.id, Op: op, For: after, NotBefore: c.w.wall().UnixMicro(), Reply: reply})
	c.w.debugf("%s: %s of %d, hand-out %d, in %s", c.name, op, m.offset, m.deliveryID, after)
	c.w.failNextWrite(60)
	cn.toBroker(48+len(reply), func() {
		cn.post(func(_ *host.Shard, to any) shard.Event {
			return &shard.Settle{List: []*group.Settlement{{
				Group: m.group, Resets: m.resets, Generation: m.membership.gen, To: to,
				Tokens: []group.Token{{
					Op: opsOf[op], HandOut: m.deliveryID, Offset: m.offset, After: after.Microseconds(), Reason: "no",
					Replies: reply != "", Reply: reply,
				}},
			}}}
		}, func(a shard.Answer) { c.settled(id, from, a) })
	})
}

// settled records the response to a settlement.
func (c *consumer) settled(id historyqueue.SettleID, from time.Duration, a shard.Answer) {
	s := span{from, c.w.now}
	r := historyqueue.SettleAnswer{Outcome: outcome(a.Err), NotBefore: c.w.wallAtLeast(s), NotAfter: c.w.wallAtMost(s)}
	if len(a.Failed) > 0 {
		r.Outcome, r.Ended = history.Refused, a.Failed[0].Code == code.NoLongerOwner
	}
	if r.Outcome == history.Acked {
		c.w.settles++
	}
	c.w.debugf("%s: settlement %d is %s, ended %t, %v", c.name, id, r.Outcome, r.Ended, a.Err)
	c.ledger.queue.Settled(id, r)
}

// extend asks the broker to extend a message's claim.
func (c *consumer) extend(m *message) {
	cn := c.conn
	if cn == nil {
		return
	}
	from := c.w.now
	span := c.w.between(100*time.Millisecond, time.Second).Truncate(time.Microsecond)
	// If the clock steps back before the request arrives, the new deadline is earlier. The response
	// narrows the bound.
	id := c.ledger.queue.Settle(historyqueue.Settlement{Claim: m.id, Op: historyqueue.Extend, For: span, NotBefore: c.w.wall().Add(-time.Hour).UnixMicro()})
	cn.toBroker(48, func() {
		cn.post(func(_ *host.Shard, to any) shard.Event {
			return &shard.ExtendClaims{
				To:    to,
				Group: m.group, Resets: m.resets, Generation: m.membership.gen, For: span.Microseconds(),
				Tokens: []group.Token{{HandOut: m.deliveryID, Offset: m.offset}},
			}
		}, func(a shard.Answer) { c.settled(id, from, a) })
	})
}
