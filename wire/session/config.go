// SPDX-License-Identifier: Apache-2.0

// Package session transports frames over QUIC, or over TLS on TCP. It does not interpret them.
//
// A [Listener] accepts connections. A [Conn] has many lanes, and a [Lane] is one bidirectional
// stream of frames. The three behave alike on both transports, except that over TLS only the
// dialing side opens lanes. Buffers are bounded, and handshakes, writes and partly received frames
// time out. Early data (0-RTT) is disabled because it can be replayed.
//
// This package is not an API: it changes freely between releases.
package session

import (
	"log/slog"
	"sync/atomic"
	"time"

	"margay.dev/wire"
)

// ALPN is the protocol that clients and brokers agree on in the TLS handshake. Over TCP, both sides
// prefer its successor "margay/2", in which lanes share a socket until they are busy.
const ALPN = "margay/1"

// Config configures a listener or a dialed connection. The zero value works. A zero field takes the
// default given in parentheses.
type Config struct {
	// ALPN is the protocol that both sides must offer ([ALPN]). It replaces NextProtos in the TLS
	// configuration.
	ALPN string
	// InitialPacketSize is the initial and minimum UDP payload size (1200, which every path
	// supports). Path MTU discovery raises it within about twenty round trips. A value of 1452
	// skips those on a path with a 1500-byte MTU, but makes the handshake fail on a smaller one.
	InitialPacketSize uint16
	// KeepAlive is the interval between keepalives on a silent connection (3 s, so that a drop in
	// the path MTU is noticed within 5 s). Idle is how long the peer may be silent before the
	// connection is closed (30 s). HandshakeTimeout limits connection setup (10 s).
	KeepAlive, Idle, HandshakeTimeout time.Duration
	// ConnectTimeout limits each step of a dial that costs the server nothing: looking up its name, and
	// the TCP handshake (no separate limit).
	ConnectTimeout time.Duration
	// WriteTimeout is how long a write may make no progress (30 s). ReadTimeout is the same for
	// reading a partly received frame (30 s). The wait for the next frame has no limit, because
	// lanes may be idle.
	WriteTimeout, ReadTimeout time.Duration
	// MaxLanes limits the lanes that the peer may have open on one connection (4160). A lane counts
	// until both sides have closed it, so this also bounds the local resources that a peer can tie
	// up.
	MaxLanes int64
	// MaxConns limits a listener's connections (10,000), and MaxConnsPerAddress those from one
	// address (no separate limit). Further connections are refused.
	MaxConns, MaxConnsPerAddress int
	// MaxSockets limits a TLS listener's TCP connections (65,536). Each [Conn] uses one, and so does each
	// lane that does not share it. From three quarters on, busy lanes keep sharing. From seven eighths
	// on, new connections are refused. The last sixteenth is for handshakes and refusals.
	MaxSockets int
	// MaxWaiting limits the handshakes that wait for a listener's CPU time (4,096). Beyond it, the
	// oldest is dropped. Each holds about 32 KiB over TLS, and 3 KiB over QUIC.
	MaxWaiting int
	// Queued, if set, lets [DialQUIC] wait in the queue of a busy listener for as long as its context lasts.
	// HandshakeTimeout then begins again. Queued is called whenever the listener confirms the wait, about every
	// 1.5 s, and must be safe for concurrent use.
	Queued func()
	// Pipeline lets [DialTLS] return before the server has accepted the connection, which saves a round
	// trip (false). The first lane's read may then report a refusal.
	Pipeline bool
	// OutboundBytes limits the bytes that [Lane.Send] may queue on one lane (1 MiB).
	OutboundBytes int
	// QUIC flow-control windows: how much a peer may send ahead of our reading. A lane's grows from
	// 256 KiB to 8 MiB while it is read. A connection's is 16 MiB from the start, because a lane
	// that is not being read would otherwise use it up and stall the others. A server should
	// therefore allow an unauthenticated peer only one lane.
	LaneWindow, MaxLaneWindow, ConnWindow, MaxConnWindow uint64
	// SocketBuffer is the size requested for a UDP socket's send and receive buffers (4 MiB each).
	SocketBuffer int
	// ResetKey is the QUIC stateless reset key. It lets a restarted broker notify clients that
	// their connections are gone. Keep it secret, and the same across restarts. If it is nil,
	// clients of a killed broker notice only at the idle timeout.
	//
	// QUIC's own keepalive is too small to trigger a reset, so an otherwise silent client sends a
	// Ping frame every KeepAlive.
	ResetKey *[32]byte
	// Logger receives messages for operators (discarded).
	Logger *slog.Logger
	// Stats receives the connections' counts (none).
	Stats *Stats

	// socketLanes makes a TLS listener or dialer speak only [ALPN], and so use a socket for each lane, as brokers
	// do among themselves. Tests set it.
	socketLanes bool
}

// Stats holds counters that any number of connections may share. Its owner exports them as metrics.
type Stats struct {
	// OpenConns and OpenLanes are gauges.
	OpenConns, OpenLanes atomic.Int64
	// Outbound is a gauge of the bytes that [Lane.Send] has queued and that await a write.
	Outbound atomic.Int64
	// BytesIn and BytesOut count frame bytes, excluding transport overhead.
	BytesIn, BytesOut atomic.Uint64
	// RefusedConns counts connections that were over a limit.
	RefusedConns atomic.Uint64
	// PacketsSent and PacketsLost count QUIC packets. They are updated within a second of a write, except
	// that a lone ping's packet is counted at the next write.
	PacketsSent, PacketsLost atomic.Uint64
	// FailedHandshakes counts the incoming connections that either side refused in the TLS
	// handshake, for example because of a certificate.
	FailedHandshakes atomic.Uint64
}

// minPacketSize is the UDP payload size that QUIC requires every path to support.
const minPacketSize = 1200

// WithDefaults returns c with its zero fields set to their defaults.
func (c Config) WithDefaults() Config {
	setDefault(&c.ALPN, ALPN)
	setDefault(&c.InitialPacketSize, minPacketSize)
	setDefault(&c.KeepAlive, 3*time.Second)
	setDefault(&c.Idle, 30*time.Second)
	setDefault(&c.HandshakeTimeout, 10*time.Second)
	setDefault(&c.WriteTimeout, 30*time.Second)
	setDefault(&c.ReadTimeout, 30*time.Second)
	setDefault(&c.MaxLanes, 4160) // above the subscription limit, which has a clearer error
	setDefault(&c.MaxConns, 10_000)
	setDefault(&c.MaxSockets, 1<<16)
	setDefault(&c.MaxWaiting, 4096)
	setDefault(&c.OutboundBytes, 1<<20)
	setDefault(&c.LaneWindow, 256<<10)
	setDefault(&c.MaxLaneWindow, 8<<20)
	setDefault(&c.MaxConnWindow, wire.MaxFrame)
	setDefault(&c.ConnWindow, min(wire.MaxFrame, c.MaxConnWindow))
	setDefault(&c.SocketBuffer, 4<<20)
	setDefault(&c.Logger, slog.New(slog.DiscardHandler))
	setDefault(&c.Stats, new(Stats))
	return c
}

func setDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}
