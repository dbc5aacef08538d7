// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"fmt"
	"net"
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

// slowDials delays each new connection of a client.
func slowDials(b *Bubble, delay time.Duration) client.Option {
	host := b.Network.NewHost()
	return client.WithPacketConn(func(ctx context.Context, _ string) (net.PacketConn, error) {
		if !wait.Sleep(ctx, delay) {
			return nil, ctx.Err()
		}
		return b.Network.ClientSocket(host), nil
	})
}

// A consumer soon tries another broker, but must wait longer if all of them are slow.
func TestConsumerStartsInAClusterWithSlowHandshakes(t *testing.T) {
	for _, delay := range []time.Duration{2500 * time.Millisecond, 5 * time.Second} {
		t.Run(delay.String(), func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				x := startBrokers(t, b)
				x.createSpread(control.PresetQueue)
				near := x.Connect().Queue("s")
				const messages = 9
				for i := range messages {
					must(near.Push(soon(t), keyRecord(fmt.Sprint(i), "v")))(t)
				}
				ctx := timeout(t, 5*time.Minute)
				workers := must(x.Connect(slowDials(b, delay)).Queue("s").Consume(ctx, "g"))(t)
				for range messages {
					m := must(nextMessage(ctx, workers))(t)
					must(0, m.Ack(ctx))(t)
				}
			})
		})
	}
}
