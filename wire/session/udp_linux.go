// SPDX-License-Identifier: Apache-2.0

package session

import (
	"cmp"
	"encoding/binary"
	"net"

	"golang.org/x/net/ipv4"
	"golang.org/x/sys/unix"
)

// maxCoalesced is the most that one read of a UDP socket returns.
const maxCoalesced = 64 << 10

// groConn is a UDP socket with generic receive offload (GRO), which quic-go does not use itself. The
// kernel delivers a run of packets from one sender as a unit, and ReadBatch splits it again.
//
// GRO starts when the socket first becomes busy or receives a burst of full packets, so a quiet
// socket needs no buffer.
type groConn struct {
	*net.UDPConn
	plain  *ipv4.PacketConn
	socket busySocket

	// Owned by the transport's reader.
	tried  bool     // GRO was requested
	buf    []byte   // nil unless GRO is on
	run    datagram // the unread packets; the control messages apply to all
	size   int      // size of each packet in the run; the last may be shorter
	sender sockaddr
	addr   *net.UDPAddr // sender as a UDP address; never modified, because quic-go keeps it
}

// withOffload wraps pc if it is a plain UDP socket. Other types may intercept reads.
func withOffload(pc net.PacketConn) net.PacketConn {
	if u, ok := pc.(*net.UDPConn); ok {
		if raw, err := u.SyscallConn(); err == nil {
			return &groConn{UDPConn: u, plain: ipv4.NewPacketConn(u), socket: busySocket{raw: raw}}
		}
	}
	return pc
}

// endOffload restores a socket from [withOffload], so that its owner can use it again.
func endOffload(pc net.PacketConn) {
	if c, ok := pc.(*groConn); ok {
		c.setGRO(0)
	}
}

// setGRO sets the socket option and reports whether the kernel accepted it.
func (c *groConn) setGRO(value int) (ok bool) {
	_ = c.socket.raw.Control(func(fd uintptr) { // fails if the socket is closed
		ok = unix.SetsockoptInt(int(fd), unix.IPPROTO_UDP, unix.UDP_GRO, value) == nil
	})
	return ok
}

// WriteMsgUDP is the method by which quic-go sends.
func (c *groConn) WriteMsgUDP(p, control []byte, to *net.UDPAddr) (n, controlLen int, err error) {
	if c.socket.tryWrite(p, control, to) {
		return len(p), len(control), nil
	}
	return c.UDPConn.WriteMsgUDP(p, control, to)
}

// ReadBatch reads at least one packet, and one per message. quic-go calls it in place of recvmmsg.
func (c *groConn) ReadBatch(messages []ipv4.Message, flags int) (n int, err error) {
	if c.buf == nil {
		n, err = c.plain.ReadBatch(messages, flags)
		allSockets.countRead()
		burst := n == len(messages) && messages[n-1].N >= minPacketSize
		if !c.tried && err == nil && (burst || c.socket.countOwnRead()) {
			if c.tried = true; c.setGRO(1) {
				c.buf, c.run.control = make([]byte, maxCoalesced), make([]byte, 0, 256)
			}
		}
		return n, err
	}
	for len(c.run.data) == 0 {
		if err := c.readRun(); err != nil {
			return 0, err
		}
	}
	for ; n < len(messages) && len(c.run.data) > 0; n++ {
		m, packet := &messages[n], c.run.data[:min(c.size, len(c.run.data))]
		m.N, m.NN, m.Addr = copy(m.Buffers[0], packet), 0, c.addr
		if len(c.run.control) <= len(m.OOB) { // quic-go stops reading at a truncated control message
			m.NN = copy(m.OOB, c.run.control)
		}
		c.run.data = c.run.data[len(packet):]
	}
	return n, nil
}

func (c *groConn) readRun() error {
	c.run = datagram{data: c.buf, control: c.run.control[:cap(c.run.control)]}
	if err := c.socket.read(&c.run); err != nil {
		c.run.data = nil
		return err
	}
	allSockets.countRead()
	c.size = cmp.Or(segmentSize(c.run.control), len(c.run.data))
	if c.run.peer != c.sender {
		c.sender, c.addr = c.run.peer, net.UDPAddrFromAddrPort(c.run.peer.decode())
	}
	return nil
}

// segmentSize returns the packet size of a coalesced run, or zero for a single packet.
func segmentSize(control []byte) int {
	for len(control) >= unix.SizeofCmsghdr {
		h, body, rest, err := unix.ParseOneSocketControlMessage(control)
		if err != nil {
			break
		}
		if h.Level == unix.IPPROTO_UDP && h.Type == unix.UDP_GRO && len(body) == 4 {
			return int(binary.NativeEndian.Uint32(body))
		}
		control = rest
	}
	return 0
}
