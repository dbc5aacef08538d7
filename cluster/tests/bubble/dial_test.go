// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

func TestAllWorkOfAClientSharesOneBackoff(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := b.Start()
		n.OverTLS()
		n.Create(control.StreamSpec{Name: "s"})
		var dials atomic.Int64
		c := n.Connect(client.WithTCPConn(func(ctx context.Context, address string) (net.Conn, error) {
			dials.Add(1)
			return b.Network.Dial(ctx, "tcp", address)
		}))
		q := c.Queue("s")
		sub := must(c.Subscribe(t.Context(), "s"))(t)
		must(q.Consume(t.Context(), "g"))(t)

		n.Kill()
		q.PushAsync(t.Context(), keyRecord("k", "v"))
		time.Sleep(4 * time.Second) // the backoff reaches its cap
		before := dials.Load()
		const outage = 40 // seconds; the mean pause is half of one
		time.Sleep(outage * time.Second)
		if got := dials.Load() - before; got > 3*outage {
			t.Errorf("%d dials in %d s, want about %d", got, outage, 2*outage)
		}

		n.Boot()
		booted := time.Now()
		must(firstRecord(soon(t), sub))(t)
		if took := time.Since(booted); took > 1200*time.Millisecond {
			t.Errorf("the client took %v to return", took)
		}
	})
}

// slowDials delays each new socket of a client, except those to addresses that it refuses.
type slowDials struct {
	delay   time.Duration
	fast    atomic.Bool  // suspends the delay
	refused atomic.Value // an address
}

func (s *slowDials) wait(ctx context.Context, address string) error {
	if s.refused.Load() == address {
		return errors.New("no route to host")
	}
	if !s.fast.Load() && !wait.Sleep(ctx, s.delay) {
		return ctx.Err()
	}
	return nil
}

func (s *slowDials) options(b *Bubble) []client.Option {
	host := b.Network.NewHost()
	return []client.Option{
		client.WithPacketConn(func(ctx context.Context, address string) (net.PacketConn, error) {
			if err := s.wait(ctx, address); err != nil {
				return nil, err
			}
			return b.Network.ClientSocket(host), nil
		}),
		client.WithTCPConn(func(ctx context.Context, address string) (net.Conn, error) {
			if err := s.wait(ctx, address); err != nil {
				return nil, err
			}
			return b.Network.Dial(ctx, "tcp", address)
		}),
	}
}

// withSlowHandshakes runs test in a cluster, over each transport. A session over TLS needs two sockets.
func withSlowHandshakes(t *testing.T, test func(*testing.T, *brokers, *slowDials)) {
	for transport, delay := range map[string]time.Duration{"quic": 5 * time.Second, "tls": 3500 * time.Millisecond} {
		t.Run(transport, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				x := startBrokers(t, b)
				if transport == "tls" {
					x.OverTLS()
				}
				test(t, x, &slowDials{delay: delay})
			})
		})
	}
}

func TestConsumerStartsAfterHandshakesBecomeSlow(t *testing.T) {
	withSlowHandshakes(t, func(t *testing.T, x *brokers, dials *slowDials) {
		x.createSpread(control.PresetQueue)
		must(x.Connect().Queue("s").Push(t.Context(), keyRecord("k", "v")))(t)
		dials.fast.Store(true)
		c := x.Connect(dials.options(x.b)...)
		dials.fast.Store(false)
		workers := must(c.Queue("s").Consume(timeout(t, 2*time.Minute), "g"))(t)
		for m, err := range workers.Messages(timeout(t, time.Minute)) {
			must(0, must(m, err)(t).Ack(t.Context()))(t)
			return
		}
		t.Error("the message did not arrive")
	})
}

func TestConsumerReachesAddedShardsDespiteSlowHandshakes(t *testing.T) {
	withSlowHandshakes(t, func(t *testing.T, x *brokers, dials *slowDials) {
		const shards, messages = 3, 30
		x.create(control.PresetStream, control.LogSpec{Shards: new(1), Replicas: new(1)})
		dials.fast.Store(true)
		workers := must(x.Connect(dials.options(x.b)...).Queue("s").Consume(t.Context(), "g"))(t)
		dials.fast.Store(false)

		grow := control.LogPatch{Shards: new(shards), MoveKeys: true}
		must(x.api.Logs(control.PresetStream).Update(t.Context(), "default", "default", "s", 0, grow))(t)
		// Only push here. A query would create the group in the added shards, which is the consumer's job.
		q := x.Connect().Queue("s")
		for i := range messages {
			must(q.Push(t.Context(), keyRecord(strconv.Itoa(i), "v")))(t)
		}

		reached := map[uint32]bool{}
		for m, err := range workers.Messages(timeout(t, 2*time.Minute)) {
			must(0, must(m, err)(t).Ack(t.Context()))(t)
			reached[m.Shard] = true
			if len(reached) == shards {
				return
			}
		}
		t.Errorf("messages arrived from %d shards, want %d", len(reached), shards)
	})
}

