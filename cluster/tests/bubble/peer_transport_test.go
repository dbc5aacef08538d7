// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"crypto/tls"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/node"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
)

// allLinks is the number of links between three brokers, each of which dials the others.
const allLinks = 6

// watchedBrokers is a cluster that reports which transport its links use, and what its brokers log of that.
type watchedBrokers struct {
	*brokers
	mu       sync.Mutex
	onlyQUIC map[string]bool // by broker; applies at its next start
	overQUIC []session.Conn  // to peer ports, including those that have ended
	lines    []string
}

type watchedDialer struct {
	node.Dialer
	cluster *watchedBrokers
}

func (d watchedDialer) DialQUIC(ctx context.Context, address string, t *tls.Config, cfg session.Config) (session.Conn, error) {
	conn, err := d.Dialer.DialQUIC(ctx, address, t, cfg)
	if err == nil && strings.HasSuffix(address, ":7422") {
		d.cluster.mu.Lock()
		defer d.cluster.mu.Unlock()
		d.cluster.overQUIC = append(d.cluster.overQUIC, conn)
	}
	return conn, err
}

func (x *watchedBrokers) Write(line []byte) (int, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if strings.Contains(string(line), "uses QUIC") {
		x.lines = append(x.lines, string(line))
	}
	return len(line), nil
}

// startWatched starts brokers with a replicated stream. If onlyQUIC is set, they neither dial nor accept TLS.
func startWatched(t *testing.T, b *Bubble, onlyQUIC bool, edits ...func(*node.Config)) *watchedBrokers {
	x := &watchedBrokers{onlyQUIC: map[string]bool{"b1": onlyQUIC, "b2": onlyQUIC, "b3": onlyQUIC}}
	x.brokers = startBrokers(t, b, append(edits, func(cfg *node.Config) {
		x.mu.Lock()
		defer x.mu.Unlock()
		own := *cfg.Cluster
		own.PeerTLS, own.PeerQUIC, own.Dialer = false, x.onlyQUIC[own.Name], watchedDialer{own.Dialer, x}
		cfg.Cluster, cfg.Logger = &own, slog.New(slog.NewTextHandler(x, nil))
	})...)
	x.create(control.PresetStream, control.LogSpec{})
	x.leadWith("b2") // so that runs are comparable
	return x
}

func (x *watchedBrokers) wantLinksOverQUIC(want int) {
	x.t.Helper()
	time.Sleep(10 * time.Second) // the connections of stopped brokers end
	x.mu.Lock()
	defer x.mu.Unlock()
	x.overQUIC = slices.DeleteFunc(x.overQUIC, func(c session.Conn) bool { return c.Err() != nil })
	if len(x.overQUIC) != want {
		x.t.Errorf("%d links use QUIC, want %d", len(x.overQUIC), want)
	}
}

// peerNetwork is a firewall between the brokers.
type peerNetwork struct {
	apply    func(*Network)
	overQUIC int // number of links that fall back
}

var peerNetworks = map[string]peerNetwork{
	"open":     {func(*Network) {}, 0},
	"filtered": {(*Network).FilterTCP, allLinks},
	"refused":  {(*Network).RefuseTCP, allLinks},
}

// compareWithQUIC times a scenario with brokers that know only QUIC, and then with default settings behind
// each firewall. That may take longer by the slack, and no longer than the limit.
func compareWithQUIC(t *testing.T, slack, limit time.Duration, scenario func(*watchedBrokers) time.Duration) {
	t.Helper()
	var before time.Duration
	Run(t, 1, func(t *testing.T, b *Bubble) { before = scenario(startWatched(t, b, true)) })
	for name, network := range peerNetworks {
		t.Run(name, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				network.apply(b.Network)
				x := startWatched(t, b, false)
				x.wantLinksOverQUIC(network.overQUIC)
				took := scenario(x)
				t.Logf("%v, and %v with QUIC alone", took, before)
				if took > min(before+slack, limit) {
					t.Errorf("it took %v, and %v with QUIC alone", took, before)
				}
			})
		})
	}
}

// oneTick is by how much two runs differ, because brokers notice silence and dial every 100 ms.
const oneTick = 100 * time.Millisecond

// timeWrite returns how long one record takes.
func (x *watchedBrokers) timeWrite() time.Duration {
	began := time.Now()
	x.write(control.PresetStream, 0, 1)
	return time.Since(began)
}

func TestFailoverIsAsQuickWithAnyFirewall(t *testing.T) {
	compareWithQUIC(t, oneTick, 1500*time.Millisecond, func(x *watchedBrokers) time.Duration {
		x.timeWrite()
		x.killSilently(x.shard().Leader)
		return x.timeWrite()
	})
}

