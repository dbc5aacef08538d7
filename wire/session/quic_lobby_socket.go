// SPDX-License-Identifier: Apache-2.0

package session

import (
	"net"
	"syscall"

	"github.com/quic-go/quic-go"
	"golang.org/x/net/ipv4"
)

// conn returns the lobby's socket as quic-go must use it. quic-go enables MTU discovery, batches and
// offload by the methods that it finds, so the result has the same ones as the socket.
func (l *lobby) conn(resets *resetPacer) net.PacketConn {
	plain := lobbyConn{l.socket, l, resets}
	system, ok := l.socket.(syscall.Conn)
	if !ok {
		return &plain
	}
	udp, ok := l.socket.(quic.OOBCapablePacketConn)
	batches, batched := l.socket.(batchReader)
	if _, isConn := l.socket.(net.Conn); ok && isConn && !batched {
		batches = ipv4.NewPacketConn(udp)
	}
	if !ok || batches == nil {
		return &lobbySystemConn{plain, system}
	}
	return &lobbyUDPConn{lobbySystemConn{plain, system}, udp, batches}
}

type batchReader interface {
	ReadBatch(messages []ipv4.Message, flags int) (int, error)
}

// lobbyConn passes any socket's datagrams through a lobby.
type lobbyConn struct {
	net.PacketConn
	lobby  *lobby
	resets *resetPacer
}

func (c *lobbyConn) ReadFrom(p []byte) (int, net.Addr, error) {
	for {
		if d, ok := c.lobby.next(); ok {
			return copy(p, d.data), d.from, nil
		}
		n, from, err := c.PacketConn.ReadFrom(p)
		switch {
		case err != nil && !c.lobby.pending.Load():
			return n, from, err
		case err == nil && !c.lobby.hold(p[:n], nil, from):
			return n, from, nil
		}
	}
}

func (c *lobbyConn) WriteTo(p []byte, to net.Addr) (int, error) {
	if isHello(p) {
		c.lobby.responded(to)
	}
	defer c.resets.noteWrite(p)
	return c.PacketConn.WriteTo(p, to)
}

func (c *lobbyConn) SetReadBuffer(size int) error {
	if s, ok := c.PacketConn.(interface{ SetReadBuffer(int) error }); ok {
		return s.SetReadBuffer(size)
	}
	return nil
}

func (c *lobbyConn) SetWriteBuffer(size int) error {
	if s, ok := c.PacketConn.(interface{ SetWriteBuffer(int) error }); ok {
		return s.SetWriteBuffer(size)
	}
	return nil
}

// lobbySystemConn is a lobbyConn for a socket of the operating system.
type lobbySystemConn struct {
	lobbyConn
	syscall.Conn
}

// lobbyUDPConn is a lobbyConn for a socket with control messages.
type lobbyUDPConn struct {
	lobbySystemConn
	udp     quic.OOBCapablePacketConn
	batches batchReader
}

// ReadMsgUDP completes the interface. quic-go calls ReadBatch instead.
func (c *lobbyUDPConn) ReadMsgUDP(p, control []byte) (n, controlLen, flags int, from *net.UDPAddr, err error) {
	return c.udp.ReadMsgUDP(p, control)
}

func (c *lobbyUDPConn) WriteMsgUDP(p, control []byte, to *net.UDPAddr) (n, controlLen int, err error) {
	if isHello(p) {
		c.lobby.responded(to)
	}
	defer c.resets.noteWrite(p)
	return c.udp.WriteMsgUDP(p, control, to)
}

func (c *lobbyUDPConn) ReadBatch(messages []ipv4.Message, flags int) (int, error) {
	for {
		if d, ok := c.lobby.next(); ok {
			m := &messages[0]
			m.N = copy(m.Buffers[0], d.data)
			m.NN = copy(m.OOB, d.control)
			m.Addr = d.from
			return 1, nil
		}
		n, err := c.batches.ReadBatch(messages, flags)
		if err != nil && c.lobby.pending.Load() {
			continue
		}
		if err != nil || c.holdSome(messages[:n]) < n {
			return n, err
		}
	}
}

// holdSome offers the messages to the lobby, and returns how many it has taken. Those become empty, and
// quic-go skips them. They cannot be removed, because it ties a buffer to each position.
func (c *lobbyUDPConn) holdSome(messages []ipv4.Message) (held int) {
	for i := range messages {
		m := &messages[i]
		if c.lobby.hold(m.Buffers[0][:m.N], m.OOB[:m.NN], m.Addr) {
			m.N = 0
			held++
		}
	}
	return held
}