func TestDefaultDeadlinesAllowSlowHandshakesOverQUIC(t *testing.T) {
	for name, start := range map[string]func(*testing.T, *client.Client){
		"Subscribe": func(t *testing.T, c *client.Client) { must(c.Subscribe(t.Context(), "s"))(t) },
		"Consume":   func(t *testing.T, c *client.Client) { must(c.Queue("s").Consume(t.Context(), "g"))(t) },
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				x := startBrokers(t, b)
				x.createSpread(control.PresetQueue)
				dials := &slowDials{delay: 5 * time.Second}
				start(t, x.Connect(dials.options(b)...))
			})
		})
	}
}

func TestSubscriberFailsOverDespiteSlowHandshakes(t *testing.T) {
	withSlowHandshakes(t, func(t *testing.T, x *brokers, dials *slowDials) {
		x.create(control.PresetStream, control.LogSpec{})
		x.seed = x.other().cfg.Listen
		c := x.Connect(dials.options(x.b)...)
		sub := must(c.Subscribe(timeout(t, time.Minute), "s"))(t)
		x.leader().Kill()
		must(x.Connect().Publisher("s").Publish(t.Context(), keyRecord("k", "v")))(t)
		must(firstRecord(timeout(t, time.Minute), sub))(t)
	})
}

func TestPublisherForwardsDespiteSlowHandshakes(t *testing.T) {
	withSlowHandshakes(t, func(t *testing.T, x *brokers, dials *slowDials) {
		x.create(control.PresetStream, control.LogSpec{})
		x.seed = x.other().cfg.Listen
		dials.refused.Store(x.leader().cfg.Listen)
		c := x.Connect(dials.options(x.b)...)
		p := c.Publisher("s", client.WithDeliveryTimeout(2*time.Minute))
		must(p.Publish(t.Context(), keyRecord("k", "v")))(t)
	})
}

func TestSlowHandshakesReportAnUntrustedCertificate(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x, host := startBrokers(t, b), b.Network.NewHost()
		delays := map[string]time.Duration{} // each seed fails in another round
		for name, seconds := range map[string]int{"b1": 3, "b2": 5, "b3": 7} {
			delays[x.nodes[name].cfg.Listen] = time.Duration(seconds) * time.Second
		}
		sockets := client.WithPacketConn(func(ctx context.Context, address string) (net.PacketConn, error) {
			if !wait.Sleep(ctx, delays[address]) {
				return nil, ctx.Err()
			}
			return b.Network.ClientSocket(host), nil
		})
		seeds := x.scheme + strings.Join(slices.Collect(maps.Keys(delays)), ",")
		distrust := client.WithTLSConfig(&tls.Config{RootCAs: x509.NewCertPool()})
		_, err := client.Connect(timeout(t, 15*time.Second), seeds, sockets, distrust)
		if err == nil || !strings.Contains(err.Error(), "certificate") || errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Connect returned %v, want an error about the certificate before the deadline", err)
		}
	})
}

func TestSlowHandshakeReportsARetryableCause(t *testing.T) {
	Run(t, 1, func(t *testing.T, _ *Bubble) {
		const cause = "no route to host"
		_, err := client.Connect(t.Context(), "margay://"+address, client.WithPacketConn(func(ctx context.Context, _ string) (net.PacketConn, error) {
			wait.Sleep(ctx, 3*time.Second)
			return nil, cmp.Or(ctx.Err(), errors.New(cause))
		}))
		if err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("Connect returned %v, want %q", err, cause)
		}
	})
}

func TestSlowHandshakeWaitsBrieflyForTheNextCaller(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := b.Start()
		n.Create(control.StreamSpec{Name: "s"})
		dials := &slowDials{delay: 5 * time.Second}
		c := n.Connect(dials.options(b)...)
		n.Kill()
		n.Boot()
		time.Sleep(time.Minute) // the client notices the restart, and has no reason to dial
		for _, step := range []struct {
			pause     time.Duration
			connected bool
		}{{0, false}, {time.Minute, false}, {dials.delay, true}} {
			time.Sleep(step.pause)
			if _, err := c.Subscribe(timeout(t, time.Second), "s"); (err == nil) != step.connected {
				t.Fatalf("after %v, Subscribe returned %v; want connected = %t", step.pause, err, step.connected)
			}
		}
	})
}

func TestDialTimeoutAdmitsSlowerHandshakes(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n, host := b.Start(), b.Network.NewHost()
		n.Create(control.StreamSpec{Name: "s"})
		slow := (&slowDials{delay: 12 * time.Second}).options(b)
		if c, err := n.dial(timeout(t, time.Minute), host, slow...); err == nil {
			c.Close()
			t.Error("a handshake outlasted the default dial timeout")
		}
		c := n.Connect(append(slow, client.WithDialTimeout(15*time.Second))...)
		must(c.Publisher("s").Publish(timeout(t, 13*time.Second), keyRecord("k", "v")))(t)
	})
}
