// SPDX-License-Identifier: Apache-2.0

package session

import (
	"cmp"
	"encoding/binary"
	"net"
	"net/netip"

	"golang.org/x/net/ipv4"
	"golang.org/x/sys/unix"
)

// maxCoalesced is the most that one read of a UDP socket returns.
const maxCoalesced = 64 << 10

// groConn is a UDP socket with generic receive offload (GRO), which quic-go does not use itself. The
// kernel delivers a run of packets from one sender as a unit, and ReadBatch splits it again.
//
// GRO starts with the first burst of full packets, so a quiet socket needs no buffer.
type groConn struct {
	*net.UDPConn
	plain *ipv4.PacketConn

	// Owned by the transport's reader.
	tried   bool   // GRO was requested
	buf     []byte // nil unless GRO is on
	unread  []byte // the rest of the current run
	size    int    // of each packet in the run; the last may be shorter
	control []byte // control messages, which apply to the whole run
	sender  netip.AddrPort
	addr    *net.UDPAddr // of sender; never modified, because quic-go keeps it
}

// withOffload wraps pc if it is a plain UDP socket. Other types may intercept reads.
func withOffload(pc net.PacketConn) net.PacketConn {
	if u, ok := pc.(*net.UDPConn); ok {
		return &groConn{UDPConn: u, plain: ipv4.NewPacketConn(u)}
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
	if raw, err := c.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { // fails if the socket is closed
			ok = unix.SetsockoptInt(int(fd), unix.IPPROTO_UDP, unix.UDP_GRO, value) == nil
		})
	}
	return ok
}

// ReadBatch reads at least one packet, and one per message. quic-go calls it in place of recvmmsg.
func (c *groConn) ReadBatch(messages []ipv4.Message, flags int) (n int, err error) {
	if c.buf == nil {
		n, err = c.plain.ReadBatch(messages, flags)
		if !c.tried && n == len(messages) && messages[n-1].N >= minPacketSize {
			if c.tried = true; c.setGRO(1) {
				c.buf, c.control = make([]byte, maxCoalesced), make([]byte, 0, 256)
			}
		}
		return n, err
	}
	for len(c.unread) == 0 {
		if err := c.readRun(); err != nil {
			return 0, err
		}
	}
	for ; n < len(messages) && len(c.unread) > 0; n++ {
		m, packet := &messages[n], c.unread[:min(c.size, len(c.unread))]
		m.N, m.NN, m.Addr = copy(m.Buffers[0], packet), 0, c.addr
		if len(c.control) <= len(m.OOB) { // quic-go stops reading at a truncated control message
			m.NN = copy(m.OOB, c.control)
		}
		c.unread = c.unread[len(packet):]
	}
	return n, nil
}

func (c *groConn) readRun() error {
	n, controlLen, _, sender, err := c.ReadMsgUDPAddrPort(c.buf, c.control[:cap(c.control)])
	if err != nil {
		return err
	}
	c.unread, c.control = c.buf[:n], c.control[:controlLen]
	c.size = cmp.Or(segmentSize(c.control), n)
	if sender != c.sender {
		c.sender, c.addr = sender, net.UDPAddrFromAddrPort(sender)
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
