// SPDX-License-Identifier: Apache-2.0

package session

import (
	"io"
	"net"
	"os"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// smallRead is the most that a socket's previous read may have returned if the next one bypasses the
	// scheduler. Bulk transfers keep ordinary calls, which are long enough to be worth a hand-off.
	smallRead = recordSize
	// maxBypassed limits the bytes of such a read, and so the time for which it holds its processor.
	maxBypassed = 2 * recordSize
)

// plainSocket makes the system calls of a TCP connection itself. While [allSockets] is busy, they bypass the
// scheduler. One goroutine may read, and one may write.
type plainSocket struct {
	conn    *net.TCPConn
	raw     syscall.RawConn
	in, out socketCall
	// receive and send are closures over in and out. They are created once, so that no call allocates.
	receive func(fd uintptr) bool
	send    func(fd uintptr)
}

// socketCall holds the arguments and results of one system call.
type socketCall struct {
	data  []byte
	n     int
	errno syscall.Errno
}

// newPlainSocket returns nil unless nc is a TCP socket. Other types may intercept reads and writes.
func newPlainSocket(nc net.Conn) *plainSocket {
	conn, ok := nc.(*net.TCPConn)
	if !ok {
		return nil
	}
	raw, err := conn.SyscallConn()
	if err != nil {
		return nil
	}
	s := &plainSocket{conn: conn, raw: raw}
	s.receive = func(fd uintptr) bool {
		s.in.run(unix.SYS_RECVFROM, fd, 0)
		return s.in.errno != unix.EAGAIN
	}
	s.send = func(fd uintptr) { s.out.run(unix.SYS_SENDTO, fd, unix.MSG_NOSIGNAL) }
	return s
}

// Read is [net.TCPConn.Read].
func (s *plainSocket) Read(p []byte) (n int, err error) {
	if s.in.n <= smallRead && len(p) > 0 && allSockets.busy.Load() {
		n, err = s.readSmall(p[:min(len(p), maxBypassed)])
	} else {
		n, err = s.conn.Read(p)
	}
	s.in.n = n
	allSockets.countRead()
	return n, err
}

func (s *plainSocket) readSmall(p []byte) (int, error) {
	s.in.data = p
	err := s.raw.Read(s.receive)
	s.in.data = nil
	switch {
	case err != nil:
		return 0, err
	case s.in.errno != 0:
		return 0, &net.OpError{
			Op: "read", Net: "tcp", Source: s.conn.LocalAddr(), Addr: s.conn.RemoteAddr(), Err: os.NewSyscallError("read", s.in.errno),
		}
	case s.in.n == 0:
		return 0, io.EOF
	}
	return s.in.n, nil
}

// tryWrite returns how much of p the kernel has taken without waiting. It ignores the write deadline,
// and leaves any error for an ordinary write to report.
func (s *plainSocket) tryWrite(p []byte) int {
	s.out.data = p
	err := s.raw.Control(s.send)
	s.out.data = nil
	if err != nil || s.out.errno != 0 {
		return 0
	}
	return s.out.n
}

// run makes the system call. It looks at [allSockets] each time, because a read may have waited for long.
func (t *socketCall) run(trap, fd, flags uintptr) {
	data, size := unsafe.Pointer(unsafe.SliceData(t.data)), uintptr(len(t.data))
	var n uintptr
	for t.errno = unix.EINTR; t.errno == unix.EINTR; {
		if allSockets.busy.Load() {
			n, _, t.errno = syscall.RawSyscall6(trap, fd, uintptr(data), size, flags|unix.MSG_DONTWAIT, 0, 0)
		} else {
			n, _, t.errno = syscall.Syscall6(trap, fd, uintptr(data), size, flags|unix.MSG_DONTWAIT, 0, 0)
		}
	}
	t.n = int(n)
}
