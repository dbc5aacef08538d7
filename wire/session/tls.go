// SPDX-License-Identifier: Apache-2.0

package session

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

const (
	// lastWord limits the time to write the close message. heardWithin limits the following wait
	// for the peer to read it and hang up. Closing the socket immediately could discard the
	// message.
	lastWord    = time.Second
	heardWithin = 500 * time.Millisecond
	// abandonWithin replaces both in [Abandon]. The close message still gets to the kernel, because a
	// peer that was only slow would take a silent end for a crash.
	abandonWithin = 20 * time.Millisecond
	// maxOutbox limits the bytes queued for a peer that does not read its link.
	maxOutbox = 1 << 20
)

// tlsConn is a Conn over TLS, also called a session. Its first TCP connection, the link,
// carries control messages. Each lane has a further one, unless it shares the link; see tls_shared.go.
type tlsConn struct {
	*shared
	id  sessionID
	raw *rawConn // the link
	tls *tls.Conn
	// peer is the verified certificate of the other side, or nil.
	peer *x509.Certificate
	// sharesLink is set if the link has agreed on [alpnShared].
	sharesLink bool
	// join dials a lane's TCP connection, and is nil on the server. permits has one element for each
	// lane that counts against the server's limit.
	join    func(ctx context.Context, kind prefaceKind, number uint64) (*tlsSocket, error)
	permits chan struct{}
	// accepted is closed once the server has announced that limit, and permits exists. Every limit
	// allows one lane, so the first lane does not wait for it. opened is set once that lane has its permit.
	accepted chan struct{}
	opened   atomic.Bool
	// roundTrip is the time that the client's TCP handshake took.
	roundTrip time.Duration
	// release frees the listener's or dialer's resources for the session.
	release func()

	state sync.Mutex
	lanes map[uint64]*tlsStream
	last  uint64 // the client's most recent lane number; on the server, the last one opened on the link
	// onLink contains the lanes that count against maxLinkLanes.
	onLink map[uint64]struct{}
	// On the client, held contains the lanes that the server has neither refused nor reported done.
	// opening contains the lanes being dialed, with any link messages that arrived for them before
	// their own connection was ready.
	held    map[uint64]struct{}
	opening map[uint64][]message
	// arrived contains the server's lanes that await AcceptLane.
	arrived []*tlsStream
	arrival chan struct{}
	err     error
	// life ends with the session.
	life context.Context //nolint:containedctx // context of the session, which no call outlives
	end  context.CancelFunc
	// outbox holds unsent link messages. sending is set while a goroutine writes them.
	outbox  []byte
	sending bool
	window  sendWindow
	queued  linkWriters
	heard   time.Time
	alive   *time.Timer

	closedByPeer atomic.Bool // a msgClose has arrived
	closing      atomic.Bool
	gone         chan struct{}
}

func newTLSConn(cfg Config, id sessionID, raw *rawConn, t *tls.Conn) *tlsConn {
	state := t.ConnectionState()
	c := &tlsConn{
		id: id, raw: raw, tls: t, peer: verifiedLeaf(state), sharesLink: state.NegotiatedProtocol == alpnShared,
		lanes: map[uint64]*tlsStream{}, onLink: map[uint64]struct{}{}, arrival: make(chan struct{}, 1),
		gone: make(chan struct{}), heard: time.Now(), release: func() {}, window: sendWindow{size: firstWindow},
	}
	c.life, c.end = context.WithCancel(context.Background())
	c.shared = newShared(cfg, c)
	raw.progress = &c.progress
	raw.standstill = cfg.linkStandstill()
	c.state.Lock() // showLife may run before c.alive is set
	c.alive = time.AfterFunc(cfg.linkKeepAlive(), c.showLife)
	c.state.Unlock()
	cfg.Stats.OpenConns.Add(1)
	return c
}

// isServer reports whether this side accepted the connection.
func (c *tlsConn) isServer() bool { return c.join == nil }

