// SPDX-License-Identifier: Apache-2.0

package session

import (
	"context"
	"crypto/tls"
	"errors"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"

	"github.com/quic-go/quic-go"

	"margay.dev/wire/code"
)

// manyHandshakes is the number of unfinished handshakes at which a listener starts to validate
// clients' addresses. A flood from forged addresses then costs one packet each, not a handshake.
const manyHandshakes = 256

// maxFinished limits the connections that wait for Accept. Further ones are refused.
const maxFinished = 1024

var errTooMany = errors.New("listener: too many connections")

type quicListener struct {
	cfg       Config
	transport *quic.Transport
	listener  *quic.Listener
	lobby     *lobby
	failures  *handshakeFailures

	finished  chan *quic.Conn // handshakes that wait for Accept; closed when collect ends
	acceptErr error           // why collect has ended; set before finished is closed

	mu sync.Mutex
	// admitted counts connections from their first packet to their end, and perAddr does so by
	// address. shaking counts those with an unfinished handshake.
	admitted, shaking int
	perAddr           map[netip.Addr]int
	conns             map[*quicConn]struct{}
	closed            bool

	once     sync.Once
	closeErr error
	ended    chan struct{}
}

// ListenQUIC listens on pc. The listener has exclusive use of pc until it is closed, and the caller
// then closes pc.
func ListenQUIC(pc net.PacketConn, t *tls.Config, cfg Config) (Listener, error) {
	cfg = cfg.WithDefaults()
	l := &quicListener{
		cfg: cfg, transport: newTransport(cfg, pc), ended: make(chan struct{}),
		perAddr: map[netip.Addr]int{}, conns: map[*quicConn]struct{}{}, failures: newHandshakeFailures(t, cfg),
	}
	if err := tuneSocket(pc, cfg.SocketBuffer); err != nil {
		cfg.Logger.Warn("UDP socket buffers are small, so bursts may cause packet loss; raise net.core.rmem_max and net.core.wmem_max",
			"want", cfg.SocketBuffer, "cause", err)
	}
	l.lobby = newLobby(l.transport.Conn, cfg.MaxWaiting)
	resets := newResetPacer(cfg)
	l.transport.Conn, l.transport.Tracer = l.lobby.conn(resets), resets
	l.transport.ConnContext = l.admit
	l.transport.VerifySourceAddress = l.suspicious
	t = onHello(cfg.tls(t), func(hello *tls.ClientHelloInfo) error {
		l.lobby.computing(addressPort(hello.Conn.RemoteAddr()))
		return nil
	})
	ln, err := l.transport.Listen(t, quicConfig(cfg))
	if err != nil {
		_ = l.closeTransport()
		return nil, convert("listen "+pc.LocalAddr().String(), err)
	}
	l.listener = ln
	l.finished = make(chan *quic.Conn, maxFinished)
	go l.collect() // Close waits for it
	return l, nil
}

// collect takes finished handshakes from quic-go, which refuses them once 32 wait. On a starved server, more
// end while the caller of Accept waits for a lock or the CPU. This loop must therefore do nothing else.
func (l *quicListener) collect() {
	defer close(l.finished)
	for {
		qc, err := l.listener.Accept(context.Background())
		if err != nil {
			l.acceptErr = err
			return
		}
		l.finished <- qc
	}
}

