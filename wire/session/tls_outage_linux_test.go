// SPDX-License-Identifier: Apache-2.0

package session

import (
	"net"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// resendLimit returns a socket's TCP_RTO_MAX_MS. It skips the test if the kernel lacks that option.
func resendLimit(t *testing.T, socket syscall.Conn) time.Duration {
	t.Helper()
	raw, err := socket.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var ms int
	var unsupported error
	err = raw.Control(func(fd uintptr) {
		ms, unsupported = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_RTO_MAX_MS)
	})
	if err != nil {
		t.Fatal(err)
	}
	if unsupported != nil {
		t.Skipf("the kernel has no TCP_RTO_MAX_MS: %v", unsupported)
	}
	return time.Duration(ms) * time.Millisecond
}

func TestBothSidesRetransmitWellWithinTheIdleTimeout(t *testing.T) {
	for idle, want := range map[time.Duration]time.Duration{0: 3 * time.Second, 9 * time.Second: time.Second} {
		client, server := directLane(t, Config{Idle: idle})
		for lane, want := range map[*Lane]time.Duration{client: want, server: 3 * time.Second} {
			s := lane.stream.(*tlsStream)
			for _, socket := range []*rawConn{s.raw, s.conn.raw} {
				if got := resendLimit(t, socket.Conn.(*net.TCPConn)); got != want {
					t.Errorf("idle timeout %v: retransmissions are up to %v apart, want %v", s.conn.cfg.Idle, got, want)
				}
			}
		}
	}
}

func TestClosedSocketKeepsItsBytesForAPausedReader(t *testing.T) {
	ln := tcp(t)
	defer func() { _ = ln.Close() }()
	nc, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	duplicate, err := nc.(*net.TCPConn).File() // outlasts the Close below
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = duplicate.Close() }()
	if err := newRawConn(nc, Config{}.WithDefaults()).Close(); err != nil {
		t.Fatal(err)
	}
	if got := resendLimit(t, duplicate); got != 2*time.Minute {
		t.Errorf("the kernel abandons the socket once its probes are %v apart, want 2m", got)
	}
}
