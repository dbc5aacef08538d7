// SPDX-License-Identifier: Apache-2.0

package peer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/replication/peersession"
	"margay.dev/broker/replica"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
)

const (
	// lowWater is the size to which a congested data lane drains before leaders resume.
	lowWater = 4 << 20
	// OutboundBytes bounds a lane's queue, and an [outbox]. At lowWater it takes any frame, and small ones besides.
	OutboundBytes = lowWater + wire.MaxFrame + 1<<20
)

// The text of errReplaced is sent to the peer. Release 0.14 looks for it, so it must not change yet.
var errReplaced = errors.New("the connection to the other broker timed out or was replaced")

// link implements [host.Link]. Requests travel on the data lane. Pings and all responses travel on
// the control lane, so that a backlog of batches does not delay leases.
type link struct {
	control, data *session.Lane
	cancel        context.CancelCauseFunc
	peer          string // the other broker's name
	watched       bool   // the session uses TLS
	shards        shardChanges
	outbox        *outbox  // nil unless this broker dialed
	supplies      sync.Map // see [reader]
}

func (l *link) Send(m *replica.Message) bool {
	lane := l.data
	if m.Kind == replica.Ping || m.Kind.IsResponse() {
		lane = l.control
	}
	lane.SetGather(l.shards.note(m))
	if lane == l.data && l.outbox != nil {
		return l.outbox.send(m)
	}
	if m.Kind == replica.Ping && l.watched && l.outbox != nil {
		if notice := l.outbox.watchReceipts(); notice != nil {
			l.writerTo(l.control)(notice)
		}
	}
	err := lane.SendFrame(0, frameOf(m))
	if err != nil && !errors.Is(err, session.ErrLaneFull) {
		l.cancel(err)
	}
	return err == nil
}

// HasCapacity reports whether the data lane can take any message. If not, it calls wake once it can.
func (l *link) HasCapacity(wake func()) bool {
	if l.outbox != nil {
		return l.outbox.hasCapacity(wake)
	}
	return l.data.HoldsAtMost(lowWater, wake)
}

// Outbox returns nil if the peer has dialed the session.
func (l *link) Outbox() peersession.Outbox {
	if l.outbox == nil {
		return nil
	}
	return l.outbox
}

// Supplying reports whether a [replica.Supply] for the shard is arriving.
func (l *link) Supplying(shard control.ShardRef) bool {
	last, ok := l.supplies.Load(shard)
	return ok && time.Since(last.(time.Time)) < progressTimeout
}

func (l *link) Close() { l.cancel(errReplaced) }

// serve runs a connection until it fails, and returns why. dialed is the expected peer, or "" if the
// connection was accepted.
func (m *Mesh) serve(ctx context.Context, conn session.Conn, dialed string) error {
	ctx, cancel := context.WithCancelCause(ctx)
	l := &link{cancel: cancel}
	var running sync.WaitGroup
	running.Go(func() {
		<-ctx.Done()
		why := context.Cause(ctx)
		if errors.Is(why, errReplaced) || errors.Is(why, errStalled) || errors.Is(why, context.Canceled) {
			// Over TLS, Close would wait for a silent peer, and so delay the next dial or the shutdown.
			session.Abandon(conn, closeCode(why), why.Error())
		}
		_ = conn.Close(closeCode(why), why.Error()) // also ends the reads
	})
	timeout := time.AfterFunc(helloTimeout, func() { cancel(errNoHello) })
	s, err := m.handshake(ctx, conn, l, dialed)
	timeout.Stop()
	if err == nil {
		if l.outbox != nil {
			m.sending.Store(l.outbox, true)
			defer m.sending.Delete(l.outbox)
		}
		ofControl, ofData := l.readers(s, m.Stalled)
		running.Go(func() { cancel(ofData.run(ctx)) })
		err = ofControl.run(ctx)
		cancel(err)
		s.Close()
	}
	cancel(err)
	running.Wait()
	for _, lane := range []*session.Lane{l.control, l.data} {
		if lane != nil {
			lane.Reset(code.Closed)
		}
	}
	return context.Cause(ctx)
}

// handshake exchanges hellos, first on the control lane and then on the data lane.
func (m *Mesh) handshake(ctx context.Context, conn session.Conn, l *link, dialed string) (s *host.PeerSession, err error) {
	open := conn.AcceptLane
	if dialed != "" {
		open = conn.OpenLane
	}
	var peer greeting
	for _, lane := range []**session.Lane{&l.control, &l.data} {
		if *lane, err = open(ctx); err != nil {
			return nil, err
		}
		if peer, err = exchange(*lane, m.Self); err != nil {
			return nil, err
		}
	}
	if s, err = m.connect(conn, l, peer, dialed); err != nil && dialed == "" {
		m.refuse(conn, err)
	}
	return s, err
}

// connect checks a peer's hello and starts its session.
func (m *Mesh) connect(conn session.Conn, l *link, peer greeting, dialed string) (*host.PeerSession, error) {
	if cert := session.PeerCertificate(conn); cert == nil || cert.Subject.CommonName != peer.Node {
		return nil, fmt.Errorf("broker %q did not present a certificate for that name", peer.Node)
	}
	if err := m.Self.checkPeer(peer, dialed); err != nil {
		return nil, err
	}
	conn.SetMaxFrame(wire.MaxFrame)
	l.peer = peer.Node
	l.watched = !usesQUIC(conn)
	if dialed != "" {
		l.outbox = newOutbox(l.writerTo(l.data), func(wake func()) bool { return l.data.HoldsAtMost(0, wake) })
	}
	s, err := m.Cluster.Connect(peer.Node, peer.Incarnation, dialed != "", l)
	if err == nil {
		m.relays.Store(peer.Node, peer.Relay)
	}
	return s, err
}

func exchange(lane *session.Lane, self Hello) (peer greeting, err error) {
	body, err := json.Marshal(self.greeting())
	if err != nil {
		return peer, err
	}
	if err := lane.Send(wire.AppendHeader(nil, wire.Header{Type: typeHello, Size: uint32(len(body))}), body); err != nil {
		return peer, err
	}
	h, err := lane.ReadHeader()
	if err != nil {
		return peer, err
	}
	if h.Type != typeHello {
		return peer, fmt.Errorf("expected a handshake from the other broker, got frame type %d", h.Type)
	}
	if body, err = lane.AppendBody(nil); err == nil {
		err = json.Unmarshal(body, &peer)
	}
	return peer, err
}

// readers returns the readers of the control lane and the data lane. They call onStall if the peer's
// batches do not arrive.
func (l *link) readers(s *host.PeerSession, onStall func(node string)) (ofControl, ofData *reader) {
	ofControl = &reader{lane: l.control, deliver: s.Receive}
	ofData = &reader{lane: l.data, deliver: s.Receive, respond: l.writerTo(l.control), supplies: &l.supplies}
	switch {
	case l.outbox != nil:
		ofControl.confirm = l.outbox.confirm
	case l.watched:
		var judge stallJudge
		ofControl.notice = func(notice overdue) {
			if judge.hear(notice, l.data.SocketReads(), ofData.waiting.Load()) {
				ofData.respond(&stalled{})
				onStall(l.peer)
			}
		}
	}
	return ofControl, ofData
}

// writerTo returns a function that queues a frame, or else ends the session.
func (l *link) writerTo(lane *session.Lane) func(wire.Frame) {
	return func(f wire.Frame) {
		if err := lane.SendFrame(0, f); err != nil {
			l.cancel(err)
		}
	}
}
