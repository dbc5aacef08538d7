// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"errors"
	"fmt"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/host"
	"margay.dev/broker/shard"
	historyqueue "margay.dev/cluster/internal/history/queue"
	"margay.dev/storage"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// membership is a consumer's session at the broker: its lane and its credit.
type membership struct {
	c      *consumer
	conn   *conn
	shard  *host.Shard
	name   string // differs for each join of the consumer
	member group.Consumer
	joined *group.Joined
	gen    uint64

	most, out int
	credited  int  // the highest credit so far
	starved   bool // the core asked for more credit than was left
	delivered uint64
	over      bool
}

// message is one delivery to a consumer.
type message struct {
	membership *membership
	id         historyqueue.ClaimID
	deliveryID uint64
	offset     uint64
	group      uint64
	resets     uint32
	prefetched bool // the consumer must extend its claim before it starts
}

// admit handles a join at the broker.
func (c *consumer) admit(cn *conn) {
	s, refused := cn.route()
	if refused != nil {
		cn.toClientRun(64, func() { c.refused(cn, refused) })
		return
	}
	c.life++
	x := &membership{c: c, conn: cn, shard: s, name: fmt.Sprintf("%s.%d", c.name, c.life), gen: s.View().Generation, most: 1 + c.w.rng.IntN(6)}
	x.member = group.Consumer{Name: c.name, Concurrency: 1 + c.w.rng.IntN(2), Credit: credit{x}, Lane: x, Starts: x}
	to := host.Func(func(a shard.Answer) {
		if a.Err != nil { // the join may still have taken effect
			cn.toClientRun(64, func() { c.refused(cn, a.Err) })
			x.leave(true, nil)
			return
		}
		if x.joined = a.Joined; cn.up.dead { // the connection broke during the join
			x.leave(false, nil)
			return
		}
		cn.toClientRun(64, func() { c.admitted(cn, x) })
	})
	if refused := s.Post(&shard.JoinGroup{Group: c.group.name, Consumer: &x.member, To: to}, to); refused != nil {
		to(shard.Answer{Err: refused})
		return
	}
	x.credited = x.most
	c.ledger.queue.Credit(c.group.name, x.name, x.most)
	c.ledger.memberships = append(c.ledger.memberships, x)
	cn.membership = x
	cn.proc.wake(s)
}

// take reserves up to n of the credit.
func (x *membership) take(n int) int {
	got := max(0, min(n, x.most-x.out))
	if x.out += got; got < n {
		x.starved = true
	}
	return got
}

// limit changes the credit.
func (x *membership) limit(n int) {
	if x.over {
		return
	}
	if n > x.credited { // a lower credit does not affect deliveries that are already decided
		x.credited = n
		x.c.ledger.queue.Credit(x.c.group.name, x.name, n)
	}
	x.most = n
	x.wake()
}

// StartWindow implements [group.Starts]. The highest credits exceed it.
func (x *membership) StartWindow() int { return 2 * x.member.Concurrency }

// credit implements [group.Credit].
type credit struct{ *membership }

func (x credit) Take(n int) int { return x.take(n) }

func (x credit) TakeStartable(n int) int { return x.Take(n) }
func (credit) Suspend() bool             { return false }

func (x credit) Give(n int) {
	x.out -= n
	if x.out < 0 {
		x.c.w.violate("Q5 %s: %d more messages came back than were out", x.name, -x.out)
	}
	x.wake()
}

// wake tells the core that there is credit again.
func (x *membership) wake() {
	if !x.starved || x.over || x.out >= x.most {
		return
	}
	x.starved = false
	x.c.w.after(x.c.w.between(0, 100*time.Microsecond), "credit", func() {
		if x.over || x.conn.proc.dead {
			return
		}
		if x.shard.Post(shard.CreditBack{Consumer: &x.member}, nil) != nil {
			x.starved = true
			x.c.w.after(10*time.Millisecond, "credit", x.wake)
			return
		}
		x.conn.proc.wake(x.shard)
	})
}

