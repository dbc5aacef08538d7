// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"context"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/client/simulate"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// namedSequence holds the records that a named publisher must store in order, across its restarts.
type namedSequence struct {
	p        *publisher
	list     []*outgoing // index i holds sequence i+1
	pushed   int
	known    uint64 // the last sequence that was acknowledged
	querying bool
	restart  bool // the publisher must restart
}

func (x *namedSequence) more() {
	x.list = append(x.list, x.p.compose(1, false))
	if x.p.w.chance(40) {
		x.restart = true // the process exits, and a new one resumes
	}
	x.check()
	x.feed()
}

func (x *namedSequence) feed() {
	if x.querying || x.restart {
		return
	}
	for x.pushed < len(x.list) && x.p.line.Broken() == nil {
		x.pushed++
		x.p.line.Push(&simulate.Item[*outgoing]{
			Value: x.list[x.pushed-1], Sequence: uint64(x.pushed), Deadline: x.p.w.clock().Add(deliveryTimeout),
		})
	}
	x.p.step()
}

func (x *namedSequence) learn(seq uint64, f *wire.Published, err *code.Error) {
	if err == nil && f != nil && f.Reached.Has(wire.ReachedCommitted) {
		x.known = max(x.known, seq)
	}
}

// check restarts a publisher that has failed or exited. It first asks the shard for the last stored
// sequence.
func (x *namedSequence) check() {
	if x.querying || (!x.restart && x.p.line.Broken() == nil) {
		return
	}
	x.querying, x.restart = true, false
	if c := x.p.conn; c != nil {
		c.leave()
		x.p.conn = nil
		x.p.line.Lost()
	}
	x.p.line.Abort(code.Closed, "the process ended")
	x.p.finish(nil)
	x.p.line = simulate.NewLine[*outgoing](x.p.config())
	x.queryLast()
}

func (x *namedSequence) queryLast() {
	p := x.p
	c := p.w.dial(x, p.plan)
	if c == nil {
		p.later(p.w.pace(40*time.Millisecond), x.queryLast)
		return
	}
	responded := false
	c.toBroker(64, func() {
		s, refused := c.route()
		if refused != nil {
			return // the request times out and is repeated
		}
		c.proc.whenIdle(s, func() {
			_ = s.Ask(context.Background(), func(core *shard.Core) {
				last, _, _ := core.ProducerLast(p.id)
				c.toClientRun(64, func() { responded = true; c.leave(); x.resume(last) })
			})
		})
	})
	p.later(300*time.Millisecond, func() {
		if !responded {
			c.leave()
			x.queryLast()
		}
	})
}

// resume publishes what the shard does not have.
func (x *namedSequence) resume(last uint64) {
	if !x.querying {
		return
	}
	x.querying = false
	p := x.p
	if last < x.known && p.plan.durable() && p.plan.MinAck != control.AckNone {
		p.w.violate("R18 %s: the shard knows sequence %d, and has acknowledged %d", p.name, last, x.known)
	}
	if last > uint64(len(x.list)) {
		p.w.violate("R18 %s: the shard knows sequence %d of %d", p.name, last, len(x.list))
		return
	}
	if p.w.plan.limits.Producers > 0 && last == 0 {
		x.pushed = 0
		return // the producer table may be full; try again with the next record
	}
	x.pushed = int(last)
	x.feed()
}

func (x *namedSequence) receive(*conn, []byte) {}
func (x *namedSequence) broken(*conn)          {}
