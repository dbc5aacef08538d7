// SPDX-License-Identifier: Apache-2.0

package session

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"margay.dev/wire/code"
)

// tunnel is a simulated socket that silently loses datagrams above its MTU, and delays the others.
type tunnel struct {
	net.PacketConn
	// Conn carries no traffic. quic-go probes for the MTU only if it can set a real socket's options.
	syscall.Conn
	delay              time.Duration
	mtu, largest, sent atomic.Int64
	// shortened ends the delay. The connection's timeouts stay long for a while, as after a busy moment.
	shortened atomic.Bool
	inFlight  sync.WaitGroup
}

func (s *tunnel) WriteTo(p []byte, addr net.Addr) (int, error) {
	if int64(len(p)) > s.mtu.Load() {
		return len(p), nil
	}
	s.largest.Store(max(s.largest.Load(), int64(len(p))))
	p = bytes.Clone(p)
	// A connection recognizes acknowledgements by its round-trip time, which is never constant on a
	// real path.
	delay := time.Duration(s.sent.Add(1)) * time.Microsecond
	if !s.shortened.Load() {
		delay += s.delay
	}
	s.inFlight.Go(func() {
		time.Sleep(delay)
		_, _ = s.PacketConn.WriteTo(p, addr)
	})
	return len(p), nil
}

// A 2 kB write returns at once, so no blocked writer can notice that it never arrives. The pause moves
// the write through the interval between two samples, and the delay spreads its resends over them.
func TestSmallWriteAfterMTUFalls(t *testing.T) {
	const ms = time.Millisecond
	kernel := udp(t)
	defer kernel.Close()
	for _, chatter := range []time.Duration{time.Hour, 3 * time.Second, time.Second, 200 * ms, 20 * ms} {
		for _, delay := range []time.Duration{0, 40 * ms, 110 * ms, 250 * ms} {
			for pause := 10 * ms; pause < sampleEvery; pause += 100 * ms {
				t.Run(fmt.Sprint("small frames every ", chatter, " at ", delay, " after ", pause), func(t *testing.T) {
					inBubble(t, 0, func(t *testing.T, _ *network, server, client net.PacketConn) {
						path := &tunnel{PacketConn: client, Conn: kernel, delay: delay}
						defer path.inFlight.Wait()
						writeAfterMTUFalls(t, server, path, pause, chatter)
					})
				})
			}
		}
	}
}

func writeAfterMTUFalls(t *testing.T, server net.PacketConn, path *tunnel, pause, chatter time.Duration) {
	path.mtu.Store(1400)
	b := listenOn(t, server, Config{}, echo)
	defer b.Close()
	var chatting sync.WaitGroup
	defer chatting.Wait()
	c := dialBubble(t, b, path, Config{})
	defer func() { _ = c.Close(0, "") }()
	small, large := open(t, c), open(t, c)
	for asked := 0; asked < 3 || path.largest.Load() < 1350; asked++ {
		if _, _, err := ask(large, 1, make([]byte, 2000)); err != nil || asked == 1000 {
			t.Fatalf("the packets did not grow in %d requests: %v", asked, err)
		}
	}
	time.Sleep(time.Minute) // the monitor rests, so that the next write begins an interval
	path.shortened.Store(true)
	healthy := open(t, c)
	chatting.Go(func() { _, _, _ = ask(healthy, 1, make([]byte, 6000)) })
	time.Sleep(pause)
	path.mtu.Store(1280 - 28)
	chatting.Go(func() {
		for {
			select {
			case <-time.After(chatter):
				_, _, _ = ask(small, 1, nil)
			case <-c.Done():
				return
			}
		}
	})
	defer time.AfterFunc(stalled, func() { _ = c.Close(0, "") }).Stop()
	// The request may succeed: quic-go can split it into small packets when it resends it.
	if _, _, err := ask(large, 1, make([]byte, 2000)); err != nil {
		wantCode(t, "a request that the path drops", err, code.Unavailable)
	}
}

// lossy drops 15% of the datagrams, whatever their size.
type lossy struct{ *narrow }

func (l lossy) WriteTo(p []byte, addr net.Addr) (int, error) {
	if rand.IntN(100) < 15 {
		return len(p), nil
	}
	return l.narrow.WriteTo(p, addr)
}

func TestRandomLossIsCountedAndSurvived(t *testing.T) {
	t.Parallel()
	var stats Stats
	b := overQUIC.listen(t, Config{}, echo)
	c, err := DialQUIC(t.Context(), lossy{newNarrow(t, 1400)}, b.Listener.Addr().String(), b.Client, Config{Stats: &stats})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(0, "")
	l := open(t, c)
	for began := time.Now(); time.Since(began) < 5*time.Second; {
		if _, _, err := ask(l, 1, make([]byte, 8000)); err != nil {
			t.Fatal(err)
		}
	}
	if lost, sent := stats.PacketsLost.Load(), stats.PacketsSent.Load(); lost == 0 || lost >= sent {
		t.Errorf("%d of %d packets lost", lost, sent)
	}
}

