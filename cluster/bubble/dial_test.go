// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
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
