// SPDX-License-Identifier: Apache-2.0

package session

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
	"strconv"

	"github.com/quic-go/quic-go"

	"margay.dev/wire/code"
	"margay.dev/wire/netdial"
)

// DialQUIC connects to addr ("host:port"). If the host has several addresses, it dials them 250 ms
// apart, IPv4 first, and keeps the first connection that succeeds. If the resolver is slow, it
// also dials the last known addresses.
//
// If pc is nil, the connection has its own socket. Otherwise it has exclusive use of pc until it is
// closed, the addresses are tried one at a time, and the caller closes pc. If DialQUIC returns an
// error, no request was sent.
func DialQUIC(ctx context.Context, pc net.PacketConn, addr string, t *tls.Config, cfg Config) (Conn, error) {
	cfg = cfg.WithDefaults()
	host, port, err := splitAddress(addr)
	if err != nil {
		return nil, dialError(addr, err)
	}
	t = cfg.tls(t)
	if t.ServerName == "" {
		t.ServerName = host
	}
	c, err := cfg.dialHost(ctx, host, port, pc != nil, func(ctx context.Context, target netip.AddrPort) (Conn, error) {
		return dialOne(ctx, pc, target, t, cfg)
	})
	if err != nil {
		return nil, dialError(addr, err)
	}
	return c, nil
}

// dialHost returns the first connection to one of a host's addresses. If all fail, it prefers a server's
// refusal, such as a bad certificate, to an unreachable address.
func (c Config) dialHost(ctx context.Context, host string, port uint16, serial bool, dial func(context.Context, netip.AddrPort) (Conn, error)) (Conn, error) {
	conn, err := netdial.Race[Conn]{
		Dial: func(ctx context.Context, ip netip.Addr) (Conn, error) {
			return dial(ctx, netip.AddrPortFrom(ip, port))
		},
		Close:         func(lost Conn) { _ = lost.Close(0, "") },
		Serial:        serial,
		LookupTimeout: c.ConnectTimeout,
		Unreachable:   func(err error) bool { return errors.Is(dialError("", err), code.Unavailable) },
	}.Connect(ctx, host)
	if _, unresolved := errors.AsType[*net.DNSError](err); unresolved {
		return nil, code.New(code.Unavailable, "%w", err)
	}
	return conn, err
}

func dialOne(ctx context.Context, pc net.PacketConn, target netip.AddrPort, t *tls.Config, cfg Config) (Conn, error) {
	own := pc == nil
	if own {
		wildcard := netip.IPv4Unspecified()
		if target.Addr().Is6() {
			wildcard = netip.IPv6Unspecified()
		}
		var err error
		if pc, err = net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(wildcard, 0))); err != nil {
			return nil, err
		}
		if err := tuneSocket(pc, cfg.SocketBuffer); err != nil {
			cfg.Logger.Debug("UDP socket buffers are small: raise net.core.rmem_max and net.core.wmem_max",
				"want", cfg.SocketBuffer, "cause", err)
		}
	}
	transport, stray := newTransport(cfg, pc), make(strays, 1)
	transport.Tracer = stray
	release := func() error {
		err := closeTransport(transport)
		if own {
			err = errors.Join(err, pc.Close())
		}
		return err
	}
	listener := net.UDPAddrFromAddrPort(target)
	qc, err := knocker{transport, listener, cfg}.dial(ctx, func(ctx context.Context) (*quic.Conn, error) {
		// Dial, not DialEarly: nothing is sent before the handshake is complete, so nothing can be replayed.
		return transport.Dial(ctx, listener, t, quicConfig(cfg))
	})
	if err != nil {
		_ = release() // the dial error is more useful
		return nil, err
	}
	return newQUICConn(qc, pc, cfg, stray, release), nil
}

func splitAddress(addr string) (string, uint16, error) {
	host, service, err := net.SplitHostPort(addr)
	if err != nil {
		return "", 0, code.New(code.BadRequest, "%w", err)
	}
	port, err := strconv.ParseUint(service, 10, 16)
	if err != nil || port == 0 {
		return "", 0, code.New(code.BadRequest, "port %q is not a number from 1 to 65535", service)
	}
	return host, uint16(port), nil
}

// dialError converts a failed dial to an error that is never of class Unknown, because no request
// was sent. A timeout becomes Unavailable: no server responded.
func dialError(addr string, err error) error {
	e := code.From(convert("dial "+addr, err))
	if e.Code == code.Timeout || e.Code == code.Internal {
		e = code.New(code.Unavailable, "dial %s: %w", addr, err)
	}
	if e.Class == code.ClassUnknown {
		e.Class = code.ClassRefused
	}
	return e
}
