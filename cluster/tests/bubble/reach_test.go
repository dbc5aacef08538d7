// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"crypto/tls"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

// redirected is a socket whose packets go to another address than the one that its owner dials, as
// with a stale DNS record.
type redirected struct {
	net.PacketConn
	dialed, actual net.Addr
}

func (r redirected) WriteTo(p []byte, _ net.Addr) (int, error) {
	return r.PacketConn.WriteTo(p, r.actual)
}

func (r redirected) ReadFrom(p []byte) (int, net.Addr, error) {
	n, _, err := r.PacketConn.ReadFrom(p)
	return n, r.dialed, err
}

func udpAddress(address string) net.Addr {
	return net.UDPAddrFromAddrPort(netip.MustParseAddrPort(address))
}

// other returns a broker that does not lead shard 0.
func (x *brokers) other() *Node {
	if x.shard().Leader == "b1" {
		return x.nodes["b2"]
	}
	return x.nodes["b1"]
}

func (x *brokers) cut(a, b netip.Addr) {
	x.b.Network.Cut(a, b)
	x.b.Network.Cut(b, a)
}

func timeout(t *testing.T, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

func TestClientResumesAfterAnAddressLedToAnotherBroker(t *testing.T) {
	for name, opts := range map[string][]client.Option{
		"wrong certificate":  nil,
		"shared certificate": {client.WithTLSConfig(&tls.Config{InsecureSkipVerify: true})},
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				x, host := startBrokers(t, b), b.Network.NewHost()
				x.create(control.PresetStream, control.LogSpec{Replicas: new(1)})
				leader, other := x.leader(), x.other()
				var stale atomic.Bool
				c := x.ConnectFrom(host, append(opts, client.WithPacketConn(func(_ context.Context, address string) (net.PacketConn, error) {
					if stale.Load() && address == leader.cfg.Listen {
						return redirected{b.Network.ClientSocket(host), udpAddress(address), udpAddress(other.cfg.Listen)}, nil
					}
					return b.Network.ClientSocket(host), nil
				}))...)
				p, s := c.Publisher("s"), must(c.Subscribe(t.Context(), "s"))(t)
				stale.Store(true)
				leader.Stop()
				leader.Boot()
				sent := p.PublishAsync(t.Context(), keyRecord("k", "v"))
				time.Sleep(5 * time.Second)
				stale.Store(false)
				must(sent.Wait(soon(t)))(t)
				must(firstRecord(soon(t), s))(t)
			})
		})
	}
}

func TestSubscriptionResumesPromptlyAfterARestart(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		b.Network.SetWeather(Weather{Delay: time.Millisecond})
		n := b.Start()
		n.Create(control.StreamSpec{Name: "s"})
		s := must(n.Connect().Subscribe(t.Context(), "s"))(t)
		silent := b.Network.NewHost() // delays the shutdown, so that the subscriber dials the old process
		n.ConnectFrom(silent)
		b.Network.CutOff(silent)
		n.Stop()
		n.Boot()
		must(n.Connect().Publisher("s").Publish(t.Context(), keyRecord("k", "v")))(t)
		must(firstRecord(timeout(t, time.Second), s))(t)
	})
}

// freezable is a connection that loses all data while frozen is set.
type freezable struct {
	net.Conn
	frozen *atomic.Bool
}

func (f freezable) Write(p []byte) (int, error) {
	if f.frozen.Load() {
		return len(p), nil
	}
	return f.Conn.Write(p)
}

func (f freezable) Read(p []byte) (int, error) {
	for {
		if n, err := f.Conn.Read(p); err != nil || !f.frozen.Load() {
			return n, err
		}
	}
}

func TestDrainReturnsAtItsDeadlineIfTheNodeIsFrozen(t *testing.T) {
	t.Run("client", func(t *testing.T) {
		drainFrozen(t, func(ctx context.Context, c *client.Client, _ *client.Consumer) error { return c.Drain(ctx) })
	})
	t.Run("consumer", func(t *testing.T) {
		drainFrozen(t, func(ctx context.Context, _ *client.Client, g *client.Consumer) error { return g.Drain(ctx) })
	})
}

