// SPDX-License-Identifier: Apache-2.0

package faults

import (
	"context"
	"crypto/tls"
	"errors"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/net/ipv4"

	"margay.dev/wire/session"
)

// pollInterval is how often a blocked operation checks whether its fault has ended.
const pollInterval = 10 * time.Millisecond

// retransmitDelay is what a lost segment costs a TCP connection.
const retransmitDelay = 200 * time.Millisecond

// loses reports whether the next packet to or from a port is lost by chance.
func (t Table) loses(port int) bool { return t.has(port, Lossy) && rand.IntN(5) == 0 }

// DialQUIC is [session.DialQUIC] on a socket that loses packets as the table directs.
func (t Table) DialQUIC(ctx context.Context, address string, tc *tls.Config, cfg session.Config) (session.Conn, error) {
	target, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	}
	if err := t.lookUp(ctx, int(target.Port())); err != nil {
		return nil, err
	}
	udp, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		return nil, err
	}
	socket := &packetConn{UDPConn: udp, batches: ipv4.NewPacketConn(udp), table: t, port: int(target.Port())}
	conn, err := session.DialQUIC(ctx, socket, address, tc, cfg)
	if err != nil {
		return nil, errors.Join(err, udp.Close())
	}
	go func() {
		<-conn.Done()
		_ = udp.Close() // the connection was its only user
	}()
	return conn, nil
}

// packetConn overrides the two methods that quic-go uses on a UDP socket, so batched reads and
// segmentation offload keep working.
type packetConn struct {
	*net.UDPConn
	batches *ipv4.PacketConn
	table   Table
	port    int
}

func (c *packetConn) WriteMsgUDP(p, oob []byte, to *net.UDPAddr) (n, oobn int, err error) {
	if c.table.has(c.port, DropSent) || c.table.loses(c.port) {
		return len(p), len(oob), nil
	}
	return c.UDPConn.WriteMsgUDP(p, oob, to)
}

func (c *packetConn) ReadBatch(messages []ipv4.Message, flags int) (int, error) {
	for {
		n, err := c.batches.ReadBatch(messages, flags)
		if err != nil || (!c.table.has(c.port, DropReceived) && !c.table.loses(c.port)) {
			return n, err
		}
	}
}

// DialContext opens a TCP connection that stalls as the table directs. TCP retransmits lost
// segments, so data is delayed until the fault ends.
func (t Table) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	target, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	}
	port := int(target.Port())
	if err := t.lookUp(ctx, port); err != nil {
		return nil, err
	}
	for t.has(port, DropSent|DropReceived|DropTCP) && ctx.Err() == nil {
		time.Sleep(pollInterval)
	}
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return &streamConn{Conn: conn, table: t, port: port}, nil
}

type streamConn struct {
	net.Conn
	table           Table
	port            int
	closed          atomic.Bool
	readBy, writeBy atomic.Pointer[time.Time]
	held            []byte // received during a fault; owned by the reader
}

// wait blocks until the fault ends, the deadline passes or the connection is closed.
func (c *streamConn) wait(fault Fault, deadline *atomic.Pointer[time.Time]) error {
	for c.table.has(c.port, fault) {
		if c.closed.Load() {
			return net.ErrClosed
		}
		if d := deadline.Load(); d != nil && !d.IsZero() && time.Now().After(*d) {
			return os.ErrDeadlineExceeded
		}
		time.Sleep(pollInterval)
	}
	return nil
}

func (c *streamConn) Read(p []byte) (n int, err error) {
	if len(c.held) == 0 {
		n, err = c.Conn.Read(p)
		if n > 0 && c.table.loses(c.port) {
			time.Sleep(retransmitDelay)
		}
		if !c.table.has(c.port, DropReceived|DropTCP) {
			return n, err
		}
		c.held = append(c.held, p[:n]...)
	}
	if err := c.wait(DropReceived|DropTCP, &c.readBy); err != nil {
		return 0, err
	}
	n = copy(p, c.held)
	c.held = c.held[n:]
	return n, err
}

func (c *streamConn) Write(p []byte) (int, error) {
	if err := c.wait(DropSent|DropTCP, &c.writeBy); err != nil {
		return 0, err
	}
	if c.table.loses(c.port) {
		time.Sleep(retransmitDelay)
	}
	return c.Conn.Write(p)
}

func (c *streamConn) Close() error {
	c.closed.Store(true)
	return c.Conn.Close()
}

func (c *streamConn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

func (c *streamConn) SetReadDeadline(t time.Time) error {
	c.readBy.Store(&t)
	return c.Conn.SetReadDeadline(t)
}

func (c *streamConn) SetWriteDeadline(t time.Time) error {
	c.writeBy.Store(&t)
	return c.Conn.SetWriteDeadline(t)
}