// nextFinished returns the oldest finished handshake.
func (l *quicListener) nextFinished(ctx context.Context) (*quic.Conn, error) {
	select {
	case qc, open := <-l.finished:
		if !open {
			return nil, l.acceptErr
		}
		return qc, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// closeTransport closes the transport and leaves the socket open.
func (l *quicListener) closeTransport() error {
	defer endOffload(l.lobby.socket)
	l.lobby.close()
	return l.transport.Close()
}

// admit refuses a connection that exceeds a limit, or counts it until it ends.
func (l *quicListener) admit(ctx context.Context, info *quic.ClientInfo) (context.Context, error) {
	addr := address(info.RemoteAddr)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed || l.admitted >= l.cfg.MaxConns ||
		(l.cfg.MaxConnsPerAddress > 0 && l.perAddr[addr] >= l.cfg.MaxConnsPerAddress) {
		l.cfg.Stats.RefusedConns.Add(1)
		l.lobby.responded(info.RemoteAddr)
		return nil, errTooMany
	}
	l.admitted++
	l.shaking++
	l.perAddr[addr]++
	a := &admission{listener: l, from: addressPort(info.RemoteAddr), shaking: true}
	l.lobby.began(a.from)
	ctx = context.WithValue(ctx, admissionKey{}, a)
	context.AfterFunc(ctx, func() {
		a.end()
		if e, ok := errors.AsType[*quic.TransportError](context.Cause(ctx)); ok && e.ErrorCode.IsCryptoError() {
			l.failures.add(info.RemoteAddr, e)
		}
	})
	return ctx, nil
}

// admission tracks one connection in its listener's counts.
type admission struct {
	listener *quicListener
	from     netip.AddrPort
	shaking  bool
}

type admissionKey struct{}

// settle records that the handshake succeeded or failed. Called with the listener's mu held.
func (a *admission) settle() {
	if a.shaking {
		a.shaking = false
		a.listener.shaking--
		a.listener.lobby.settled(a.from)
	}
}

func (a *admission) end() {
	l := a.listener
	l.mu.Lock()
	defer l.mu.Unlock()
	a.settle()
	l.admitted--
	subtract(l.perAddr, a.from.Addr())
}

// suspicious reports whether a dial must prove its address. quic-go then sends it a Retry.
func (l *quicListener) suspicious(from net.Addr) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.shaking < manyHandshakes {
		return false
	}
	l.lobby.responded(from)
	return true
}

func address(a net.Addr) netip.Addr { return addressPort(a).Addr() }

// addressPort returns the zero value for an address that is neither UDP nor TCP.
func addressPort(a net.Addr) netip.AddrPort {
	var p netip.AddrPort
	switch a := a.(type) {
	case *net.UDPAddr:
		p = a.AddrPort()
	case *net.TCPAddr:
		p = a.AddrPort()
	}
	return netip.AddrPortFrom(p.Addr().Unmap(), p.Port())
}

func (l *quicListener) Accept(ctx context.Context) (Conn, error) {
	qc, err := l.nextFinished(ctx)
	if err != nil {
		return nil, convert("accept", err)
	}
	c := newQUICConn(qc, l.transport.Conn, l.cfg, nil, nil)
	c.release = func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.conns, c)
		return nil
	}
	l.mu.Lock()
	if a, ok := qc.Context().Value(admissionKey{}).(*admission); ok {
		a.settle()
	}
	closed := l.closed
	if !closed {
		l.conns[c] = struct{}{}
	}
	l.mu.Unlock()
	if closed { // a concurrent Close missed this connection
		_ = c.Close(code.ShuttingDown, "shutting down")
		return nil, code.New(code.Closed, "accept: the listener is closed")
	}
	return c, nil
}

func (l *quicListener) Addr() net.Addr { return l.listener.Addr() }

func (l *quicListener) Close() error {
	l.once.Do(func() {
		l.mu.Lock()
		l.closed = true
		conns := slices.Collect(maps.Keys(l.conns))
		l.mu.Unlock()
		l.closeErr = l.listener.Close()
		var all sync.WaitGroup
		for _, c := range conns {
			all.Go(func() { _ = c.Close(code.ShuttingDown, "shutting down") })
		}
		for qc := range l.finished {
			all.Go(func() { _ = qc.CloseWithError(quic.ApplicationErrorCode(code.ShuttingDown), "shutting down") })
		}
		all.Wait()
		if err := l.closeTransport(); l.closeErr == nil {
			l.closeErr = err
		}
		close(l.ended)
	})
	<-l.ended
	return l.closeErr
}