// The restarted broker remembers nothing of the firewall.
func TestRestartedBrokerReplicatesAsSoonWithAnyFirewall(t *testing.T) {
	compareWithQUIC(t, 2*oneTick, time.Second, func(x *watchedBrokers) time.Duration {
		x.timeWrite()
		x.nodes["b1"].Stop()
		x.nodes["b1"].Boot()
		x.killSilently("b3") // a majority now needs the restarted one
		return x.timeWrite()
	})
}

func TestForwardingIsAsQuickWithAnyFirewall(t *testing.T) {
	const handshakes = 20 * time.Millisecond // TLS needs more round trips
	compareWithQUIC(t, handshakes, time.Minute, func(x *watchedBrokers) time.Duration {
		host, leader := x.b.Network.NewHost(), x.leader()
		x.cut(host, leader.host())
		x.shared = x.ConnectFrom(host, client.WithPacketConn(func(_ context.Context, address string) (net.PacketConn, error) {
			if address == leader.cfg.Listen { // at once, so that the time is that of the brokers' dial
				return nil, syscall.ENETUNREACH
			}
			return x.b.Network.ClientSocket(host), nil
		}))
		return x.timeWrite()
	})
}

func TestUpgradedBrokersUseTLSWhereItConnects(t *testing.T) {
	for name, network := range peerNetworks {
		t.Run(name, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				network.apply(b.Network)
				x := startWatched(t, b, true)
				x.seed = x.leader().cfg.Listen // so that no stop ends the client's only connection
				x.timeWrite()
				for _, name := range slices.Sorted(maps.Keys(x.nodes)) {
					x.nodes[name].Stop()
					stopped := x.timeWrite()
					x.mu.Lock()
					x.onlyQUIC[name] = false
					x.mu.Unlock()
					x.nodes[name].Boot()
					if started := x.timeWrite(); max(stopped, started) > time.Second {
						t.Errorf("a record took %v after %s had stopped, and %v after it had started", stopped, name, started)
					}
					x.awaitOnline()
				}
				x.wantLinksOverQUIC(network.overQUIC)
				x.mu.Lock()
				defer x.mu.Unlock()
				isWarning := func(line string) bool { return !strings.Contains(line, "level=INFO") }
				// If TCP is open, each pair has had one link from an upgraded broker to an old one.
				if want := max(network.overQUIC, allLinks/2); len(x.lines) != want || slices.ContainsFunc(x.lines, isWarning) {
					t.Errorf("the log has %q, want %d lines and no warning", x.lines, want)
				}
			})
		})
	}
}

func TestPartitionStallsLinksOverTLSAndLeavesThemOnTLS(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startWatched(t, b, false)
		for outage := 3 * time.Second; outage < 5*time.Second; outage += 300 * time.Millisecond {
			generation := x.shard().Generation
			x.isolateLeader()
			time.Sleep(outage)
			x.awaitLeaderAfter(generation)
			b.Network.Heal()
			x.wantLinksOverQUIC(0)
			x.awaitOnline()
		}
	})
}

func TestLinksFallBackIfAFirewallClosesTCP(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startWatched(t, b, false)
		x.timeWrite()
		b.Network.FilterTCP()
		if took := x.timeWrite(); took > 10*time.Second {
			t.Errorf("a record took %v", took)
		}
		x.wantLinksOverQUIC(allLinks)
	})
}

// busyPort is a network on which another program has one TCP address.
type busyPort struct {
	node.Sockets
	address string
}

func (s busyPort) Listen(ctx context.Context, network, address string) (net.Listener, error) {
	if address == s.address {
		return nil, syscall.EADDRINUSE
	}
	return s.Sockets.Listen(ctx, network, address)
}

func TestBrokerWithoutItsTCPPortUsesQUIC(t *testing.T) {
	for name, edit := range map[string]func(*node.Config){
		"no TCP":           func(cfg *node.Config) { cfg.NoTCP = true },
		"port in use":      func(cfg *node.Config) { cfg.Sockets = busyPort{cfg.Sockets, cfg.Cluster.PeerListen} },
		"port of HTTP too": func(cfg *node.Config) { cfg.HTTP = "127.0.0.1:7422" },
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				x := startWatched(t, b, false, func(cfg *node.Config) {
					if cfg.Cluster.Name == "b1" {
						edit(cfg)
					}
				})
				x.timeWrite()
				x.wantLinksOverQUIC(allLinks - 2) // all but those between b2 and b3
			})
		})
	}
}
