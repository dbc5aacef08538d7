// SPDX-License-Identifier: Apache-2.0

// Package sockets binds the UDP and the TCP port of one address together.
package sockets

import (
	"context"
	"errors"
	"net"
	"syscall"
)

// Network opens listeners. Tests supply a simulated one.
type Network interface {
	ListenPacket(ctx context.Context, network, address string) (net.PacketConn, error)
	Listen(ctx context.Context, network, address string) (net.Listener, error)
}

// Dial opens a TCP connection, as [net.Dialer.DialContext] does.
type Dial = func(ctx context.Context, network, address string) (net.Conn, error)

// DialerOf returns the function that connects to the listeners of a simulated network. For the
// operating system's network it returns nil.
func DialerOf(n Network) Dial {
	simulated, ok := n.(interface {
		DialSimulated(ctx context.Context, network, address string) (net.Conn, error)
	})
	if !ok {
		return nil
	}
	return simulated.DialSimulated
}

// Pair is a UDP socket for QUIC and a TCP socket for TLS, on the same port number.
type Pair struct {
	UDP net.PacketConn
	TCP net.Listener // nil without TLS over TCP
}

// listenTries is how many free UDP ports are taken until one is free for TCP too.
const listenTries = 100

// Listen binds the UDP port, and the TCP port if tcp is set. If the address has port 0, the system
// picks a UDP port, and Listen tries another if that number is taken for TCP.
func Listen(ctx context.Context, network Network, address string, tcp bool) (Pair, error) {
	_, port, err := net.SplitHostPort(address)
	anyPort := err == nil && port == "0"
	for try := 0; ; try++ {
		var s Pair
		if s.UDP, err = network.ListenPacket(ctx, "udp", address); err != nil || !tcp {
			return s, err
		}
		if s.TCP, err = network.Listen(ctx, "tcp", s.Address()); err == nil {
			return s, nil
		}
		s.TCP = nil
		err = errors.Join(err, s.Close())
		if !anyPort || !errors.Is(err, syscall.EADDRINUSE) || try == listenTries {
			return Pair{}, err
		}
	}
}

// Address returns the host:port of both sockets.
func (s *Pair) Address() string { return s.UDP.LocalAddr().String() }

// Close closes the sockets that are open. It may be called again.
func (s *Pair) Close() error {
	var errs []error
	if s.UDP != nil {
		errs = append(errs, IgnoreClosed(s.UDP.Close()))
	}
	if s.TCP != nil {
		errs = append(errs, IgnoreClosed(s.TCP.Close()))
	}
	return errors.Join(errs...)
}

// IgnoreClosed ignores the error of closing twice.
func IgnoreClosed(err error) error {
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}
