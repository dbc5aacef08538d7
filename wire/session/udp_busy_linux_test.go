// SPDX-License-Identifier: Apache-2.0

package session

import (
	"errors"
	"net"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/wire/await"
	"margay.dev/wire/wait"
)

func TestProcessIsBusyWhileReadsAreFrequent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b busyState
		for range 3 * busyReads {
			if b.countRead(); b.busy.Load() {
				t.Fatal("occasional reads made the process busy")
			}
			time.Sleep(busyPeriod / 4)
		}
		time.Sleep(busyPeriod)
		for period := range 3 {
			for range 2 * busyReads {
				b.countRead()
			}
			time.Sleep(busyPeriod)
			synctest.Wait()
			if !b.busy.Load() {
				t.Fatalf("the process is not busy after the burst of period %d", period)
			}
		}
		time.Sleep(busyPeriod)
		synctest.Wait()
		if b.busy.Load() {
			t.Fatal("the process is still busy after a quiet period")
		}
	})
}

// keepBusy makes the process busy until the test ends.
func keepBusy(t *testing.T) {
	var reading sync.WaitGroup
	t.Cleanup(reading.Wait)
	reading.Go(func() {
		for wait.Sleep(t.Context(), time.Millisecond) {
			for range busyReads {
				allSockets.countRead()
			}
		}
	})
	await.True(t, "the process to be busy", allSockets.busy.Load)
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
			keepBusy(t)
			await.True(t, "a write that does not fall back", func() bool { return c.socket.tryWrite([]byte("ping"), nil, to) })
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