func (c *tlsConn) OpenLane(ctx context.Context) (*Lane, error) {
	if c.isServer() {
		return nil, code.New(code.Unsupported, "open lane: over TLS, only the client side of a connection can open lanes")
	}
	if err := ctx.Err(); err != nil {
		return nil, openError(err)
	}
	if err := c.takePermit(ctx); err != nil {
		return nil, err
	}
	if s := c.openOnLink(); s != nil {
		return c.newClientLane(s), nil
	}
	return c.openOnSocket(ctx)
}

// openOnSocket opens a client's lane, which has its permit.
func (c *tlsConn) openOnSocket(ctx context.Context) (*Lane, error) {
	c.state.Lock()
	if c.err != nil {
		defer c.state.Unlock()
		return nil, c.err
	}
	c.last++
	number := c.last
	c.held[number] = struct{}{}
	c.opening[number] = nil
	c.state.Unlock()
	ctx, cancel := context.WithTimeout(ctx, c.cfg.HandshakeTimeout)
	defer cancel()
	stop := context.AfterFunc(c.life, cancel)
	defer stop()
	socket, err := c.join(ctx, prefaceJoin, number)
	if err != nil {
		return nil, c.notOpened(number, err)
	}
	s := newSocketStream(c, number, socket)
	early, err := c.add(s)
	if err != nil {
		socket.raw.kill()
		return nil, err
	}
	for _, m := range early {
		s.hear(m)
	}
	return c.newClientLane(s), nil
}

// takePermit waits until the server's limit allows another lane.
func (c *tlsConn) takePermit(ctx context.Context) error {
	if taken := c.opened.Swap(true); !taken {
		return nil
	}
	select {
	case <-c.accepted:
	case <-c.life.Done():
		return c.Err()
	case <-ctx.Done():
		return openError(ctx.Err())
	}
	select {
	case c.permits <- struct{}{}:
		return nil
	default:
	}
	defer reportLaneLimit(ctx)()
	select {
	case c.permits <- struct{}{}:
		return nil
	case <-c.life.Done():
		return c.Err()
	case <-ctx.Done():
		return openError(atLaneLimit(ctx.Err()))
	}
}

// setLaneLimit records the server's acceptance on the client.
func (c *tlsConn) setLaneLimit(limit uint64) {
	c.permits = make(chan struct{}, limit)
	c.permits <- struct{}{} // the first lane's
	close(c.accepted)
}

// notOpened frees the permit of a lane that failed to open. If the server may know the lane, it sends
// a reset instead, and the server's msgDone frees the permit.
func (c *tlsConn) notOpened(number uint64, err error) error {
	c.state.Lock()
	delete(c.opening, number)
	c.state.Unlock()
	if unheard, ok := err.(*unheardError); ok { //nolint:errorlint // join returns it unwrapped
		c.state.Lock()
		c.done(number)
		c.state.Unlock()
		err = unheard.error
	} else {
		c.post(message{kind: msgReset, lane: number, code: code.Cancelled})
	}
	if e := c.Err(); e != nil {
		return e
	}
	return openError(err)
}

func (c *tlsConn) AcceptLane(ctx context.Context) (*Lane, error) {
	for {
		c.state.Lock()
		if c.err != nil {
			defer c.state.Unlock()
			return nil, c.err
		}
		if len(c.arrived) > 0 {
			s := c.arrived[0]
			if c.arrived = c.arrived[1:]; len(c.arrived) > 0 {
				wait.Signal(c.arrival)
			}
			c.state.Unlock()
			return newLane(c.shared, s), nil
		}
		c.state.Unlock()
		select {
		case <-c.arrival:
		case <-c.life.Done():
		case <-ctx.Done():
			return nil, convert("accept lane", ctx.Err())
		}
	}
}

func (c *tlsConn) SetMaxFrame(n uint32) { c.maxFrame.Store(n) }

