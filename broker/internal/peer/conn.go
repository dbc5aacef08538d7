// SPDX-License-Identifier: Apache-2.0

package peer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/bits"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"margay.dev/broker/host"
	"margay.dev/broker/replica"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
)

const (
	// maxQueued bounds the bytes read from one lane that replicas have not processed yet.
	maxQueued = 24 << 20
	// messageOverhead is added to each message's size, for the memory of its decoded form.
	messageOverhead = 256
	// lowWater is the size to which a congested data lane drains before leaders resume.
	lowWater = 4 << 20
	// OutboundBytes bounds a lane's queue. At lowWater it takes any frame, and small ones besides.
	OutboundBytes = lowWater + wire.MaxFrame + 1<<20
)

var (
	errReplaced = errors.New("the connection to the other broker timed out or was replaced")
	buffers     [33]sync.Pool // receive buffers of 1<<i bytes
)

// link implements [host.Link]. Requests travel on the data lane. Pings and all responses travel on
// the control lane, so that a backlog of batches does not delay leases.
type link struct {
	control, data *session.Lane
	cancel        context.CancelCauseFunc
	canFetch      bool
	canElect      bool
	shards        shardChanges
}

func (l *link) Send(m *replica.Message) bool {
	if !l.canElect && needsElections(m) {
		return false
	}
	lane := l.data
	if m.Kind == replica.Ping || m.Kind.IsResponse() {
		lane = l.control
	}
	lane.SetGather(l.shards.note(m))
	err := lane.SendFrame(0, frameOf(m))
	if err != nil && !errors.Is(err, session.ErrLaneFull) {
		l.cancel(err)
	}
	return err == nil
}

// CanFetch reports whether the peer accepts [replica.Fetch] and [replica.Supply].
func (l *link) CanFetch() bool { return l.canFetch }

// HasCapacity reports whether the data lane can take any message. If not, it calls wake once it can.
func (l *link) HasCapacity(wake func()) bool { return l.data.HoldsAtMost(lowWater, wake) }

func (l *link) Close() { l.cancel(errReplaced) }

// serve runs a connection until it fails, and returns why. dialed is the expected peer, or "" if the
// connection was accepted.
func (m *Mesh) serve(ctx context.Context, conn session.Conn, dialed string) error {
	ctx, cancel := context.WithCancelCause(ctx)
	l := &link{cancel: cancel}
	var running sync.WaitGroup
	running.Go(func() {
		<-ctx.Done()
		_ = conn.Close(code.Unavailable, context.Cause(ctx).Error()) // also ends the reads
	})
	timeout := time.AfterFunc(helloTimeout, func() { cancel(errors.New("the other broker sent no handshake")) })
	s, err := m.handshake(ctx, conn, l, dialed)
	timeout.Stop()
	if err == nil {
		running.Go(func() { cancel(receive(ctx, l.data, s)) })
		err = receive(ctx, l.control, s)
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
	var peer Hello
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
func (m *Mesh) connect(conn session.Conn, l *link, peer Hello, dialed string) (*host.PeerSession, error) {
	switch cert := session.PeerCertificate(conn); {
	case cert == nil || cert.Subject.CommonName != peer.Node:
		return nil, fmt.Errorf("broker %q did not present a certificate for that name", peer.Node)
	case peer.Cluster != m.Self.Cluster:
		return nil, fmt.Errorf("broker %q belongs to cluster %q, not %q", peer.Node, peer.Cluster, m.Self.Cluster)
	case dialed != "" && peer.Node != dialed:
		return nil, fmt.Errorf("broker %q responded at the address of %q", peer.Node, dialed)
	}
	conn.SetMaxFrame(wire.MaxFrame)
	l.canFetch, l.canElect = peer.Fetch, peer.Elections
	s, err := m.Cluster.Connect(peer.Node, peer.Incarnation, dialed != "", l)
	if err == nil {
		m.relays.Store(peer.Node, peer.Relay)
	}
	return s, err
}

func exchange(lane *session.Lane, self Hello) (peer Hello, err error) {
	body, err := json.Marshal(self)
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

// receive passes a lane's messages to the session until the lane fails.
func receive(ctx context.Context, lane *session.Lane, s *host.PeerSession) error {
	queued := semaphore.NewWeighted(maxQueued)
	for {
		h, err := lane.ReadHeader()
		if err != nil {
			return err
		}
		size := int64(h.Size) + messageOverhead
		if err := queued.Acquire(ctx, size); err != nil {
			return err
		}
		class := bits.Len32(h.Size)
		buf, _ := buffers[class].Get().(*[]byte)
		if buf == nil {
			buf = new(make([]byte, 1<<class))
		}
		f := &frame{Kind: replica.Kind(h.Type - typeHello)}
		if err = lane.ReadBody((*buf)[:h.Size]); err == nil {
			err = f.Parse((*buf)[:h.Size])
		}
		if err != nil {
			return err
		}
		s.Receive((*replica.Message)(f), func() {
			buffers[class].Put(buf)
			queued.Release(size)
		})
	}
}
