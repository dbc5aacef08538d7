// SPDX-License-Identifier: Apache-2.0

package session

import (
	"errors"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"
)

func TestSocketIsBusyForOnePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s busySocket
		for range 3 * busyReads {
			if s.countRead() {
				t.Fatal("occasional reads made the socket busy")
			}
			time.Sleep(busyPeriod / 4)
		}
		for range busyReads {
			s.countRead()
		}
		if !s.busy.Load() {
			t.Fatal("a burst of reads did not make the socket busy")
		}
		time.Sleep(busyPeriod)
		synctest.Wait()
		if s.countRead() {
			t.Fatal("the socket is still busy after its period")
		}
	})
}

func TestBusySocketExchangesDatagrams(t *testing.T) {
	for _, tc := range [][2]string{{"127.0.0.1", "127.0.0.1"}, {"::1", "::1"}, {"::", "127.0.0.1"}} {
		t.Run(tc[0], func(t *testing.T) {
			listen := func(ip string) *net.UDPConn {
				u, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.ParseIP(ip)})
				if err != nil {
					t.Skipf("the machine lacks this address: %v", err)
				}
				t.Cleanup(func() { u.Close() })
				u.SetReadDeadline(time.Now().Add(time.Minute))
				return u
			}
			c, peer := withOffload(listen(tc[0])).(*groConn), listen(tc[1])
			to, buf := peer.LocalAddr().(*net.UDPAddr), make([]byte, 16)
			c.socket.busy.Store(true)
			if !c.socket.tryWrite([]byte("ping"), nil, to) {
				t.Fatal("the write fell back")
			}
			n, from, err := peer.ReadFrom(buf)
			if err != nil || string(buf[:n]) != "ping" {
				t.Fatalf("received %q, %v", buf[:n], err)
			}
			peer.WriteTo([]byte("pong"), from)
			d := datagram{data: buf}
			err = c.socket.read(&d)
			if sender := net.UDPAddrFromAddrPort(d.peer.decode()); err != nil || string(d.data) != "pong" || sender.String() != to.String() {
				t.Fatalf("received %q from %v, %v; want pong from %v", d.data, sender, err, to)
			}
			if _, _, err := c.WriteMsgUDP(make([]byte, 1<<17), nil, to); err == nil {
				t.Error("an oversized datagram was reported as sent")
			}
			c.Close()
			if _, _, err := c.WriteMsgUDP(buf, nil, to); !errors.Is(err, net.ErrClosed) {
				t.Errorf("write after Close: %v", err)
			}
		})
	}
}

func TestSockaddrKeepsTheZone(t *testing.T) {
	s := encodeSockaddr(netip.MustParseAddrPort("[fe80::1]:7"))
	copy(s[24:], []byte{1, 0, 0, 1})
	if got, want := s.decode().String(), "[fe80::1%16777217]:7"; got != want {
		t.Errorf("decoded %s, want %s", got, want)
	}
}