// Take receives a delivery from the shard, during its turn.
func (x *membership) Take(_ *host.Shard, h *group.Hand) {
	w, p := x.c.w, x.conn.proc
	if p.dead {
		return
	}
	l := p.loopOf(x.shard)
	all := make([]*message, 0, len(h.Items))
	for _, it := range h.Items {
		id := x.c.ledger.queue.HandOut(historyqueue.Claim{
			Group: x.c.group.name, Consumer: x.name, Offset: it.Offset, Resets: h.Resets, Generation: x.gen,
			HandOut: it.HandOut, Attempt: it.Attempt, Prefetched: it.Prefetched,
			NotBefore: w.wallAtLeast(span{l.began, w.now}), NotAfter: w.wallAtMost(span{to: w.now}),
		})
		w.delivered++
		w.debugf("%s is handed %d by hand-out %d of generation %d, attempt %d", x.name, it.Offset, it.HandOut, x.gen, it.Attempt)
		all = append(all, &message{x, id, it.HandOut, it.Offset, h.Group, h.Resets, it.Prefetched})
	}
	if x.over {
		return // the core will soon process the leave
	}
	items := h.Items
	w.after(w.between(0, 200*time.Microsecond), "hand", func() { x.write(items, all) })
}

// Gone reports a violation, because the simulator deletes no group.
func (x *membership) Gone(*host.Shard, *group.Consumer) {
	x.c.w.violate("S9 %s: its group is gone", x.name)
}

// write sends a delivery to the consumer.
func (x *membership) write(items []group.Handed, all []*message) {
	w, p := x.c.w, x.conn.proc
	switch {
	case x.over || p.dead || x.conn.up.dead:
		return
	case w.now < p.paused:
		w.after(p.paused-w.now, "hand", func() { x.write(items, all) })
		return
	}
	size := 0
	for i, it := range items {
		r, err := p.readMessage(x.shard, it)
		switch {
		case errors.Is(err, errNotInBatch):
			w.violate("S2 %s: message %d, by hand-out %d: %v", x.name, it.Offset, it.HandOut, err)
			return
		case err == nil:
			x.c.ledger.queue.Got(all[i].id, x.c.ledger.bodyOf(&r, it.Offset), string(r.Key))
			size += len(r.Value)
		case errors.Is(err, storage.ErrDropped):
		default: // an injected disk fault
			x.conn.breakOff()
			return
		}
		x.delivered = max(x.delivered, it.HandOut)
	}
	x.conn.toClientRun(size, func() { x.c.onDelivery(x, all) })
}

var errNotInBatch = errors.New("the message is not where it is said to be")

// readMessage finds a delivered message in a shard's log.
func (p *process) readMessage(s *host.Shard, it group.Handed) (r batch.Record, err error) {
	p.atomically(func() {
		seq := it.Sequence
		if seq == 0 {
			if seq, err = s.Find(it.Offset); err != nil {
				return
			}
		}
		var b batch.Batch
		if b, err = s.Batch(nil, seq); err != nil {
			return
		}
		for records := b.Records(); ; {
			ok, e := records.Next(&r)
			switch {
			case e != nil:
				err = e
				return
			case !ok:
				err = fmt.Errorf("batch %d: %w", seq, errNotInBatch)
				return
			case records.Offset() == it.Offset:
				return
			}
		}
	})
	return r, err
}

// leave tells the group that the consumer is gone.
func (x *membership) leave(orderly bool, done func(shard.Answer)) {
	p := x.conn.proc
	if x.over || p.dead || p.stopping {
		return
	}
	x.over = true
	x.c.ledger.queue.Gone(x.c.group.name, x.name, orderly)
	x.c.w.debugf("%s leaves: orderly %t, delivered %d", x.name, orderly, x.delivered)
	x.post(orderly, done)
}

func (x *membership) post(orderly bool, done func(shard.Answer)) {
	p := x.conn.proc
	if p.dead {
		return
	}
	ev := &shard.LeaveGroup{Consumer: &x.member, Orderly: orderly, Delivered: x.delivered}
	var to host.Waiter
	if done != nil {
		f := host.Func(done)
		to, ev.To = f, f
	}
	switch refused := x.shard.Post(ev, to); {
	case refused == nil:
		p.wake(x.shard)
	case errors.Is(refused, code.Overloaded):
		x.c.w.after(20*time.Millisecond, "leave", func() { x.post(orderly, done) })
	case done != nil:
		done(shard.Answer{Err: refused})
	}
}

// closed ends the membership because its shard has closed.
func (x *membership) closed() {
	if x.over {
		return
	}
	x.over = true
	if !x.conn.proc.dead {
		x.conn.toClientRun(32, func() { x.c.removed(x) })
	}
}
