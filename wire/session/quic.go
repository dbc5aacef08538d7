// SPDX-License-Identifier: Apache-2.0

package session

import (
	"context"
	"crypto/tls"
	"net"
	"sync"
	"syscall"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/qlog"
	"github.com/quic-go/quic-go/qlogwriter"

	"margay.dev/wire/code"
	"margay.dev/wire/netdial"
	"margay.dev/wire/wait"
)

// quicConfig and newTransport must not become methods of [Config]. Each package that holds a Config would
// then reach quic-go's generic types, and compile their methods again.
func quicConfig(c Config) *quic.Config {
	return &quic.Config{
		HandshakeIdleTimeout:           c.HandshakeTimeout / 2, // the whole handshake is given twice this
		MaxIdleTimeout:                 c.Idle,
		KeepAlivePeriod:                c.KeepAlive,
		InitialPacketSize:              c.InitialPacketSize,
		InitialStreamReceiveWindow:     c.LaneWindow,
		MaxStreamReceiveWindow:         c.MaxLaneWindow,
		InitialConnectionReceiveWindow: c.ConnWindow,
		MaxConnectionReceiveWindow:     c.MaxConnWindow,
		MaxIncomingStreams:             c.MaxLanes,
		MaxIncomingUniStreams:          -1,
		RequireStreamCreditRelease:     true,
		Allow0RTT:                      false, // early data can be replayed: a captured publish would be appended twice
	}
}

func (c Config) tls(t *tls.Config) *tls.Config {
	t = t.Clone()
	t.NextProtos = []string{c.ALPN}
	t.MinVersion = tls.VersionTLS13
	if len(t.CurvePreferences) == 0 {
		t.CurvePreferences = netdial.Curves()
	}
	return t
}

// connIDLength makes a packet with a single Ping frame comfortably larger than 42 bytes, so that it
// can trigger a stateless reset.
const connIDLength = 8

func newTransport(c Config, pc net.PacketConn) *quic.Transport {
	t := &quic.Transport{Conn: withOffload(pc), ConnectionIDLength: connIDLength}
	if c.ResetKey != nil {
		t.StatelessResetKey = (*quic.StatelessResetKey)(c.ResetKey)
	}
	return t
}

// closeTransport closes t and leaves its socket open.
func closeTransport(t *quic.Transport) error {
	defer endOffload(t.Conn)
	return t.Close()
}

// quicConn is a Conn over QUIC.
type quicConn struct {
	*shared
	conn *quic.Conn
	path *pathMonitor
	// release frees a dialed connection's socket, or an accepted one's entry in its listener.
	release func() error

	once     sync.Once
	closeErr error
	ended    chan struct{}
}

func newQUICConn(conn *quic.Conn, pc net.PacketConn, cfg Config, stray strays, release func() error) *quicConn {
	c := &quicConn{conn: conn, release: release, ended: make(chan struct{})}
	c.shared = newShared(cfg, quicLink{conn, stray})
	_, discovers := pc.(syscall.Conn) // MTU discovery needs a real socket
	c.path = &pathMonitor{conn: conn, stats: cfg.Stats, detect: discovers}
	cfg.Stats.OpenConns.Add(1)
	return c
}

func (c *quicConn) OpenLane(ctx context.Context) (*Lane, error) {
	inTime := ctx.Err() == nil
	st, err := c.openStream(ctx)
	if err != nil {
		if inTime && c.Err() == nil { // only the lane limit makes opening block
			err = atLaneLimit(err)
		}
		return nil, openError(err)
	}
	return c.newLane(st), nil
}

func (c *quicConn) openStream(ctx context.Context) (*quic.Stream, error) {
	if ctx.Err() == nil && c.Err() == nil {
		if st, err := c.conn.OpenStream(); err == nil {
			return st, nil
		}
		defer reportLaneLimit(ctx)()
	}
	return c.conn.OpenStreamSync(ctx)
}

func (c *quicConn) AcceptLane(ctx context.Context) (*Lane, error) {
	st, err := c.conn.AcceptStream(ctx)
	if err != nil {
		return nil, convert("accept lane", err)
	}
	return c.newLane(st), nil
}

func (c *quicConn) SetMaxFrame(n uint32) { c.maxFrame.Store(n) }

func (c *quicConn) Close(why code.Code, msg string) error {
	c.once.Do(func() {
		_ = c.conn.CloseWithError(quic.ApplicationErrorCode(why), msg) // always nil
		c.wait()
		c.path.stop()
		c.closeErr = c.release()
		c.cfg.Stats.OpenConns.Add(-1)
		close(c.ended)
	})
	<-c.ended
	return c.closeErr
}

func (c *quicConn) Done() <-chan struct{} { return c.conn.Context().Done() }

func (c *quicConn) Err() error {
	if c.conn.Context().Err() == nil {
		return nil
	}
	return convert("connection", context.Cause(c.conn.Context()))
}

func (c *quicConn) RemoteAddr() net.Addr { return c.conn.RemoteAddr() }
func (c *quicConn) LocalAddr() net.Addr  { return c.conn.LocalAddr() }

type quicLink struct {
	conn   *quic.Conn
	strays strays // nil for an accepted connection
}

func (l quicLink) abort(why code.Code, msg string) {
	_ = l.conn.CloseWithError(quic.ApplicationErrorCode(why), msg) // always nil
}

// strays is signalled if a dialed connection's socket receives a data packet of no known connection. It
// traces the transport, which reports only the packets that it drops.
type strays chan struct{}

func (s strays) RecordEvent(event qlogwriter.Event) {
	if dropped, ok := event.(qlog.PacketDropped); ok && isStray(dropped) {
		wait.Signal(s)
	}
}

func isStray(p qlog.PacketDropped) bool {
	return p.Trigger == qlog.PacketDropUnknownConnectionID && p.Header.PacketType == qlog.PacketType1RTT
}

func (strays) Close() error { return nil }

// Strays returns a channel that is signalled if the socket of the lane's connection receives a packet that
// belongs to no connection. The stateless reset of a server with another [Config.ResetKey] is such a packet.
//
// Anyone can forge one, so the signal is only a reason to check. The channel is nil unless the connection
// comes from [DialQUIC]. All lanes of a connection share it.
func (l *Lane) Strays() <-chan struct{} {
	if k, ok := l.shared.link.(quicLink); ok {
		return k.strays
	}
	return nil
}

// PacketsReceived counts the packets that the lane's connection has received over QUIC. A peer that has the
// connection acknowledges packets even while its application is stalled. Over TLS it returns zero.
func (l *Lane) PacketsReceived() uint64 {
	if k, ok := l.shared.link.(quicLink); ok {
		return k.conn.ConnectionStats().PacketsReceived
	}
	return 0
}
