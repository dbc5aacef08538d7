// SPDX-License-Identifier: Apache-2.0

// Package transport opens bare QUIC and TLS streams with Margay's tuning. It does not verify
// certificates and is only for benchmarks on loopback.
package transport

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"time"

	"github.com/quic-go/quic-go"

	"margay.dev/wire/session"
)

// Kind is a transport.
type Kind string

// The transports.
const (
	QUIC Kind = "quic"
	TLS  Kind = "tls"
)

// Parse reads a kind.
func Parse(s string) (Kind, error) {
	switch k := Kind(s); k {
	case QUIC, TLS:
		return k, nil
	}
	return "", fmt.Errorf("transport %q: want quic or tls", s)
}

// Stream carries bytes both ways.
type Stream interface {
	io.ReadWriter
	// CloseWrite closes the sending side.
	CloseWrite() error
}

// Conn is one connection. Over TLS it has a single stream, the connection itself.
type Conn interface {
	OpenStream(ctx context.Context) (Stream, error)
	AcceptStream(ctx context.Context) (Stream, error)
	// Single reports whether the connection has only one stream.
	Single() bool
	Close() error
}

// Listener accepts connections.
type Listener interface {
	Accept(ctx context.Context) (Conn, error)
	Addr() string
	Close() error
}

const alpn = "margay-bench/1"

// quicConfig returns the settings of a Margay lane, so that the measured limit applies to them.
func quicConfig() *quic.Config {
	c := session.Config{}.WithDefaults()
	return &quic.Config{
		HandshakeIdleTimeout:           c.HandshakeTimeout / 2,
		MaxIdleTimeout:                 c.Idle,
		KeepAlivePeriod:                c.KeepAlive,
		InitialPacketSize:              c.InitialPacketSize,
		InitialStreamReceiveWindow:     c.LaneWindow,
		MaxStreamReceiveWindow:         c.MaxLaneWindow,
		InitialConnectionReceiveWindow: c.ConnWindow,
		MaxConnectionReceiveWindow:     c.MaxConnWindow,
		MaxIncomingStreams:             c.MaxLanes,
	}
}

// Listen listens on addr. Port 0 picks a free port.
func Listen(ctx context.Context, k Kind, addr string) (Listener, error) {
	conf, err := serverTLS()
	if err != nil {
		return nil, fmt.Errorf("make certificate: %w", err)
	}
	if k == TLS {
		l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", addr)
		if err != nil {
			return nil, fmt.Errorf("listen %s: %w", addr, err)
		}
		return tlsListener{tls.NewListener(l, conf)}, nil
	}
	pc, err := (&net.ListenConfig{}).ListenPacket(ctx, "udp", addr)
	if err != nil {
		return nil, fmt.Errorf("listen %s: %w", addr, err)
	}
	tune(pc)
	t := &quic.Transport{Conn: pc, ConnectionIDLength: 8}
	l, err := t.Listen(conf, quicConfig())
	if err != nil {
		return nil, errors.Join(fmt.Errorf("listen %s: %w", addr, err), pc.Close())
	}
	return quicListener{l, t}, nil
}

// Dial connects to a Listener.
func Dial(ctx context.Context, k Kind, addr string) (Conn, error) {
	conf := &tls.Config{
		NextProtos: []string{alpn}, MinVersion: tls.VersionTLS13,
		InsecureSkipVerify: true, // the server has just generated its certificate, and verification is not measured
	}
	if k == TLS {
		c, err := (&tls.Dialer{Config: conf}).DialContext(ctx, "tcp", addr)
		if err != nil {
			return nil, fmt.Errorf("dial %s: %w", addr, err)
		}
		return tlsConn{c.(*tls.Conn)}, nil
	}
	to, err := net.ResolveUDPAddr("udp", addr)
	if err != nil {
		return nil, fmt.Errorf("dial %s: %w", addr, err)
	}
	pc, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4zero})
	if err != nil {
		return nil, fmt.Errorf("dial %s: %w", addr, err)
	}
	tune(pc)
	t := &quic.Transport{Conn: pc, ConnectionIDLength: 8}
	c, err := t.Dial(ctx, to, conf, quicConfig())
	if err != nil {
		return nil, errors.Join(fmt.Errorf("dial %s: %w", addr, err), t.Close(), pc.Close())
	}
	return quicConn{c, func() error { return errors.Join(t.Close(), pc.Close()) }}, nil
}

func serverTLS() (*tls.Config, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(24 * time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, err
	}
	return &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}},
		NextProtos:   []string{alpn}, MinVersion: tls.VersionTLS13,
	}, nil
}

// String returns the transport's display name.
func (k Kind) String() string {
	if k == QUIC {
		return "QUIC"
	}
	return "TLS"
}

type quicListener struct {
	l *quic.Listener
	t *quic.Transport
}

func (q quicListener) Accept(ctx context.Context) (Conn, error) {
	c, err := q.l.Accept(ctx)
	if err != nil {
		return nil, err
	}
	return quicConn{c, func() error { return nil }}, nil
}

func (q quicListener) Addr() string { return q.l.Addr().String() }

func (q quicListener) Close() error { return errors.Join(q.l.Close(), q.t.Close(), q.t.Conn.Close()) }

type quicConn struct {
	c       *quic.Conn
	release func() error
}

func (q quicConn) OpenStream(ctx context.Context) (Stream, error) {
	s, err := q.c.OpenStreamSync(ctx)
	if err != nil {
		return nil, err
	}
	return quicStream{s}, nil
}

func (q quicConn) AcceptStream(ctx context.Context) (Stream, error) {
	s, err := q.c.AcceptStream(ctx)
	if err != nil {
		return nil, err
	}
	return quicStream{s}, nil
}

func (q quicConn) Single() bool { return false }

func (q quicConn) Close() error { return errors.Join(q.c.CloseWithError(0, ""), q.release()) }

type quicStream struct{ *quic.Stream }

func (q quicStream) CloseWrite() error { return q.Close() }

type tlsListener struct{ l net.Listener }

func (t tlsListener) Accept(context.Context) (Conn, error) {
	c, err := t.l.Accept()
	if err != nil {
		return nil, err
	}
	return tlsConn{c.(*tls.Conn)}, nil
}

func (t tlsListener) Addr() string { return t.l.Addr().String() }

func (t tlsListener) Close() error { return t.l.Close() }

type tlsConn struct{ *tls.Conn }

func (t tlsConn) OpenStream(context.Context) (Stream, error) { return t.Conn, nil }

func (t tlsConn) AcceptStream(ctx context.Context) (Stream, error) {
	return t.Conn, t.HandshakeContext(ctx)
}

func (t tlsConn) Single() bool { return true }
