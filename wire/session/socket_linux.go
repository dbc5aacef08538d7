// SPDX-License-Identifier: Apache-2.0

package session

import (
	"fmt"
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// tuneSocket requests send and receive buffers of size bytes, and returns an error if it gets less.
// It reads the sizes back because the kernel silently caps them at net.core.rmem_max and wmem_max.
// It does nothing if pc is not a socket.
func tuneSocket(pc net.PacketConn, size int) error {
	sc, ok := pc.(syscall.Conn)
	if !ok {
		return nil
	}
	raw, err := sc.SyscallConn()
	if err != nil {
		return err
	}
	var tuneErr error
	err = raw.Control(func(fd uintptr) {
		if tuneErr = setBuffer(int(fd), unix.SO_RCVBUFFORCE, unix.SO_RCVBUF, size); tuneErr == nil {
			tuneErr = setBuffer(int(fd), unix.SO_SNDBUFFORCE, unix.SO_SNDBUF, size)
		}
	})
	if err != nil {
		return err
	}
	return tuneErr
}

func setBuffer(fd, force, plain, size int) error {
	// The kernel reports twice what it grants: its own bookkeeping counts too.
	if got, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, plain); err == nil && got >= 2*size {
		return nil
	}
	if unix.SetsockoptInt(fd, unix.SOL_SOCKET, force, size) != nil { // needs CAP_NET_ADMIN
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, plain, size) // the result is checked below
	}
	got, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, plain)
	if err != nil {
		return fmt.Errorf("read socket buffer: %w", err)
	}
	if got < 2*size {
		return fmt.Errorf("set socket buffer: got %d of %d bytes", got/2, size)
	}
	return nil
}

// maxNotSent limits a lane's unsent bytes in the kernel. By default the kernel buffers megabytes,
// which delays backpressure from a slow reader.
const maxNotSent = 1 << 20

// tuneTCP makes the connection fail if sent data stays unacknowledged for the given time, instead
// of the kernel's default of about 15 minutes. It also applies maxNotSent. Both options are
// optional, so errors are ignored.
func tuneTCP(c *net.TCPConn, unacknowledged time.Duration) {
	raw, err := c.SyscallConn()
	if err != nil {
		return
	}
	_ = raw.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(unacknowledged.Milliseconds()))
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, maxNotSent)
	})
}

// limitResendPause limits TCP's pause between two retransmissions, which otherwise doubles up to
// maxResendPause. It does nothing before Linux 6.15.
func limitResendPause(c *net.TCPConn, limit time.Duration) {
	raw, err := c.SyscallConn()
	if err != nil {
		return
	}
	limit = min(max(limit, time.Second), maxResendPause) // the range that Linux accepts
	_ = raw.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_RTO_MAX_MS, int(limit.Milliseconds()))
	})
}

// socketBacklog returns how many bytes of its receive buffer a socket uses, or zero if that is unknown.
func socketBacklog(pc net.PacketConn) (bytes int) {
	if system, ok := pc.(syscall.Conn); ok {
		if raw, err := system.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { // fails if the socket is closed
				bytes, _ = unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_MEMINFO) // the first of its figures
			})
		}
	}
	return bytes
}
