// SPDX-License-Identifier: Apache-2.0

package netdial

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
	"time"
)

// Dialer takes the place of a [net.Dialer]. Its zero value works.
type Dialer struct {
	// Timeout limits the connecting to each address, and separately a TLS handshake. The lookup does not
	// count. Zero means no limit.
	Timeout time.Duration
}

// DialContext is like [net.Dialer.DialContext].
func (d Dialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	direct := net.Dialer{Timeout: d.Timeout}
	host, port, err := net.SplitHostPort(address)
	if err != nil || host == "" { // there is no name to look up
		return direct.DialContext(ctx, network, address)
	}
	conn, err := Race[net.Conn]{
		Dial: func(ctx context.Context, ip netip.Addr) (net.Conn, error) {
			return direct.DialContext(ctx, network, net.JoinHostPort(ip.String(), port))
		},
		Close: func(c net.Conn) { _ = c.Close() }, // nothing was sent
	}.Connect(ctx, host)
	if _, wrapped := errors.AsType[*net.OpError](err); err != nil && !wrapped {
		// Callers take a failure of this operation as proof that no request was sent.
		err = &net.OpError{Op: "dial", Net: network, Err: err}
	}
	return conn, err
}

// DialTLS connects over TCP and completes a handshake. If cfg has no ServerName, it uses the address's host.
func (d Dialer) DialTLS(ctx context.Context, address string, cfg *tls.Config) (*tls.Conn, error) {
	raw, err := d.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	if d.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, d.Timeout)
		defer cancel()
	}
	if cfg.ServerName == "" {
		cfg = cfg.Clone()
		cfg.ServerName, _, _ = net.SplitHostPort(address) // the dial has accepted it
	}
	conn := tls.Client(raw, cfg)
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = raw.Close() // the handshake's error is more useful
		return nil, err
	}
	return conn, nil
}
