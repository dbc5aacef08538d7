// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"time"

	"margay.dev/broker/host"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

const idleTimeout = 1500 * time.Millisecond // silence after which an end abandons the connection

// conn is a client's connection, with one ordered lane in each direction. Packet loss appears as
// delay. If it breaks, data in flight may be lost, or may arrive after data sent on a newer
// connection.
type conn struct {
	w          *world
	proc       *process
	client     peer
	log        batch.LogID
	sticky     bool // the client stays with a replaced leader until that refuses a request
	up         pipe // to the broker
	down       pipe // to the client
	sub        *served
	sessions   []session
	responses  *responses
	membership *membership
}

// peer is the client's end.
type peer interface {
	receive(c *conn, frame []byte)
	// broken reports that the connection has broken.
	broken(c *conn)
}

// pipe is one direction of a connection. It delivers in order.
type pipe struct {
	queue []packet
	last  time.Duration
	size  int  // bytes in flight
	stuck bool // delivers nothing, and reports no error
	dead  bool
}

type packet struct {
	at   time.Duration
	size int
	run  func()
}

// dial connects a client to the leader of a log, or sometimes to another node, as a stale route
// would. It returns nil if that node is down.
func (w *world) dial(client peer, l *logPlan) *conn {
	n := w.catalog.leader(l.ID)
	if d := w.deleted; d != nil && d.plan == l {
		n = d.home
	}
	if !w.calm && w.chance(8) {
		n = oneOf(w.rng, w.nodes...)
	}
	if n == nil || !n.proc.running() {
		return nil
	}
	c := &conn{w: w, proc: n.proc, client: client, log: l.ID, sticky: w.chance(2)}
	c.responses = &responses{c: c}
	w.conns = append(w.conns, c)
	return c
}

// route returns the connection's shard. If another node leads it, the client reconnects.
func (c *conn) route() (*host.Shard, *code.Error) {
	s, refused := c.proc.led(c.log)
	if n := c.w.catalog.leader(c.log); refused != nil && n != nil && n != c.proc.node {
		c.breakOff()
	}
	return s, refused
}

// latency draws the time that one message takes.
func (w *world) latency() time.Duration {
	d := w.between(w.plan.latency/2, w.plan.latency)
	if w.chance(40) { // a packet was lost and retransmitted
		d += w.between(0, 60*time.Millisecond)
	}
	return d
}

// toBroker sends a request; run executes at the broker on arrival.
func (c *conn) toBroker(size int, run func()) { c.send(&c.up, size, run, c.pumpUp) }

// toClient sends a frame to the client.
func (c *conn) toClient(frame []byte) {
	c.w.trace.add(frame)
	if c.w.trace.each != nil {
		c.w.debugf("to %v: %s", c.client, describe(split(frame)))
	}
	c.toClientRun(len(frame), func() { c.client.receive(c, frame) })
}

func (c *conn) toClientRun(size int, run func()) {
	if c.proc.dead {
		return
	}
	c.send(&c.down, size, run, c.pumpDown)
}

func (c *conn) send(p *pipe, size int, run, pump func()) {
	if p.dead {
		return
	}
	p.last = max(p.last, c.w.now+c.w.latency())
	p.queue = append(p.queue, packet{p.last, size, run})
	p.size += size
	c.w.after(p.last-c.w.now, "arrival", pump)
}

func (c *conn) pumpUp() {
	if c.proc.dead {
		return
	}
	if c.w.now < c.proc.paused {
		c.w.after(c.proc.paused-c.w.now, "arrival", c.pumpUp)
		return
	}
	c.drain(&c.up)
}

func (c *conn) pumpDown() { c.drain(&c.down) }

func (c *conn) drain(p *pipe) {
	for len(p.queue) > 0 && !p.stuck && !p.dead && p.queue[0].at <= c.w.now {
		x := p.queue[0]
		p.queue = p.queue[1:]
		p.size -= x.size
		x.run()
	}
	c.proc.resumeSubscription(c)
}

// kill closes the pipe and drops the data in flight.
func (p *pipe) kill() { p.dead, p.queue, p.size = true, nil, 0 }

// breakOff breaks the connection. Each end keeps receiving until it notices.
func (c *conn) breakOff() {
	late := c.w.plan.latency
	if c.w.chance(3) {
		late = 800 * time.Millisecond // packets are still in flight, or the broker notices only the silence
	}
	c.w.after(c.w.between(0, c.w.plan.latency), "break", c.clientLost)
	c.w.after(c.w.between(0, late), "break", c.brokerLost)
}

// lost ends the connection because the broker has died.
func (c *conn) lost() {
	c.up.kill()
	d := c.w.between(0, 2*c.w.plan.latency)
	if c.w.chance(4) {
		d = idleTimeout
	}
	c.w.after(d, "break", c.clientLost)
}

// leave closes the connection from the client's end.
func (c *conn) leave() {
	c.down.kill()
	c.w.after(c.w.between(0, c.w.plan.latency), "leave", c.brokerLost)
}

func (c *conn) clientLost() {
	if c.down.dead {
		return
	}
	c.down.kill()
	c.client.broken(c)
}

func (c *conn) brokerLost() {
	if c.up.dead || c.proc.dead {
		return
	}
	c.up.kill()
	c.endSessions()
	if c.membership != nil {
		c.membership.leave(false, nil)
	}
	if c.sub != nil {
		c.sub.close()
	}
}

// cutOneWay blocks one direction for a while.
func (c *conn) cutOneWay() {
	p, pump := &c.up, c.pumpUp
	if c.w.chance(2) {
		p, pump = &c.down, c.pumpDown
	}
	p.stuck = true
	d := c.w.between(time.Millisecond, 3*time.Second)
	if d > idleTimeout {
		c.w.after(idleTimeout, "silence", c.breakOff)
	}
	c.w.after(d, "cut heals", func() {
		p.stuck = false
		pump()
	})
}
