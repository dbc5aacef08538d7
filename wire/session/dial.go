// SPDX-License-Identifier: Apache-2.0

package session

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"margay.dev/wire/code"
)

// dialStagger is the head start of each address over the next, as RFC 8305 recommends.
const dialStagger = 250 * time.Millisecond

// DialQUIC connects to addr ("host:port"). If the host has several addresses, it dials them 250 ms
// apart, IPv4 first, and keeps the first connection that succeeds.
//
// If pc is nil, the connection has its own socket. Otherwise it has exclusive use of pc until it is
// closed, the addresses are tried one at a time, and the caller closes pc. If DialQUIC returns an
// error, no request was sent.
func DialQUIC(ctx context.Context, pc net.PacketConn, addr string, t *tls.Config, cfg Config) (Conn, error) {
	cfg = cfg.WithDefaults()
	host, targets, err := resolve(ctx, addr)
	if err != nil {
		return nil, dialError(addr, err)
	}
	t = cfg.tls(t)
	if t.ServerName == "" {
		t.ServerName = host
	}
	c, err := dialFirst(ctx, targets, pc == nil, func(ctx context.Context, target netip.AddrPort) (Conn, error) {
		return dialOne(ctx, pc, target, t, cfg)
	})
	if err != nil {
		return nil, dialError(addr, err)
	}
	return c, nil
}

// dialFirst returns the first connection to one of the targets and closes any others. It starts the
// next dial when one fails or, if overlap is set, after dialStagger. If all fail, it prefers a
// server's refusal, such as a bad certificate, to an unreachable address.
func dialFirst[T any](ctx context.Context, targets []T, overlap bool, dial func(context.Context, T) (Conn, error)) (Conn, error) {
	if err := ctx.Err(); err != nil {
		return nil, err // quic-go may finish the handshake before it notices
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		conn Conn
		err  error
	}
	results := make(chan result)
	var best result
	for running := 0; running > 0 || len(targets) > 0; {
		var next <-chan time.Time
		if len(targets) > 0 {
			target := targets[0]
			running++
			go func() {
				c, err := dial(ctx, target)
				results <- result{c, err}
			}()
			if targets = targets[1:]; overlap && len(targets) > 0 {
				next = time.After(dialStagger)
			}
		}
		select {
		case <-next:
		case r := <-results:
			running--
			switch {
			case best.conn != nil:
				if r.err == nil {
					_ = r.conn.Close(0, "")
				}
			case r.err == nil:
				best = r
				cancel()
			case best.err == nil || errors.Is(dialError("", best.err), code.Unavailable):
				best = r
			}
		}
		if ctx.Err() != nil {
			targets = nil
		}
	}
	return best.conn, best.err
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
	transport := cfg.transport(pc)
	release := func() error {
		err := closeTransport(transport)
		if own {
			err = errors.Join(err, pc.Close())
		}
		return err
	}
	// Dial, not DialEarly: nothing is sent before the handshake is complete, so nothing can be replayed.
	qc, err := transport.Dial(ctx, net.UDPAddrFromAddrPort(target), t, cfg.quic())
	if err != nil {
		_ = release() // the dial error is more useful
		return nil, err
	}
	return newQUICConn(qc, pc, cfg, release), nil
}

func resolve(ctx context.Context, addr string) (host string, targets []netip.AddrPort, err error) {
	host, service, err := net.SplitHostPort(addr)
	if err != nil {
		return "", nil, code.New(code.BadRequest, "%w", err)
	}
	port, err := strconv.ParseUint(service, 10, 16)
	if err != nil || port == 0 {
		return "", nil, code.New(code.BadRequest, "port %q is not a number from 1 to 65535", service)
	}
	ips := []netip.Addr{}
	if ip, err := netip.ParseAddr(host); err == nil {
		ips = append(ips, ip)
	} else if ips, err = net.DefaultResolver.LookupNetIP(ctx, "ip", host); err != nil {
		return "", nil, code.New(code.Unavailable, "%w", err)
	}
	for i := range ips {
		ips[i] = ips[i].Unmap()
	}
	slices.SortStableFunc(ips, func(a, b netip.Addr) int { return cmp.Compare(a.BitLen(), b.BitLen()) })
	for _, ip := range ips {
		targets = append(targets, netip.AddrPortFrom(ip, uint16(port)))
	}
	return host, targets, nil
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
