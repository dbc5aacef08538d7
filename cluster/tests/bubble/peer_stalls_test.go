// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/internal/netem"
	"margay.dev/node"
	"margay.dev/storage/segment"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
)

// stallLog collects the brokers' warnings about links that carry no batches.
type stallLog struct {
	mu    sync.Mutex
	lines []string
}

func (l *stallLog) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if strings.Contains(string(line), "stalls over TCP") {
		l.lines = append(l.lines, string(line))
	}
	return len(line), nil
}

func (l *stallLog) attach(cfg *node.Config) {
	cfg.Logger = slog.New(slog.NewTextHandler(l, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

func (l *stallLog) all() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.lines)
}

// writeWithin publishes one record to "s", and fails the test if that takes longer than the limit.
func writeWithin(t *testing.T, p *client.Publisher, size int, limit time.Duration) {
	t.Helper()
	began := time.Now()
	must(p.Publish(timeout(t, limit), noiseRecord(0, size)))(t)
	t.Logf("%d bytes took %v", size, time.Since(began))
}

func TestLinkThatCarriesNoBatchesIsReplaced(t *testing.T) {
	const trip = 2 * time.Millisecond
	healthy := netem.Link{Delay: trip / 2}
	lowerMTU := func(mtu int) func(*linkedBrokers) {
		return func(x *linkedBrokers) { x.setLinks(nil, netem.Link{Delay: trip / 2, MTU: mtu}) }
	}
	for name, c := range map[string]struct {
		link       netem.Link
		fault      func(*linkedBrokers)
		size       int
		requireTLS bool
	}{
		"the path has never passed jumbo frames": {link: netem.Link{Delay: trip / 2, MTU: 8500}, fault: lowerMTU(8500), size: 29_000},
		"the MTU falls":                          {link: healthy, fault: lowerMTU(1400), size: 29_000},
		"it falls under one small batch":         {link: healthy, fault: lowerMTU(1400), size: 1500},
		"it falls with peer_transport tls":       {link: healthy, fault: lowerMTU(8500), size: 29_000, requireTLS: true},
		"the data lanes are dropped":             {link: healthy, fault: func(x *linkedBrokers) { x.dropDataLanes(x.leader()) }, size: 100},
	} {
		t.Run(name, func(t *testing.T) {
			var log stallLog
			onPeerLinksOver(t, "tls", c.link, func(t *testing.T, x *linkedBrokers) {
				x.create(control.PresetStream, control.LogSpec{})
				p := x.patient()
				writeWithin(t, p, 100, time.Second)
				c.fault(x)
				writeWithin(t, p, c.size, 5*time.Second)
				for _, follower := range x.followersOfS() {
					names := func(line string) bool {
						return strings.Contains(line, "peer="+follower.cfg.Cluster.Name) && strings.Contains(line, "MTU")
					}
					waitUntil(t, "the log names the link and the cause", func() bool { return slices.ContainsFunc(log.all(), names) })
				}

				// TLS would connect, and must not get another chance with each restart of a follower.
				followers := x.followersOfS()
				followers[0].Stop()
				followers[0].Boot()
				x.awaitOnline()
				followers[1].Kill()
				writeWithin(t, p, c.size, time.Second)
			}, log.attach, func(cfg *node.Config) { cfg.Cluster.PeerTLS = c.requireTLS })
		})
	}
}

// The new leader's own links have carried no batch yet.
func TestFailoverResumesWritesOnAPathThatDropsLargePackets(t *testing.T) {
	onPeerLinks(t, netem.Link{Delay: time.Millisecond, MTU: 8500}, func(t *testing.T, x *linkedBrokers) {
		x.create(control.PresetStream, control.LogSpec{})
		p := x.patient()
		writeWithin(t, p, 29_000, 5*time.Second)
		x.leader().Kill()
		writeWithin(t, p, 29_000, 7*time.Second)
	})
}

// A firewall that sees only one direction forgets each connection soon after its handshake. Pings then stop too.
func TestLinkWhoseSessionsKeepTimingOutUsesQUIC(t *testing.T) {
	onPeerLinksOver(t, "tls", netem.Link{Delay: time.Millisecond}, func(t *testing.T, x *linkedBrokers) {
		x.create(control.PresetStream, control.LogSpec{})
		x.socketLife.Store(int64(300 * time.Millisecond))
		time.Sleep(10 * time.Second)
		defer x.wantCalm()()
		p := x.patient()
		for range 10 {
			writeWithin(t, p, 100, time.Second)
			time.Sleep(time.Second)
		}
	})
}

// withoutUDP is a dialer behind a firewall that admits only TCP.
type withoutUDP struct{ node.Dialer }

func (withoutUDP) DialQUIC(ctx context.Context, _ string, _ *tls.Config, _ session.Config) (session.Conn, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestStalledLinkReturnsToTLSIfQUICDoesNotConnect(t *testing.T) {
	onPeerLinksOver(t, "tls", netem.Link{Delay: time.Millisecond}, func(t *testing.T, x *linkedBrokers) {
		x.create(control.PresetStream, control.LogSpec{})
		x.dropDataLanes(x.leader())
		writeWithin(t, x.patient(), 100, 7*time.Second)
	}, func(cfg *node.Config) { cfg.Cluster.Dialer = withoutUDP{cfg.Cluster.Dialer} })
}

func TestSlowLinkOrDiskIsNoStall(t *testing.T) {
	for name, scenario := range map[string]func(*testing.T, *linkedBrokers){
		// The window still fits the fast link, so no receipt arrives for a long time. Each TLS record takes 5 s.
		"the link becomes thin": func(t *testing.T, x *linkedBrokers) {
			p := x.patient()
			writeWithin(t, p, 500_000, time.Second)
			x.setLinks(nil, netem.Link{Delay: time.Millisecond, Rate: 56e3})
			writeWithin(t, p, 100, time.Second) // a relay's pending read still has the old link's size
			writeWithin(t, p, 50_000, time.Minute)
		},
		// Each shard has 4 MiB in flight, so together they fill the follower's queue, and it stops reading.
		"a follower's disk hangs": func(t *testing.T, x *linkedBrokers) {
			const shards, size = 7, 900_000
			leader, follower := x.shard().Leader, x.followersOfS()[0]
			must(x.api.Logs(control.PresetStream).Create(t.Context(), "default", "default", control.LogSpec{Name: "wide", Shards: new(shards)}))(t)
			time.Sleep(3 * time.Second)
			for i, s := range must(x.api.Shards(t.Context(), "default", "default", "wide"))(t) {
				if s.Leader != leader {
					must(x.api.MoveShard(t.Context(), "default", "default", "wide", uint32(i), control.MoveRequest{Leader: leader}))(t)
				}
			}
			time.Sleep(5 * time.Second)
			isSegment := func(name string) bool { return strings.HasSuffix(name, segment.Suffix) }
			resume := follower.hang(t, &faultfs.Rule{Ops: []faultfs.Op{faultfs.WriteAt}, Path: isSegment})
			defer resume()
			p, record := x.Connect().Publisher("wide"), noiseRecord(0, size)
			for shard := range uint32(shards) {
				for key := 0; must(p.ShardOf(t.Context(), record))(t) != shard; key++ {
					record.Key = noiseRecord(key, 0).Key
				}
				for range 5 {
					must(p.Publish(t.Context(), record))(t)
				}
			}
			time.Sleep(8 * time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			var log stallLog
			onPeerLinksOver(t, "tls", netem.Link{Delay: time.Millisecond}, func(t *testing.T, x *linkedBrokers) {
				x.create(control.PresetStream, control.LogSpec{})
				dials := x.dials.Load()
				scenario(t, x)
				if lines := log.all(); len(lines) > 0 || x.dials.Load() != dials {
					t.Errorf("%d new connections, and the warnings %q", x.dials.Load()-dials, lines)
				}
			}, log.attach)
		})
	}
}

// The forwarding broker leads nothing, so its own link to the leader never carries a large packet.
func TestForwardedPublishesLeaveAPathThatDropsLargePackets(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startWatched(t, b, false)
		host, leader := b.Network.NewHost(), x.leader()
		x.cut(host, leader.host())
		p := x.ConnectFrom(host, client.WithPacketConn(func(_ context.Context, address string) (net.PacketConn, error) {
			if netip.MustParseAddrPort(address).Addr() == leader.host() {
				return nil, syscall.ENETUNREACH
			}
			return b.Network.ClientSocket(host), nil
		})).Publisher("s")
		writeWithin(t, p, 100_000, 5*time.Second) // its lane moves to a socket, which pings do not cross
		writeWithin(t, p, 100_000, 5*time.Second)
		b.Network.SetMTU(8500)
		x.Connect().Publisher("s").PublishAsync(t.Context(), noiseRecord(0, 29_000))
		for range 3 {
			writeWithin(t, p, 29_000, 7*time.Second)
		}
	})
}
