// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"context"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/host"
	"margay.dev/broker/ingress"
	"margay.dev/broker/shard"
	"margay.dev/broker/stream"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// responses is the broker's end of a publish lane. It implements [host.Replier].
type responses struct {
	c   *conn
	out []byte
}

func (a *responses) Answer(r *host.Request, ack shard.Ack, err *code.Error) (first bool) {
	first = len(a.out) == 0
	if err != nil {
		a.out = wire.AppendFrame(a.out, r.Correlation, wire.NewError(err))
		return first
	}
	ok := ingress.Published(ack)
	a.out = wire.AppendFrame(a.out, r.Correlation, &ok)
	return first
}

func (a *responses) Flush() {
	out := a.out
	a.out = nil
	eachFrame(out, func(frame []byte) { a.c.toClient(frame) })
}

// eachFrame calls f for each complete frame and returns the remaining bytes.
func eachFrame(p []byte, f func(frame []byte)) (rest []byte) {
	for len(p) >= wire.HeaderSize {
		h, _ := wire.ParseHeader([wire.HeaderSize]byte(p))
		n := wire.HeaderSize + int(h.Size)
		if len(p) < n {
			break
		}
		f(p[:n:n])
		p = p[n:]
	}
	return append([]byte(nil), p...)
}

// parsePublish parses a Publish or a Call. The settings are nil for a Publish.
func parsePublish(h wire.Header, body []byte, owner uint64) (*wire.Publish, *group.CallSettings, error) {
	var f wire.Call
	if h.Type != wire.TypeCall {
		return &f.Publish, nil, wire.ParseFrame(h, &f.Publish, body)
	}
	err := wire.ParseFrame(h, &f, body)
	return &f.Publish, &group.CallSettings{Owner: owner, Keep: int64(f.KeepMs) * 1000, Group: f.Group}, err
}

// convert returns the shard's request for a Publish, a Call or an Import, and the size of the body before the batch.
func (c *conn) convert(h wire.Header, body []byte, owner uint64) (_ shard.Publish, head int, _ error) {
	wall := c.proc.host.Host().Wall
	if h.Type == wire.TypeImport {
		var f wire.Import
		if err := f.Parse(body); err != nil {
			return shard.Publish{}, 0, err
		}
		p, err := ingress.ShardImport(&f, batch.Limits{}, wall)
		return p, wire.ImportHead, err
	}
	f, call, err := parsePublish(h, body, owner)
	if err != nil {
		return shard.Publish{}, 0, err
	}
	b, err := batch.CheckProduced(f.Batch, batch.Limits{})
	if err != nil {
		return shard.Publish{}, 0, err
	}
	p := ingress.ShardPublish(f, b, wall)
	p.Call = call
	return p, len(body) - len(b), nil
}

// publish handles a publish at the broker, in place of its ingress. Any calls belong to owner.
func (c *conn) publish(frame []byte, owner uint64) {
	h, body := split(frame)
	buf := append(make([]byte, 0, len(body)), body...)
	refuse := func(err error) { c.toClient(wire.AppendFrame(nil, h.Corr, wire.NewError(err))) }
	s, refused := c.route()
	if refused != nil {
		refuse(refused)
		return
	}
	p, head, err := c.convert(h, buf, owner)
	if err != nil {
		refuse(err)
		return
	}
	r := &host.Request{Buffer: buf, Head: head, Correlation: h.Corr, Lane: c.responses, Publish: p}
	r.Publish.To = r
	if refused := s.Submit(r); refused != nil {
		refuse(refused)
		return
	}
	c.proc.wake(s)
}

func split(frame []byte) (wire.Header, []byte) {
	h, _ := wire.ParseHeader([wire.HeaderSize]byte(frame))
	return h, frame[wire.HeaderSize:]
}

// post gives the shard an event and sends the response to the client.
func (c *conn) post(event func(s *host.Shard, to any) shard.Event, onResponse func(shard.Answer)) {
	back := host.Func(func(a shard.Answer) { c.toClientRun(64, func() { onResponse(a) }) })
	s, refused := c.route()
	if refused != nil {
		back(shard.Answer{Err: refused})
		return
	}
	var ev shard.Event
	c.proc.atomically(func() { ev = event(s, back) })
	if ev == nil {
		back(shard.Answer{Err: code.New(code.Unavailable, "nothing could be asked")})
		return
	}
	if refused := s.Post(ev, back); refused != nil {
		back(shard.Answer{Err: refused})
		return
	}
	c.proc.wake(s)
}

// session is a last will registered on the connection.
type session struct {
	ref host.Ref
	id  uint64
}