func (c *tlsConn) Close(why code.Code, msg string) error {
	if again := c.closing.Swap(true); !again { // waiting in a sync.Once would stop virtual time
		c.finish(closeError("connection", why, false, msg), &message{kind: msgClose, code: why, text: msg})
		c.alive.Stop()
		c.wait()
		_ = c.raw.Close() // listen has closed it, if it ever ran
		c.release()
		c.cfg.Stats.OpenConns.Add(-1)
		close(c.gone)
	}
	<-c.gone
	return nil
}

// Abandon ends a connection whose peer seems dead. Neither it nor [Conn.Close], which the owner must still
// call, waits for the peer to hang up. It does nothing on a transport whose Close never waits for that.
func Abandon(conn Conn, why code.Code, msg string) {
	if c, ok := conn.(*tlsConn); ok {
		c.abort(why, msg)
		c.raw.endReadsBy(time.Now().Add(abandonWithin))
	}
}

// abort ends the session without waiting. The owner must still call Close.
func (c *tlsConn) abort(why code.Code, msg string) {
	c.finish(closeError("connection", why, false, msg), &message{kind: msgClose, code: why, text: msg})
}

func (c *tlsConn) Done() <-chan struct{} { return c.life.Done() }

func (c *tlsConn) Err() error {
	c.state.Lock()
	defer c.state.Unlock()
	return c.err
}

func (c *tlsConn) RemoteAddr() net.Addr { return c.raw.RemoteAddr() }
func (c *tlsConn) LocalAddr() net.Addr  { return c.raw.LocalAddr() }

// finish ends the session. Only the first call has an effect. If word is not nil, it is sent to the
// peer. Pass nil if the peer already knows or is unreachable.
func (c *tlsConn) finish(err error, word *message) {
	c.state.Lock()
	if c.err != nil {
		c.state.Unlock()
		return
	}
	c.err = err
	lanes := slices.Collect(maps.Values(c.lanes))
	c.arrived = nil
	if word != nil {
		if c.sending { // a peer that does not read may be blocking the write
			c.raw.finishBy(time.Now().Add(lastWord))
		}
		// Limit how long listen waits for the peer to hang up.
		_ = c.raw.SetReadDeadline(time.Now().Add(lastWord + heardWithin))
		c.put(*word)
	} else {
		c.raw.stopReads()
	}
	c.end()
	c.state.Unlock()
	for _, s := range lanes {
		s.sessionEnded(err, c.closedByPeer.Load())
	}
}

// add registers a lane, and returns the link messages that have already arrived for it.
func (c *tlsConn) add(s *tlsStream) ([]message, error) {
	c.state.Lock()
	defer c.state.Unlock()
	switch {
	case c.err != nil:
		return nil, c.err
	case c.lanes[s.number] != nil:
		return nil, code.New(code.Protocol, "lane %d already exists", s.number)
	case c.isServer() && len(c.lanes) >= int(c.cfg.MaxLanes):
		return nil, code.New(code.TooMany, "the connection has reached its limit of %d lanes", len(c.lanes))
	}
	c.lanes[s.number] = s
	early := c.opening[s.number]
	delete(c.opening, s.number)
	return early, nil
}

// offer hands a lane to AcceptLane.
func (c *tlsConn) offer(s *tlsStream) {
	c.state.Lock()
	defer c.state.Unlock()
	if c.err == nil {
		c.arrived = append(c.arrived, s)
		wait.Signal(c.arrival)
	}
}

// forget unregisters a lane that is closed and no longer used. The server also sends msgDone.
func (c *tlsConn) forget(s *tlsStream) {
	c.state.Lock()
	known := c.lanes[s.number] == s
	if known {
		delete(c.lanes, s.number)
	}
	if known && c.isServer() { // a client counts the lane until msgDone, as the server does until now
		delete(c.onLink, s.number)
	}
	c.state.Unlock()
	if known && c.isServer() {
		c.post(message{kind: msgDone, lane: s.number})
	}
}

// done frees the permit of a lane that the server no longer counts. Called with state held.
func (c *tlsConn) done(number uint64) {
	if _, held := c.held[number]; held {
		delete(c.held, number)
		delete(c.onLink, number)
		<-c.permits
	}
}
