// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/shard"
	"margay.dev/cluster/internal/history"
	"margay.dev/wire/batch"
)

// caller is a client with at most one outstanding request.
type caller struct {
	w    *world
	plan *logPlan
	conn *conn
	busy bool
}

func (c *caller) receive(*conn, []byte) {}

func (c *caller) broken(of *conn) {
	if of == c.conn {
		c.conn, c.busy = nil, false
	}
}

func (c *caller) done() bool { return true }

// ready connects if necessary and reports whether a request may be sent.
func (c *caller) ready(self peer) bool {
	if c.conn == nil {
		c.conn = c.w.dial(self, c.plan)
	}
	return c.conn != nil && !c.busy
}

// trimmer trims a log at random offsets.
type trimmer struct{ caller }

func (t *trimmer) String() string { return "trimmer of " + t.plan.Name }

func (t *trimmer) start() { t.w.after(t.w.between(0, time.Second), "trimmer", t.trim) }

func (t *trimmer) trim() {
	if t.w.calm {
		return
	}
	t.w.after(t.w.between(50*time.Millisecond, time.Second), "trimmer", t.trim)
	if !t.ready(t) {
		return
	}
	l := t.w.ledgerOf(host.Ref{Log: t.plan.ID})
	at := uint64(t.w.rng.Int64N(int64(l.tip) + 1))
	if t.w.chance(10) {
		at = l.tip
	}
	c, began := t.conn, t.w.history.Moment()
	t.busy = true
	t.w.failNextWrite(4)
	id := l.addTrim(at)
	c.toBroker(64, func() {
		c.post(func(s *host.Shard, to any) shard.Event {
			ev := &shard.Trim{Offset: at, To: to}
			if v := s.View(); at > v.Start.Offset && at >= v.LocalStart().Offset { // otherwise the core uses the manifest
				seq, err := s.Find(at)
				if err != nil {
					return nil
				}
				ev.Sequence = seq
			}
			return ev
		}, func(a shard.Answer) {
			t.busy = false
			if o := outcome(a.Err); o == history.Refused || o == history.Fatal {
				l.removeTrim(id)
			}
			if a.Err != nil {
				return
			}
			if a.Ack.BaseOffset < at {
				t.w.violate("R19 %s: a trim to %d was answered with %d", t.plan.Name, at, a.Ack.BaseOffset)
			}
			t.w.history.Begins(t.plan.shard, a.Ack.BaseOffset, began)
		})
	})
}

// willClient registers a last will, and then clears it or loses its connection.
type willClient struct {
	caller
	name    string
	id      uint64
	batch   batch.Batch
	grace   time.Duration
	try     history.ID
	phase   phase
	at      time.Duration // when the phase began
	cleared bool          // it has asked to clear the will
}

type phase uint8

const (
	setting phase = iota
	registered
	lost // the broker must publish the will
	over
)

func newWillClient(w *world, l *logPlan, n int) *willClient {
	s := &willClient{w: w, plan: l, name: fmt.Sprintf("last-will client of %s %d", l.Name, n), id: w.rng.Uint64() | 1}
	key, value := []byte(s.name), fmt.Appendf(nil, "%016x", w.unique())
	b := batch.NewBuilder(batch.Limits{})
	_ = b.Add(batch.Record{Key: key, Value: value, Timestamp: w.wall().UnixMicro()})
	s.batch, _ = b.Build(s.id, 1, batch.None)
	s.grace = w.between(10*time.Millisecond, 500*time.Millisecond)
	s.try = w.history.Begin(history.Attempt{Client: s.name, Op: "last record", Key: string(key), Digest: history.Sum(key, value)})
	return s
}

func (s *willClient) String() string { return s.name }

func (s *willClient) start() { s.w.after(s.w.between(0, time.Second), s.name, s.set) }

func (s *willClient) done() bool { return s.phase != lost || s.w.now-s.at > quiet }

func (s *willClient) enter(p phase) { s.phase, s.at = p, s.w.now }

// set registers the last will.
func (s *willClient) set() {
	if s.w.calm || s.phase != setting {
		return
	}
	s.w.after(100*time.Millisecond, s.name, s.set)
	if !s.ready(s) {
		return
	}
	c, ref := s.conn, host.Ref{Log: s.plan.ID}
	s.busy, c.sticky = true, false // it does not register again with a new leader
	c.toBroker(len(s.batch), func() {
		sessions := c.proc.host.Host().Sessions()
		sessions.Claim(ref, s.id, c)
		c.sessions = append(c.sessions, session{ref, s.id})
		c.post(func(_ *host.Shard, to any) shard.Event {
			return &shard.SetLast{ID: s.id, Grace: s.grace, Batch: append(batch.Batch(nil), s.batch...), To: to}
		}, func(a shard.Answer) {
			if c != s.conn {
				return
			}
			if s.busy = false; a.Err != nil {
				c.leave() // end the session, because the will may or may not be registered
				s.conn = nil
				s.enter(over)
				return
			}
			s.enter(registered)
			s.w.after(s.w.between(0, 2*time.Second), s.name, s.leave)
		})
	})
}

// leave clears the last will.
func (s *willClient) leave() {
	if s.phase != registered || s.conn == nil || s.w.chance(3) {
		return
	}
	c := s.conn
	s.cleared = true
	c.toBroker(32, func() {
		c.post(func(_ *host.Shard, to any) shard.Event { return &shard.ClearLast{ID: s.id, To: to} },
			func(a shard.Answer) {
				if a.Err != nil || s.phase != registered {
					return
				}
				s.enter(over)
				if s.plan.durable() { // otherwise a power cut may undo the clearing
					s.w.history.End(s.try, history.Answer{Outcome: history.Refused, Shard: s.plan.shard})
				}
			})
	})
}

// disconnect breaks the connection, so that the will is published before the first audit.
func (s *willClient) disconnect() {
	if s.conn != nil {
		s.conn.breakOff()
	}
}

// broken records that the will must now be published.
func (s *willClient) broken(c *conn) {
	if c != s.conn {
		return
	}
	s.caller.broken(c)
	if s.phase != registered {
		if s.phase == setting {
			s.enter(over) // the will may or may not be registered
		}
		return
	}
	s.enter(lost)
	if !s.cleared {
		s.w.history.End(s.try, history.Answer{Outcome: history.Acked, Somewhere: true, Shard: s.plan.shard})
	}
}