// endSessions triggers the last wills of a broken connection.
func (c *conn) endSessions() {
	sessions := c.sessions
	c.sessions = nil
	if c.proc.stopping {
		return
	}
	for _, x := range sessions {
		if !c.proc.host.Host().Sessions().Release(x.ref, x.id, c) {
			continue
		}
		c.connectionLost(x)
	}
}

// connectionLost notifies the shard, and retries while the shard is opening.
func (c *conn) connectionLost(x session) {
	if !c.proc.running() || c.w.catalog.leader(c.log) != c.proc.node {
		return
	}
	s, refused := c.route()
	if refused == nil {
		refused = s.Post(shard.ConnectionLost{ID: x.id}, nil)
	}
	if refused != nil {
		c.w.after(50*time.Millisecond, "session", func() { c.connectionLost(x) })
		return
	}
	c.proc.wake(s)
}

// served is a subscription at the broker.
type served struct {
	c       *conn
	corr    uint64
	sub     *stream.Subscription
	shard   *host.Shard
	due     bool
	blocked bool // the lane is full
	over    bool
	rest    []byte        // an incomplete frame
	at      time.Duration // time of the last step
}

// window is the number of bytes that may be in flight to a subscriber.
const window = 16 << 10

// Write sends the subscription's frames to the client.
func (s *served) Write(parts ...[]byte) error {
	for _, p := range parts {
		s.rest = append(s.rest, p...)
	}
	out := s.rest
	s.rest = eachFrame(out, func(frame []byte) { s.c.toClient(frame) })
	return nil
}

// subscribe handles a subscription at the broker.
func (c *conn) subscribe(frame []byte) {
	h, body := split(frame)
	var f wire.Subscribe
	if err := wire.ParseFrame(h, &f, append([]byte(nil), body...)); err != nil {
		c.toClient(wire.AppendFrame(nil, h.Corr, wire.NewError(err)))
		return
	}
	s, refused := c.route()
	if refused != nil {
		c.toClient(wire.AppendFrame(nil, h.Corr, wire.NewError(refused)))
		return
	}
	open := func() {
		if c.up.dead || c.proc.dead {
			return
		}
		x := &served{c: c, corr: h.Corr, shard: s}
		var (
			sub *stream.Subscription
			ok  *wire.Subscribed
			err error
		)
		parts := []stream.Part{{Start: f.Shards[0], Shard: s}}
		c.proc.atomically(func() {
			sub, ok, err = stream.Open(context.Background(), x, &f, parts, c.proc.host.Host().Wall(), stream.Durable{})
		})
		if err != nil {
			c.toClient(wire.AppendFrame(nil, h.Corr, wire.NewError(err)))
			return
		}
		x.sub, c.sub = sub, x
		c.proc.subs = append(c.proc.subs, x)
		c.toClient(wire.AppendFrame(nil, h.Corr, ok))
		x.schedule()
	}
	if f.Shards[0].Kind == wire.StartOffset { // opening asks the core whether the offset exists
		c.proc.whenIdle(s, open)
		return
	}
	open()
}

// schedule schedules a step of the subscription.
func (s *served) schedule() {
	if s.due || s.over {
		return
	}
	s.due = true
	s.c.w.after(s.c.w.between(0, 100*time.Microsecond), "subscription", s.step)
}

func (s *served) step() {
	s.due = false
	p := s.c.proc
	switch {
	case s.over || p.dead:
		return
	case p.w.now < p.paused:
		s.due = true
		p.w.after(p.paused-p.w.now, "subscription", s.step)
		return
	case s.c.down.size > window:
		s.blocked = true // a write would block; resumeSubscription continues
		return
	}
	s.at = p.w.now
	var more, over bool
	var end *wire.End
	p.atomically(func() { more, over, end = s.sub.Step(context.Background()) })
	if over {
		if end != nil {
			s.c.toClient(wire.AppendFrame(nil, s.corr, end))
		}
		s.close()
		return
	}
	if more || !s.sub.Waits() {
		s.schedule()
	}
}

func (s *served) close() {
	if s.over {
		return
	}
	s.over = true
	s.sub.Close()
}

// resumeSubscription resumes a subscription whose lane is no longer full.
func (p *process) resumeSubscription(c *conn) {
	if s := c.sub; s != nil && s.blocked && c.down.size <= window {
		s.blocked = false
		s.schedule()
	}
}

const progressEvery = 500 * time.Millisecond

// wakeSubscriptions schedules the subscriptions that have something to send.
func (p *process) wakeSubscriptions() {
	open := p.subs[:0]
	for _, s := range p.subs {
		if s.over {
			continue
		}
		open = append(open, s)
		switch {
		case s.due || s.blocked:
		case !s.sub.Waits():
			s.schedule()
		case p.w.now-s.at > progressEvery:
			s.sub.Idle(p.w.clock())
			s.schedule()
		}
	}
	clear(p.subs[len(open):])
	p.subs = open
}
