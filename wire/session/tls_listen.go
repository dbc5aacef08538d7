// SPDX-License-Identifier: Apache-2.0

package session

import (
	"context"
	"crypto/tls"
	"io"
	"maps"
	"net"
	"net/netip"
	"runtime"
	"slices"
	"sync"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

const (
	// minGreeting is the lowest value of [tlsListener.maxGreeting].
	minGreeting = 1024
	// waiting is how many sessions may wait to be accepted.
	waiting = 128
)

type tlsListener struct {
	cfg Config
	ln  net.Listener
	tls *tls.Config

	failures *handshakeFailures

	mu       sync.Mutex
	sessions map[sessionID]*tlsConn
	// sockets counts all TCP connections, and greeting those that have not sent their preface. By
	// address, from counts sessions and greets counts the greeting connections that do not wait
	// for a turn.
	sockets, greeting int
	from, greets      map[netip.Addr]int
	admitted          map[*rawConn]struct{} // the open ones that [tlsListener.socketLimit] has allowed
	unknown           map[*rawConn]struct{}
	turns             tlsTurns
	closed            bool

	ready chan *tlsConn
	ctx   context.Context //nolint:containedctx // the life of the listener
	stop  context.CancelFunc
	wg    sync.WaitGroup
	once  sync.Once
	err   error
	ended chan struct{}
}

// ListenTLS accepts connections over TLS on ln. Closing the listener closes ln.
func ListenTLS(ln net.Listener, t *tls.Config, cfg Config) Listener {
	cfg = cfg.WithDefaults()
	l := &tlsListener{
		cfg: cfg, ln: ln, ready: make(chan *tlsConn, waiting), ended: make(chan struct{}),
		sessions: map[sessionID]*tlsConn{}, from: map[netip.Addr]int{}, greets: map[netip.Addr]int{}, unknown: map[*rawConn]struct{}{},
		admitted: map[*rawConn]struct{}{},
	}
	l.tls = l.serverTLS(t)
	l.turns.free = handshakeTurns()
	l.failures = newHandshakeFailures(t, cfg)
	l.ctx, l.stop = context.WithCancel(context.Background())
	l.wg.Go(l.listen)
	return l
}

// serverTLS returns the configuration for the listener's handshakes.
func (l *tlsListener) serverTLS(t *tls.Config) *tls.Config {
	whenFull := l.cfg.tls(t)
	t = whenFull.Clone()
	t.NextProtos = l.cfg.protocols()
	choose := t.GetConfigForClient
	t.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if choose != nil {
			if chosen, err := choose(hello); chosen != nil || err != nil {
				return chosen, err
			}
		}
		// With the older protocol every dial waits for the refusal, and can try the host's next address.
		if slices.Contains(hello.SupportedProtos, l.cfg.ALPN) && l.refuses(address(hello.Conn.RemoteAddr())) {
			return whenFull, nil
		}
		return nil, nil
	}
	return onHello(t, l.awaitTurn)
}

func (l *tlsListener) Addr() net.Addr { return l.ln.Addr() }

func (l *tlsListener) Accept(ctx context.Context) (Conn, error) {
	select {
	case c := <-l.ready:
		return c, nil
	case <-ctx.Done():
		return nil, convert("accept", ctx.Err())
	case <-l.ctx.Done():
		return nil, code.New(code.Closed, "accept: the listener is closed")
	}
}

func (l *tlsListener) Close() error {
	l.once.Do(func() {
		l.mu.Lock()
		l.closed = true
		sessions := slices.Collect(maps.Values(l.sessions))
		for raw := range l.unknown {
			defer raw.kill()
		}
		l.mu.Unlock()
		l.stop()
		l.err = l.ln.Close()
		var all sync.WaitGroup
		for _, c := range sessions {
			all.Go(func() { _ = c.Close(code.ShuttingDown, "shutting down") })
		}
		all.Wait()
		close(l.ended)
	})
	l.wg.Wait()
	<-l.ended
	return l.err
}

// listen accepts TCP connections. After an error, such as running out of file descriptors, it backs
// off and retries. Existing connections are unaffected.
func (l *tlsListener) listen() {
	pause := time.Duration(0)
	for {
		nc, err := l.ln.Accept()
		if err == nil {
			pause = 0
			l.greet(nc)
			continue
		}
		if l.ctx.Err() != nil {
			return
		}
		pause = wait.Double(pause, 5*time.Millisecond, time.Second)
		l.cfg.Logger.Warn("cannot accept a TCP connection", "cause", err, "retry_in", pause)
		if !wait.Sleep(l.ctx, pause) {
			return
		}
	}
}

// greet starts the handshake of a new TCP connection, or closes it if a limit is reached.
func (l *tlsListener) greet(nc net.Conn) {
	raw, from := newRawConn(nc, l.cfg), address(nc.RemoteAddr())
	l.makeSpace(from)
	l.mu.Lock()
	if l.closed || l.sockets >= l.cfg.MaxSockets || l.tooManyGreeting(from) {
		l.mu.Unlock()
		l.cfg.Stats.RefusedConns.Add(1)
		raw.kill()
		return
	}
	l.sockets++
	l.greeting++
	l.greets[from]++
	raw.closing = func() {
		l.mu.Lock()
		l.sockets--
		delete(l.admitted, raw)
		l.mu.Unlock()
	}
	l.unknown[raw] = struct{}{} // from here on, Close can close raw
	l.mu.Unlock()
	l.wg.Go(func() {
		kept := l.admit(raw)
		l.mu.Lock()
		l.greeting--
		subtract(l.greets, from)
		delete(l.unknown, raw)
		l.mu.Unlock()
		if !kept {
			_ = raw.Close()
		}
	})
}

