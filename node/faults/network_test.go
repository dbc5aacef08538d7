// SPDX-License-Identifier: Apache-2.0

package faults

import (
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestOneWayFaultDelaysOnlyThatDirection(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	path := filepath.Join(t.TempDir(), "table")
	must(Create(path))
	table, err := Open(path)
	must(err)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(err)
	defer listener.Close()
	near, err := table.DialContext(t.Context(), "tcp", listener.Addr().String())
	must(err)
	defer near.Close()
	far, err := listener.Accept()
	must(err)
	defer far.Close()
	receive := func(c net.Conn, within time.Duration) error {
		c.SetReadDeadline(time.Now().Add(within))
		_, err := io.ReadFull(c, make([]byte, 4))
		return err
	}

	port := listener.Addr().(*net.TCPAddr).Port
	must(Set(path, port, DropReceived))
	near.Write([]byte("ping"))
	far.Write([]byte("pong"))
	must(receive(far, time.Minute))
	if err := receive(near, 50*time.Millisecond); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("read during the fault: %v", err)
	}

	must(Set(path, port, DropTCP))
	if err := receive(near, 50*time.Millisecond); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("read behind a firewall: %v", err)
	}

	must(Set(path, port, DropSent))
	must(receive(near, time.Minute))
	near.SetWriteDeadline(time.Now().Add(50 * time.Millisecond))
	if _, err := near.Write([]byte("ping")); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("write during the fault: %v", err)
	}
}

func TestLossyPortLosesSomePackets(t *testing.T) {
	udp, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	udp.Close() // a packet that reaches the socket fails, and a lost one does not
	c := packetConn{UDPConn: udp, table: make(Table, tableSize), port: 2}
	c.table[c.port] = byte(Lossy)
	lost := 0
	for range 10_000 {
		if _, _, err := c.WriteMsgUDP([]byte("x"), nil, udp.LocalAddr().(*net.UDPAddr)); err == nil {
			lost++
		}
	}
	if lost < 1500 || lost > 2500 {
		t.Errorf("lost %d of 10,000 packets, want about a fifth", lost)
	}
}
