// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/history"
	"margay.dev/wire/control"
)

// S1, S3, S5: the network loses, delays, duplicates and reorders packets, and is cut in one or both
// directions. Clients resume automatically, every record is acknowledged once and in order, and
// every reader gets all of them. The clients alternate between the transports.
func TestBadNetwork(t *testing.T) {
	seeds(t, 3, func(t *testing.T, b *Bubble) {
		n := b.Start()
		n.Create(control.StreamSpec{Name: "s", Shards: new(2)})
		tr := newTraffic(t, "s")
		turn := b.Seed
		connect := func() *client.Client {
			turn++
			n.scheme = []string{"margay://", "margay+tls://"}[turn%2]
			return n.ConnectFrom(b.Network.NewHost())
		}
		tr.read(connect(), "live", 0)
		tr.read(connect(), "durable", 0, client.Durable("d"))
		tr.readBehind(connect(), "behind", 700*time.Millisecond, 5*time.Minute)
		for i := range 3 {
			tr.publish(connect().Publisher("s"), fmt.Sprintf("p%d", i), 250, 240*time.Millisecond)
		}
		rng := b.Rand("scenario")
		for range 10 {
			b.Network.SetWeather(Weather{
				Delay: time.Duration(rng.IntN(80)) * time.Millisecond, Jitter: time.Duration(rng.IntN(60)) * time.Millisecond,
				Loss: rng.Float64() / 5, Duplicate: rng.Float64() / 5,
			})
			time.Sleep(time.Duration(1+rng.IntN(8)) * time.Second)
			switch rng.IntN(3) {
			case 0:
				b.Network.CutOff(NodeAddress().Addr())
			case 1:
				b.Network.Cut(NodeAddress().Addr(), netip.Addr{})
			case 2:
				b.Network.Cut(netip.Addr{}, NodeAddress().Addr())
			}
			time.Sleep(time.Duration(rng.IntN(20)) * time.Second)
			b.Network.Heal()
		}
		b.Network.SetWeather(Weather{})
		got := tr.settle()
		if got[history.Acked] != 750 {
			t.Errorf("publish outcomes = %v, want all acknowledged", got)
		}
		tr.judge(n.Connect())
	})
}

// A fault that missed one transport would leave it untested in every scenario.
func TestEveryFaultOfALinkHitsBothTransports(t *testing.T) {
	const delay = time.Millisecond
	for name, fault := range map[string]func(*Network){
		"cut":    func(n *Network) { n.CutOff(NodeAddress().Addr()) },
		"MTU":    func(n *Network) { n.SetMTU(1000) },
		"rate":   func(n *Network) { n.LimitRate(NodeAddress().Addr(), 1e6) },
		"delay":  func(n *Network) { n.SetWeather(Weather{Delay: 20 * delay}) },
		"jitter": func(n *Network) { n.SetWeather(Weather{Delay: delay, Jitter: 40 * delay}) },
		"loss":   func(n *Network) { n.SetWeather(Weather{Delay: delay, Loss: 0.4}) },
	} {
		for _, transport := range []string{"quic", "tls"} {
			t.Run(name+" over "+transport, func(t *testing.T) {
				Run(t, 1, func(t *testing.T, b *Bubble) {
					n := b.Start()
					n.Create(control.StreamSpec{Name: "s"})
					if transport == "tls" {
						n.OverTLS()
					}
					b.Network.SetWeather(Weather{Delay: delay})
					p := n.ConnectFrom(b.Network.NewHost()).Publisher("s")
					timeWrites := func() time.Duration {
						began := time.Now()
						for range 20 {
							publish(t, p, noiseRecord(0, 2000))
						}
						return time.Since(began)
					}
					timeWrites() // connects
					healthy := timeWrites()
					fault(b.Network)
					defer time.AfterFunc(time.Second, b.Network.Heal).Stop()
					if took := timeWrites(); took < 2*healthy {
						t.Errorf("the writes took %v, and %v without the fault", took, healthy)
					}
				})
			})
		}
	}
}
