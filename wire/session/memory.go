// SPDX-License-Identifier: Apache-2.0

package session

import (
	"context"
	"net"
	"sync"

	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// MemoryListener is a [Listener] for clients in the same process, such as an adapter for another
// protocol. Its lanes have no buffers: a write returns once the peer has read it. Only the dialing
// side opens lanes, and opening more than [Config.MaxLanes] fails instead of blocking.
type MemoryListener struct {
	cfg      Config
	incoming chan *memoryConn
	closed   chan struct{}

	mu    sync.Mutex
	conns map[*memoryConn]struct{} // the accepted ends; nil once the listener is closed
}

// ListenMemory returns a listener that [MemoryListener.Dial] connects to.
func ListenMemory(cfg Config) *MemoryListener {
	return &MemoryListener{
		cfg: cfg.WithDefaults(), incoming: make(chan *memoryConn), closed: make(chan struct{}),
		conns: map[*memoryConn]struct{}{},
	}
}

// Dial waits until the listener accepts a new connection. The accepted end reports remote as its
// peer's address.
func (l *MemoryListener) Dial(ctx context.Context, remote net.Addr) (Conn, error) {
	return l.dial(ctx, remote, &memoryLink{lanes: make(chan *memoryStream)})
}

// DialBuffered is like [MemoryListener.Dial], but behaves more like a network: opening a lane and
// small writes do not wait for the peer, and opening blocks at the lane limit.
// Use it for a client that may write while the server does.
func (l *MemoryListener) DialBuffered(ctx context.Context, remote net.Addr) (Conn, error) {
	return l.dial(ctx, remote, &memoryLink{lanes: make(chan *memoryStream, memoryBacklog), buffer: memoryBuffer})
}

const (
	memoryBacklog = 64       // lanes of a buffered connection that may await AcceptLane
	memoryBuffer  = 64 << 10 // bytes in each direction of one of its lanes
)

func (l *MemoryListener) dial(ctx context.Context, remote net.Addr, link *memoryLink) (Conn, error) {
	link.listener = l
	link.done = make(chan struct{})
	link.freed = make(chan struct{}, 1)
	link.streams = map[*memoryStream]struct{}{}
	own := l.cfg
	own.Stats = new(Stats) // the listener's counts cover only its own ends
	dialed := &memoryConn{link: link, local: remote, remote: l.Addr()}
	link.accepted = &memoryConn{link: link, local: l.Addr(), remote: remote}
	dialed.shared, link.accepted.shared = newShared(own, dialed), newShared(l.cfg, link.accepted)
	select {
	case l.incoming <- link.accepted:
		return dialed, nil
	case <-l.closed:
		return nil, code.New(code.Unavailable, "dial: the listener is closed")
	case <-ctx.Done():
		return nil, convert("dial", ctx.Err())
	}
}

// Accept implements [Listener].
func (l *MemoryListener) Accept(ctx context.Context) (Conn, error) {
	select {
	case c := <-l.incoming:
		l.mu.Lock()
		open := l.conns != nil
		if open {
			l.conns[c] = struct{}{}
			l.cfg.Stats.OpenConns.Add(1)
		}
		l.mu.Unlock()
		if open {
			return c, nil
		}
		c.abort(code.ShuttingDown, "shutting down")
	case <-l.closed:
	case <-ctx.Done():
		return nil, convert("accept", ctx.Err())
	}
	return nil, code.New(code.Closed, "accept: the listener is closed")
}

// Addr implements [Listener].
func (*MemoryListener) Addr() net.Addr { return memoryAddr{} }

// Close implements [Listener].
func (l *MemoryListener) Close() error {
	l.mu.Lock()
	conns := l.conns
	if l.conns = nil; conns != nil {
		close(l.closed)
		l.cfg.Stats.OpenConns.Add(-int64(len(conns)))
	}
	l.mu.Unlock()
	for c := range conns {
		_ = c.Close(code.ShuttingDown, "shutting down") // never fails
	}
	return nil
}

func (l *MemoryListener) forget(c *memoryConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, ok := l.conns[c]; ok {
		delete(l.conns, c)
		l.cfg.Stats.OpenConns.Add(-1)
	}
}

type memoryAddr struct{}

func (memoryAddr) Network() string { return "memory" }
func (memoryAddr) String() string  { return "memory" }

// memoryLink is the state that the two ends of a connection share.
type memoryLink struct {
	listener *MemoryListener
	accepted *memoryConn
	lanes    chan *memoryStream
	done     chan struct{}
	freed    chan struct{} // wakes one caller that waits at the lane limit; capacity 1
	buffer   int           // bytes that each pipe may hold for its reader

	mu      sync.Mutex
	streams map[*memoryStream]struct{} // both ends of each lane, until they are released
	endedBy *memoryConn
	code    code.Code
	message string
}

// memoryConn is one end of an in-memory connection.
type memoryConn struct {
	link          *memoryLink
	shared        *shared
	local, remote net.Addr
}

func (c *memoryConn) OpenLane(ctx context.Context) (*Lane, error) {
	k := c.link
	if c == k.accepted {
		return nil, code.New(code.Unsupported, "open lane: only the dialing side opens lanes")
	}
	out, in := newPipe(), newPipe()
	own := &memoryStream{conn: c, in: in, out: out}
	peer := &memoryStream{conn: k.accepted, in: out, out: in}
	if err := c.admit(ctx, own, peer); err != nil {
		return nil, err
	}
	select {
	case k.lanes <- peer:
		return newLane(c.shared, own), nil
	case <-k.done:
		return nil, c.Err()
	case <-ctx.Done():
		own.Release()
		peer.Release()
		return nil, convert("open lane", ctx.Err())
	}
}

// admit registers both ends of a new lane. At the limit, a buffered connection waits, as QUIC does.
func (c *memoryConn) admit(ctx context.Context, own, peer *memoryStream) error {
	k := c.link
	switch admitted := c.tryAdmit(own, peer); {
	case admitted:
		return nil
	case c.Err() != nil:
		return c.Err()
	case k.buffer == 0:
		return code.New(code.TooMany, "open lane: the connection has reached the server's limits.lanes_per_connection")
	}
	defer reportLaneLimit(ctx)()
	for {
		select {
		case <-k.freed:
		case <-k.done:
			return c.Err()
		case <-ctx.Done():
			return openError(atLaneLimit(ctx.Err()))
		}
		if admitted := c.tryAdmit(own, peer); admitted {
			wait.Signal(k.freed) // one signal may stand for several lanes
			return nil
		}
	}
}

func (c *memoryConn) tryAdmit(own, peer *memoryStream) bool {
	k := c.link
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.endedBy != nil || int64(len(k.streams)) >= 2*c.shared.cfg.MaxLanes {
		return false
	}
	k.streams[own], k.streams[peer] = struct{}{}, struct{}{}
	return true
}

func (c *memoryConn) AcceptLane(ctx context.Context) (*Lane, error) {
	var lanes chan *memoryStream
	if c == c.link.accepted {
		lanes = c.link.lanes
	}
	select {
	case s := <-lanes:
		return newLane(c.shared, s), nil
	case <-c.link.done:
		return nil, c.Err()
	case <-ctx.Done():
		return nil, convert("accept lane", ctx.Err())
	}
}

func (c *memoryConn) abort(why code.Code, msg string) {
	k := c.link
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.endedBy != nil {
		return
	}
	k.endedBy, k.code, k.message = c, why, msg
	close(k.done)
	for s := range k.streams {
		err := closeError("connection", why, s.conn != c, msg)
		s.in.fail(err, nil)
		s.out.fail(nil, err)
	}
}

func (c *memoryConn) Close(why code.Code, msg string) error {
	c.abort(why, msg)
	c.shared.wait()
	if c == c.link.accepted {
		c.link.listener.forget(c)
	}
	return nil
}

func (c *memoryConn) Err() error {
	k := c.link
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.endedBy == nil {
		return nil
	}
	return closeError("connection", k.code, k.endedBy != c, k.message)
}

func (c *memoryConn) SetMaxFrame(n uint32)  { c.shared.maxFrame.Store(n) }
func (c *memoryConn) Done() <-chan struct{} { return c.link.done }
func (c *memoryConn) RemoteAddr() net.Addr  { return c.remote }
func (c *memoryConn) LocalAddr() net.Addr   { return c.local }