// makeSpace tries to get below the limits that would refuse a new TCP connection. It may be the lane of an
// admitted client.
func (l *tlsListener) makeSpace(from netip.Addr) {
	l.mu.Lock()
	noSockets, greeting := l.sockets >= l.cfg.MaxSockets, l.tooManyGreeting(from)
	l.mu.Unlock()
	if noSockets {
		l.dropOldest()
	}
	if greeting {
		runtime.Gosched() // in a burst, the earlier connections may not have run yet
	}
}

// maxGreeting limits the TCP connections that have not yet sent their preface, and that do not wait for a
// turn. One address may have half of them.
func (l *tlsListener) maxGreeting() int {
	return max(minGreeting, min(l.cfg.MaxWaiting, l.cfg.MaxSockets/8))
}

// tooManyGreeting reports whether one of those limits is reached. The caller holds mu.
func (l *tlsListener) tooManyGreeting(from netip.Addr) bool {
	return l.greeting-l.turns.waiting() >= l.maxGreeting() || l.greets[from] >= l.maxGreeting()/2
}

func subtract(m map[netip.Addr]int, a netip.Addr) {
	if m[a]--; m[a] <= 0 {
		delete(m, a)
	}
}

// admit performs the TLS handshake, reads the preface and responds. It reports whether a session
// now owns the connection.
func (l *tlsListener) admit(raw *rawConn) bool {
	late := time.Now().Add(l.cfg.HandshakeTimeout)
	raw.finishBy(late)
	_ = raw.SetReadDeadline(late) // the read reports any error
	t := tls.Server(raw, l.tls)
	err := t.HandshakeContext(l.ctx)
	raw.leaveTurn() // in case the handshake has failed without a write
	if isRefusal(err) && l.ctx.Err() == nil {
		l.failures.add(raw.RemoteAddr(), err)
	}
	if err != nil || !slices.Contains(l.tls.NextProtos, t.ConnectionState().NegotiatedProtocol) {
		return false // the handshake sent an alert, unless the peer offered no protocol
	}
	var b [prefaceSize]byte
	if _, err := io.ReadFull(t, b[:]); err != nil {
		return false
	}
	p, err := parsePreface(b)
	if err == nil {
		raw.finishBy(time.Time{})
		_ = raw.SetReadDeadline(time.Time{})
		if p.kind == prefaceNew {
			err = l.begin(p.id, raw, t)
		} else {
			err = l.join(p, raw, t)
		}
	}
	if err == nil {
		return true
	}
	e := code.From(err)
	raw.finishBy(late)
	if reply(t, message{kind: msgRefused, code: e.Code, text: e.Message}) && t.CloseWrite() == nil {
		raw.shut()
		if p.kind == prefaceNew && t.ConnectionState().NegotiatedProtocol == alpnShared {
			raw.drain(heardWithin) // closing with its first frames unread could discard the refusal
		}
	}
	return false
}

// reply sends the response to a preface and reports whether the write succeeded.
func reply(t *tls.Conn, m message) bool {
	_, err := t.Write(m.append(nil))
	return err == nil
}

// begin creates a session.
func (l *tlsListener) begin(id sessionID, raw *rawConn, t *tls.Conn) error {
	from := address(raw.RemoteAddr())
	l.mu.Lock()
	if err := l.checkLimits(id, from); err != nil {
		l.mu.Unlock()
		return err
	}
	l.countAdmitted(raw)
	c := newTLSConn(l.cfg, id, raw, t)
	c.release = func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.sessions, id)
		subtract(l.from, from)
	}
	l.sessions[id] = c // from here on, Close can close c
	l.from[from]++
	l.mu.Unlock()
	if !reply(t, message{kind: msgAccepted, lane: uint64(l.cfg.MaxLanes)}) {
		_ = c.Close(code.Unavailable, "") // the peer is gone, so send no refusal
		return nil
	}
	c.spawn(c.listen)
	select {
	case l.ready <- c:
	case <-l.ctx.Done(): // Close closes it
	case <-c.life.Done():
		_ = c.Close(0, "")
	}
	return nil
}

// checkLimits returns an error if the listener cannot accept the session. The caller holds mu.
func (l *tlsListener) checkLimits(id sessionID, from netip.Addr) error {
	switch {
	case l.closed:
		return code.New(code.ShuttingDown, "shutting down")
	case l.sessions[id] != nil:
		return code.New(code.Protocol, "connection handshake: the session id is already in use")
	}
	err := l.sessionLimit(from)
	if err != nil {
		l.cfg.Stats.RefusedConns.Add(1)
	}
	return err
}

// join adds a lane to a session, or gives a socket to a lane on its link.
func (l *tlsListener) join(p preface, raw *rawConn, t *tls.Conn) error {
	l.mu.Lock()
	c, full := l.sessions[p.id], l.socketLimit(p.kind)
	if c != nil && full == nil {
		l.countAdmitted(raw)
	}
	l.mu.Unlock()
	switch {
	case c == nil:
		return code.New(code.Unavailable, "connection handshake: there is no such session to join; it may have closed")
	case !c.peer.Equal(verifiedLeaf(t.ConnectionState())):
		return code.New(code.Unauthenticated, "a lane must use the same certificate as its session")
	case full != nil:
		l.cfg.Stats.RefusedConns.Add(1)
		return full
	}
	socket := &tlsSocket{raw: raw, tls: t}
	accepted := message{kind: msgAccepted}
	if p.kind == prefaceMove {
		err := c.offerSocket(p.lane, socket)
		if err == nil {
			reply(t, accepted) // if this fails, the client sends no Moved
		}
		return err
	}
	s := newSocketStream(c, p.lane, socket)
	if _, err := c.add(s); err != nil {
		return err
	}
	if !reply(t, accepted) {
		s.gone()
		return nil
	}
	c.offer(s)
	return nil
}