func TestBlackHoleDetector(t *testing.T) {
	var (
		quiet     = traffic{}
		resent    = traffic{bytesSent: 2900, packetsSent: 2}
		keepalive = traffic{bytesSent: 40, packetsSent: 1, packetsReceived: 1}
		probe     = traffic{bytesSent: 1400, packetsSent: 1}
		lost      = traffic{bytesSent: 3000, packetsSent: 4, packetsReceived: 2, bytesLost: 2900, rtt: 1}
		burst     = traffic{bytesWritten: 6000, bytesSent: 6300, packetsSent: 5}
		acked     = traffic{bytesSent: 40, packetsSent: 1, packetsReceived: 3, rtt: 1}
		chatty    = traffic{bytesWritten: 3675, bytesSent: 11805, packetsSent: 30, packetsReceived: 30, bytesLost: 7180, packetsLost: 5, rtt: 1}
		// The same writes on a path that loses a sixth of all packets, and a transfer that loses as many.
		chattyLossy = traffic{bytesWritten: 10855, bytesSent: 13400, packetsSent: 32, packetsReceived: 30, bytesLost: 2176, packetsLost: 5, rtt: 1}
		bulkLossy   = traffic{bytesWritten: 35000, bytesSent: 43080, packetsSent: 30, packetsReceived: 15, bytesLost: 7180, packetsLost: 5, rtt: 1}
		// An upload that loses 3% of its packets, among the acknowledgements of a download.
		duplexLossy = traffic{bytesWritten: 140_000, bytesSent: 159_000, packetsSent: 500, packetsReceived: 800, bytesLost: 4350, packetsLost: 3, rtt: 1}
		congested   = traffic{bytesWritten: 12e6, bytesSent: 14e6, packetsSent: 1e4, packetsReceived: 500, bytesLost: 1e6, rtt: 1}
	)
	for name, tc := range map[string]struct {
		intervals []traffic
		want      bool
	}{
		"only keepalives arrive":            {[]traffic{resent, resent, quiet, resent, quiet, keepalive, quiet}, true},
		"small packets are acknowledged":    {[]traffic{lost, lost, lost, lost, lost, lost, lost}, true},
		"small writes outweigh the resends": {slices.Repeat([]traffic{chatty}, 7), true},
		"small writes and random loss":      {slices.Repeat([]traffic{chattyLossy}, 7), false},
		"a transfer and random loss":        {slices.Repeat([]traffic{bulkLossy}, 7), false},
		"two transfers and random loss":     {slices.Repeat([]traffic{duplexLossy}, 7), false},
		"dead path":                         {[]traffic{resent, resent, quiet, resent, quiet, quiet, resent}, false},
		"outage ends":                       {[]traffic{resent, resent, quiet, resent, quiet, quiet, lost, quiet}, false},
		"lost MTU probe":                    {[]traffic{probe, quiet, quiet, quiet, quiet, keepalive, quiet}, false},
		"bursts before each sample":         {[]traffic{burst, acked, burst, acked, burst, acked, burst}, false},
		"bursts with one loss":              {[]traffic{burst, lost, burst, acked, burst, acked, burst}, false},
		"bursts with two losses":            {[]traffic{burst, lost, burst, acked, burst, lost, burst}, false},
		"congestion":                        {[]traffic{congested, congested, congested, congested, congested, congested, congested}, false},
	} {
		for _, rtt := range []time.Duration{time.Millisecond, 100 * time.Millisecond} {
			var d blackHoleDetector
			got := false
			for _, interval := range tc.intervals {
				got = d.observe(interval, rtt) || got
			}
			if got != tc.want {
				t.Errorf("%s at %v: black hole = %v", name, rtt, got)
			}
		}
	}
}

func TestBlackHoleDetectorWaitsThreeSecondsAndTenRoundTrips(t *testing.T) {
	lost := traffic{bytesSent: 3000, packetsSent: 4, packetsReceived: 2, bytesLost: 2900, rtt: 1}
	for rtt, want := range map[time.Duration]time.Duration{
		time.Millisecond:       3 * time.Second,
		300 * time.Millisecond: 3 * time.Second,
		600 * time.Millisecond: 6 * time.Second,
		2 * time.Second:        20 * time.Second,
	} {
		var d blackHoleDetector
		got := sampleEvery
		for got < time.Minute && !d.observe(lost, rtt) {
			got += sampleEvery
		}
		if got != want {
			t.Errorf("round trip of %v: detected after %v, want %v", rtt, got, want)
		}
	}
}
