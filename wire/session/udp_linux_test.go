// SPDX-License-Identifier: Apache-2.0

package session

import (
	"bytes"
	"crypto/rand"
	"errors"
	"net"
	"os"
	"testing"
	"time"

	"golang.org/x/net/ipv4"
	"golang.org/x/sys/unix"

	"margay.dev/wire/await"
)

// runSender returns a socket whose writes the kernel splits into packets of size bytes.
func runSender(t *testing.T, size int) *net.UDPConn {
	u := udp(t)
	t.Cleanup(func() { u.Close() })
	raw, err := u.SyscallConn()
	if err == nil {
		raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.IPPROTO_UDP, unix.UDP_SEGMENT, size) })
	}
	if err != nil {
		t.Skipf("no UDP segmentation offload: %v", err)
	}
	return u
}

func TestReceiveOffloadKeepsPacketsApart(t *testing.T) {
	u := udp(t)
	defer u.Close()
	u.SetReadDeadline(time.Now().Add(time.Minute))
	transport := newTransport(Config{}, u)
	c := transport.Conn.(*groConn)
	messages := make([]ipv4.Message, 8)
	for i := range messages {
		messages[i] = ipv4.Message{Buffers: [][]byte{make([]byte, 1452)}, OOB: make([]byte, 128)}
	}
	// exchange sends total bytes from a new address, and reports whether they arrived coalesced.
	exchange := func(size, total int) (coalesced bool) {
		t.Helper()
		from, data := runSender(t, size), make([]byte, total)
		rand.Read(data)
		if _, err := from.WriteTo(data, u.LocalAddr()); err != nil {
			t.Fatal(err)
		}
		for len(data) > 0 {
			n, err := c.ReadBatch(messages, 0)
			if err != nil {
				t.Fatal(err)
			}
			for _, m := range messages[:n] {
				want := data[:min(size, len(data))]
				if !bytes.Equal(m.Buffers[0][:m.N], want[:min(len(want), 1452)]) || m.Addr.String() != from.LocalAddr().String() {
					t.Fatalf("wrong packet of %d bytes from %v, want %d from %v", m.N, m.Addr, len(want), from.LocalAddr())
				}
				data, coalesced = data[len(want):], segmentSize(m.OOB[:m.NN]) > 0
			}
		}
		return coalesced
	}
	if exchange(100, 100*(busyReads-1)); c.buf != nil {
		t.Error("small packets allocated the buffer")
	}
	await.True(t, "a burst to start the offload", func() bool { return exchange(1200, 20*1200) })
	for _, run := range [][2]int{{1400, 46 * 1400}, {1300, 9*1300 + 1}, {1200, 0}, {1200, 30}, {3000, 7000}} {
		exchange(run[0], run[1])
	}

	u.SetReadDeadline(past())
	if _, err := c.ReadBatch(messages, 0); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("read after the deadline: %v", err)
	}
	u.SetReadDeadline(time.Time{})
	if err := closeTransport(transport); err != nil {
		t.Fatal(err)
	}
	u.SetReadDeadline(time.Now().Add(time.Minute))
	if exchange(1200, 20*1200) {
		t.Error("the socket still coalesces after its transport has closed")
	}
}

func TestSocketBacklogCountsUnreadDatagrams(t *testing.T) {
	pc, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer pc.Close()
	socket := withOffload(pc)
	if got := socketBacklog(socket); got != 0 {
		t.Errorf("an empty socket has a backlog of %d bytes", got)
	}
	const datagrams = 20
	for range datagrams {
		if _, err := pc.WriteTo(make([]byte, minPacketSize), pc.LocalAddr()); err != nil {
			t.Fatal(err)
		}
	}
	if _, _, err := pc.ReadFrom(make([]byte, 1)); err != nil { // they have begun to arrive
		t.Fatal(err)
	}
	if got := socketBacklog(socket); got < minPacketSize {
		t.Errorf("a socket with %d datagrams has a backlog of %d bytes", datagrams-1, got)
	}
}
