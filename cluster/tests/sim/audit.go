// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"time"

	"margay.dev/broker/shard"
	"margay.dev/wire"
)

// probe checks that each log accepts a record from a new publisher after the faults have stopped.
func (w *world) probe() bool {
	if w.plan.limits.Producers > 0 {
		// The producer table may be full. Skip ahead, as if every machine had been suspended.
		w.now += shard.ProducerIdle + time.Minute
		w.runUntil(w.now + time.Second)
	}
	for i, l := range w.ledgers {
		if l.plan.refusesWhenFull() { // dead letters and unmatched messages may fill it permanently
			w.catalog.liftSizeLimit(i)
		}
		client, publish := w.newcomer(l.plan)
		// A write to a cache may fail its condition or exceed the key limit, so several are tried.
		for try, before := 0, w.acked; w.acked == before; try++ {
			if try == 50 {
				w.violate("liveness: %s accepts no record from a new publisher", l.plan.Name)
				return false
			}
			if publish(); !w.await("a new publisher", client.done) {
				return false
			}
		}
	}
	return true
}

// newcomer returns a new client of a log and a function that makes it publish once.
func (w *world) newcomer(l *logPlan) (actor, func()) {
	w.newcomers++ // the histories tell clients apart by name
	switch {
	case l.cachers > 0:
		c := newCacher(w, l, l.cachers+w.newcomers)
		return c, c.writeOnce
	case l.pushers > 0:
		p := newPusher(w, l, l.pushers+w.newcomers)
		return p, p.pushOnce
	}
	p := newPublisher(w, l, idempotent, l.publishers+w.newcomers)
	return p, func() {
		o := p.compose(1, false)
		o.level = wire.AckDefault // the audit must not begin before the record is visible
		p.push(o)
	}
}

// auditStreams reads each stream from start to end. Reading may reveal damage and cause a failover,
// so an interrupted read starts again.
func (w *world) auditStreams(name string) bool {
	for _, l := range w.ledgers {
		if l.plan.cachers > 0 || l.plan.pushers > 0 {
			continue
		}
		w.logf("%s of %s", name, l.plan.Name)
		for try := 0; !w.readAll(l.plan, name, try); try++ {
			if try == len(w.nodes)/2 {
				w.violate("R6 %s: %s cannot be read", name, l.plan.Name)
			}
			if !w.settle(quiet) {
				return false
			}
		}
	}
	return true
}

func (w *world) readAll(l *logPlan, name string, try int) bool {
	s := &subscriber{w: w, plan: l, name: name, life: try}
	s.from.Kind = wire.StartEarliest
	s.sub = wire.Subscribe{Log: l.ID, Policy: wire.PolicyCatchUp, UntilMark: true}
	r := &reading{subscriber: s}
	if s.conn = w.dial(r, l); s.conn == nil {
		return false
	}
	defer s.conn.leave()
	s.subscribe()
	if !w.await(name, func() bool { return r.ended || r.failed }) || r.failed {
		s.conn = nil
		return false
	}
	w.history.Audit(s.reader(), l.shard, r.first, s.next)
	w.history.Begins(l.shard, r.first, w.history.Moment())
	return true
}

// reading is a subscriber that reads once up to the end.
type reading struct {
	*subscriber
	first         uint64
	ended, failed bool
}

func (r *reading) receive(c *conn, frame []byte) {
	switch h, body := split(frame); h.Type {
	case wire.TypeEnd:
		var f wire.End
		r.ended, r.failed = true, f.Parse(body) != nil || f.Code != 0
	case wire.TypeError:
		r.failed = true
	case wire.TypeSubscribed:
		r.subscriber.receive(c, frame)
		r.first = r.next
	case wire.TypeGap: // retention has deleted records since the start
		r.subscriber.receive(c, frame)
		r.first = r.next
	default:
		was := r.next
		if r.subscriber.receive(c, frame); h.Type == wire.TypeDeliverSlice || (h.Type == wire.TypeProgress && r.next > was) {
			r.first = r.next // the log is contiguous only after its relocated records
		}
	}
}

func (r *reading) broken(*conn) { r.failed = true }
