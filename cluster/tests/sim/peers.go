// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"slices"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/replica"
	"margay.dev/internal/brokerapi"
)

const dialTimeout = time.Second

// link is one end of a connection between two brokers. It implements [host.Link].
type link struct {
	p       *process
	remote  *link
	session *host.PeerSession // nil during the handshake
	closed  bool
	// What this end has sent. Pings have their own lane, because they may overtake other requests.
	messages, pings pipe
}

// tick does a broker's periodic work in a cluster.
func (p *process) tick() {
	p.after(host.TickInterval, "tick", p.tick)
	p.cluster.Tick()
	for _, n := range p.cluster.Undialed() {
		p.dialPeer(p.w.nodeNamed(n.ID))
	}
	if p.ticks++; p.ticks%int(brokerapi.HeartbeatInterval/host.TickInterval) == 1 {
		p.host.CheckSpace()
		p.sendHeartbeat()
		p.followFeed()
	}
	p.pollJobs()
}

func (p *process) dialPeer(n *node) {
	if !n.proc.running() || p.w.now < p.dialing[n] {
		return
	}
	deadline := p.w.now + dialTimeout
	p.dialing[n] = deadline
	out, in := &link{p: p}, &link{p: n.proc}
	out.remote, in.remote = in, out
	p.links, n.proc.links = append(p.links, out), append(n.proc.links, in)
	out.transmit(&out.messages, func() {
		if p.w.now >= deadline {
			return
		}
		accepted := in.connect(false)
		in.transmit(&in.messages, func() {
			if p.w.now >= deadline+dialTimeout { // the dialer has given up
				out.Close()
			} else if p.dialing[n] = 0; accepted && !out.connect(true) {
				out.Close()
			}
		})
	})
}

func (l *link) connect(outbound bool) bool {
	var err error
	l.session, err = l.p.cluster.Connect(l.remote.p.node.name, l.remote.p.incarnation, outbound, l)
	return err == nil
}

// transmit runs arrive at the other end, in order. A partition delays it until the partition heals,
// as retransmission would. It is lost if the other end has closed by then.
func (l *link) transmit(lane *pipe, arrive func()) {
	w, to := l.p.w, l.remote
	lane.last = max(lane.last, max(w.now, l.p.node.cutFrom[to.p.node])+w.latency())
	lane.queue = append(lane.queue, packet{run: arrive})
	to.p.after(lane.last-w.now, "peer", func() {
		next := lane.queue[0]
		lane.queue = slices.Delete(lane.queue, 0, 1)
		if !to.closed {
			next.run()
			to.p.pollJobs()
		}
	})
}

func (l *link) Send(m *replica.Message) bool {
	w := l.p.w
	if !l.p.dead {
		w.catalog.overhear(l, m)
	}
	if l.closed || l.p.dead || (w.plan.congested && !w.calm && w.chance(100)) {
		return false
	}
	sent, lane := *m, &l.messages
	sent.Batches = slices.Clone(m.Batches)
	for i, b := range m.Batches {
		sent.Batches[i] = slices.Clone(b)
	}
	switch m.Kind {
	case replica.Ping:
		lane = &l.pings
	case replica.Truncate:
		w.replication["truncations"]++
	case replica.Rebuild:
		w.replication["rebuilds"]++
	default:
	}
	if w.trace.each != nil && m.Kind != replica.Ping && m.Kind != replica.Pong {
		w.debugf("%s to %s: %s kind %d reason %d generation %d round %d position %v mark %d start %d, %d batches",
			l.p.node.name, l.remote.p.node.name, w.ledgerOf(m.Shard).plan.Name, m.Kind, m.Reason,
			m.Generation, m.Round, m.Position, m.Mark, m.Start, len(m.Batches))
		if e := m.Election; e != nil {
			w.debugf("  granted %t absent %t restarted %t unfit %t; generation %d of %s, %+v", e.Granted, e.Absent, e.Restarted,
				e.Unfit || e.Damaged, e.Assignment.Generation, e.Assignment.Leader, e.Assignment.Expand().Replication)
		}
	}
	l.transmit(lane, func() { l.remote.session.Receive(&sent, nil) })
	return true
}

func (l *link) Close() {
	if !l.closed {
		l.closed = true
		l.transmit(&l.messages, l.remote.fail)
	}
}

// fail reports a broken connection to this end.
func (l *link) fail() {
	l.Close()
	if l.session != nil {
		l.session.Close()
	}
}
