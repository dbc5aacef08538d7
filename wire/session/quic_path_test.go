// SPDX-License-Identifier: Apache-2.0

package session

import (
	"math/rand/v2"
	"net"
	"sync"
	"testing"
	"time"

	"margay.dev/wire/await"
	"margay.dev/wire/code"
)

// widePath returns a connection that has discovered 1500-byte packets, and the client's socket.
func widePath(t *testing.T) (Conn, *narrow) {
	path := newNarrow(t, 1472)
	b := overQUIC.listen(t, Config{}, echo)
	c, err := DialQUIC(t.Context(), path, b.Listener.Addr().String(), b.Client, Config{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close(0, "") })
	l := open(t, c)
	await.True(t, "full packets", func() bool {
		_, _, err := ask(l, 1, make([]byte, 2000))
		return err == nil && path.largest.Load() > 1430
	})
	return c, path
}

// A 2 kB write returns at once, so no blocked writer can notice that it never arrives.
func TestSmallWriteAfterMTUFalls(t *testing.T) {
	t.Parallel()
	var all sync.WaitGroup
	defer all.Wait()
	for _, chatter := range []time.Duration{time.Hour, 3 * time.Second, time.Second, 200 * time.Millisecond, 50 * time.Millisecond, time.Millisecond} {
		c, path := widePath(t)
		small, large := open(t, c), open(t, c)
		path.mtu.Store(1280 - 28)
		all.Go(func() {
			for {
				select {
				case <-time.After(chatter):
					_, _, _ = ask(small, 1, nil)
				case <-c.Done():
					return
				}
			}
		})
		all.Go(func() {
			defer c.Close(0, "")
			defer time.AfterFunc(stalled, func() { _ = c.Close(0, "") }).Stop()
			began := time.Now()
			if _, _, err := ask(large, 1, make([]byte, 2000)); err != nil {
				wantCode(t, "small frames every "+chatter.String(), err, code.Unavailable)
			}
			t.Logf("small frames every %v: %v after %v", chatter, c.Err(), time.Since(began))
		})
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
		congested = traffic{bytesWritten: 12e6, bytesSent: 14e6, packetsSent: 1e4, packetsReceived: 500, bytesLost: 1e6, rtt: 1}
	)
	for name, tc := range map[string]struct {
		intervals []traffic
		want      bool
	}{
		"only keepalives arrive":         {[]traffic{resent, resent, quiet, resent, quiet, keepalive, quiet}, true},
		"small packets are acknowledged": {[]traffic{lost, lost, lost, lost, lost, lost, lost}, true},
		"dead path":                      {[]traffic{resent, resent, quiet, resent, quiet, quiet, resent}, false},
		"outage ends":                    {[]traffic{resent, resent, quiet, resent, quiet, quiet, lost, quiet}, false},
		"lost MTU probe":                 {[]traffic{probe, quiet, quiet, quiet, quiet, keepalive, quiet}, false},
		"bursts before each sample":      {[]traffic{burst, acked, burst, acked, burst, acked, burst}, false},
		"bursts with one loss":           {[]traffic{burst, lost, burst, acked, burst, acked, burst}, false},
		"bursts with two losses":         {[]traffic{burst, lost, burst, acked, burst, lost, burst}, false},
		"congestion":                     {[]traffic{congested, congested, congested, congested, congested, congested, congested}, false},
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