func drainFrozen(t *testing.T, drain func(context.Context, *client.Client, *client.Consumer) error) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := b.Start()
		n.OverTLS()
		n.Create(control.StreamSpec{Name: "s"})
		var frozen atomic.Bool
		c := n.Connect(client.WithTCPConn(func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := b.Network.Dial(ctx, "tcp", address)
			return freezable{conn, &frozen}, err
		}))
		q := c.Queue("s")
		must(c.Subscribe(t.Context(), "s", client.Durable("d")))(t)
		g := must(q.Consume(t.Context(), "g"))(t)
		must(q.Push(t.Context(), keyRecord("k", "v")))(t)
		must(nextMessage(soon(t), g))(t)
		frozen.Store(true)
		pending := q.PushAsync(t.Context(), keyRecord("k", "v"))
		start := time.Now()
		if err := drain(timeout(t, 2*time.Second), c, g); err == nil || time.Since(start) != 2*time.Second {
			t.Errorf("Drain with a 2 s deadline = %v after %v", err, time.Since(start))
		}
		c.Close()
		if _, err := pending.Wait(soon(t)); err == nil || client.AsError(err).Class != client.Unknown {
			t.Errorf("the pending push ended with %v, want an unknown outcome", err)
		}
	})
}

func TestPublishesAreForwardedToAnUnreachableLeader(t *testing.T) {
	for name, connected := range map[string]bool{"from the start": false, "after a publish": true} {
		t.Run(name, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				x, host := startBrokers(t, b), b.Network.NewHost()
				x.create(control.PresetStream, control.LogSpec{})
				c := x.ConnectFrom(host)
				p := c.Publisher("s")
				var want uint64
				write := func(patience time.Duration) {
					t.Helper()
					if ack := must(p.Publish(timeout(t, patience), keyRecord("k", "v")))(t); ack.Offset != want {
						t.Fatalf("offset %d, want %d", ack.Offset, want)
					}
					want++
				}
				if connected {
					write(time.Second)
				}
				x.cut(host, x.leader().host())
				write(10 * time.Second)
				write(50 * time.Millisecond)
				must(c.Publisher("s", client.ProducerName("n")).LastSequence(soon(t), 0))(t)

				// The client returns to the leader, and then does not depend on the other brokers.
				b.Network.Heal()
				for range 100 {
					write(50 * time.Millisecond)
					time.Sleep(100 * time.Millisecond)
				}
				for _, n := range x.nodes {
					if n != x.leader() {
						x.cut(host, n.host())
					}
				}
				write(50 * time.Millisecond)
			})
		})
	}
}

func TestConnectionsToAFormerLeaderClose(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x, host := startBrokers(t, b), b.Network.NewHost()
		x.create(control.PresetStream, control.LogSpec{})
		var open atomic.Int64
		c := x.ConnectFrom(host, client.WithPacketConn(func(context.Context, string) (net.PacketConn, error) {
			open.Add(1)
			return counted{b.Network.ClientSocket(host), &open}, nil
		}))
		p, s := c.Publisher("s"), must(c.Subscribe(t.Context(), "s"))(t)
		must(c.LastRecord(t.Context(), "s", keyRecord("will", "v"), time.Minute))(t)
		use := func() int64 {
			must(p.Publish(soon(t), keyRecord("k", "v")))(t)
			must(firstRecord(soon(t), s))(t)
			time.Sleep(2 * time.Second)
			return open.Load()
		}
		before, generation := use(), x.shard().Generation
		must(x.api.MoveShard(t.Context(), "default", "default", "s", 0, control.MoveRequest{Leader: x.other().cfg.Cluster.Name}))(t)
		x.awaitLeaderAfter(generation)
		if after := use(); after != before {
			t.Errorf("the client has %d connections after the move, and had %d before", after, before)
		}
	})
}

// counted is a socket that counts itself until it is closed.
type counted struct {
	net.PacketConn
	open *atomic.Int64
}

func (c counted) Close() error {
	c.open.Add(-1)
	return c.PacketConn.Close()
}
