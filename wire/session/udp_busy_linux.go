// SPDX-License-Identifier: Apache-2.0

package session

import (
	"encoding/binary"
	"net"
	"net/netip"
	"os"
	"strconv"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// busySocket reads and writes a non-blocking UDP socket. While [allSockets] is busy, its system calls bypass
// the Go scheduler.
type busySocket struct {
	raw syscall.RawConn

	// Owned by the reader.
	reads int
	since time.Time
}

// countOwnRead records a read and reports whether this socket alone would make the process busy.
func (s *busySocket) countOwnRead() bool {
	if now := time.Now(); now.Sub(s.since) >= busyPeriod {
		s.reads, s.since = 0, now
	}
	s.reads++
	return s.reads >= busyReads
}

// read waits for a datagram and fills d.
func (s *busySocket) read(d *datagram) error {
	err := s.raw.Read(func(fd uintptr) bool {
		d.transfer(unix.SYS_RECVMSG, fd, allSockets.busy.Load())
		return d.errno != unix.EAGAIN
	})
	if err == nil && d.errno != 0 {
		return &net.OpError{Op: "read", Net: "udp", Err: os.NewSyscallError("recvmsg", d.errno)}
	}
	return err
}

// tryWrite sends a datagram if the process is busy, and reports whether it did. The caller falls back
// to an ordinary write, which waits for buffer space and reports errors.
func (s *busySocket) tryWrite(data, control []byte, to *net.UDPAddr) bool {
	if !allSockets.busy.Load() || to.Zone != "" || to.IP.IsUnspecified() { // package net translates these
		return false
	}
	d := datagram{data: data, control: control, peer: encodeSockaddr(to.AddrPort())}
	err := s.raw.Control(func(fd uintptr) { d.transfer(unix.SYS_SENDMSG, fd, true) })
	return err == nil && d.errno == 0
}

// datagram holds the arguments and results of sendmsg or recvmsg.
type datagram struct {
	data, control []byte
	peer          sockaddr
	errno         syscall.Errno
}

// transfer makes the system call. On success it shortens data and control to what was transferred.
func (d *datagram) transfer(trap, fd uintptr, bypass bool) {
	iov := unix.Iovec{Base: unsafe.SliceData(d.data)}
	iov.SetLen(len(d.data))
	msg := unix.Msghdr{
		Name: &d.peer[0], Namelen: uint32(len(d.peer)), Iov: &iov, Iovlen: 1, Control: unsafe.SliceData(d.control),
	}
	msg.SetControllen(len(d.control))
	var n uintptr
	if bypass {
		n, _, d.errno = syscall.RawSyscall(trap, fd, uintptr(unsafe.Pointer(&msg)), unix.MSG_DONTWAIT)
	} else {
		n, _, d.errno = syscall.Syscall(trap, fd, uintptr(unsafe.Pointer(&msg)), unix.MSG_DONTWAIT)
	}
	if d.errno == 0 {
		d.data, d.control = d.data[:n], d.control[:msg.Controllen]
	}
}

// sockaddr is the kernel's sockaddr_in or sockaddr_in6. Dual-stack sockets accept both.
type sockaddr [unix.SizeofSockaddrInet6]byte

func encodeSockaddr(a netip.AddrPort) (s sockaddr) {
	binary.BigEndian.PutUint16(s[2:], a.Port())
	if ip := a.Addr().Unmap(); ip.Is4() {
		binary.NativeEndian.PutUint16(s[:], unix.AF_INET)
		*(*[4]byte)(s[4:]) = ip.As4()
	} else {
		binary.NativeEndian.PutUint16(s[:], unix.AF_INET6)
		*(*[16]byte)(s[8:]) = ip.As16()
	}
	return s
}

func (s *sockaddr) decode() netip.AddrPort {
	port := binary.BigEndian.Uint16(s[2:])
	if binary.NativeEndian.Uint16(s[:]) == unix.AF_INET {
		return netip.AddrPortFrom(netip.AddrFrom4([4]byte(s[4:])), port)
	}
	ip := netip.AddrFrom16([16]byte(s[8:]))
	if scope := binary.NativeEndian.Uint32(s[24:]); scope != 0 {
		ip = ip.WithZone(strconv.FormatUint(uint64(scope), 10))
	}
	return netip.AddrPortFrom(ip, port)
}
