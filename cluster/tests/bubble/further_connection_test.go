// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"errors"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/node"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// fillBroker connects clients to the seed until it refuses one.
func fillBroker(t *testing.T, n *Node) {
	t.Helper()
	for range 200 {
		c, err := n.dial(timeout(t, time.Second), n.b.Network.NewHost())
		if errors.Is(err, code.TooMany) || errors.Is(err, code.Unavailable) {
			return
		}
		t.Cleanup(must(c, err)(t).Close)
	}
	t.Fatal("the broker refuses no client")
}

func fewConnections(c *node.Config) { c.Limits.Connections = 6 }

func TestPublishUsesTheSharedConnectionOfAFullBroker(t *testing.T) {
	// After the long silence, publishes have taken a detour and left the shared connection.
	for name, silence := range map[string]time.Duration{"brief silence": 2 * time.Second, "long silence": 6 * time.Second} {
		t.Run(name, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				x, host := startBrokers(t, b, fewConnections), b.Network.NewHost()
				x.create(control.PresetStream, control.LogSpec{})
				leader := x.leader()
				x.seed = leader.cfg.Listen
				c := x.ConnectFrom(host)
				first := c.Publisher("s")
				publish(t, first, client.Record{})
				must(c.Subscribe(t.Context(), "s"))(t)
				time.Sleep(time.Second)
				for _, n := range x.nodes {
					if n == leader || silence < 3*time.Second {
						x.seed = n.cfg.Listen
						fillBroker(t, x.Node)
					}
				}

				x.cut(host, leader.host())
				first.PublishAsync(t.Context(), client.Record{}) // its pings show the silence
				time.Sleep(time.Second)
				second := c.Publisher("s")
				result := second.PublishAsync(t.Context(), client.Record{})
				time.Sleep(silence - time.Second)
				b.Network.Heal()
				must(result.Wait(timeout(t, 5*time.Second)))(t)

				time.Sleep(10 * time.Second)
				for _, n := range x.nodes {
					if n != leader {
						x.cut(host, n.host())
					}
				}
				must(c.Publisher("s").Publish(timeout(t, 5*time.Second), client.Record{}))(t)
			})
		})
	}
}

func TestSubscriptionsUseTheSharedConnectionOfAFullBroker(t *testing.T) {
	for name, tc := range map[string]struct {
		limit         func(*node.Config)
		tls           bool
		subscriptions int
	}{
		"connections over QUIC": {fewConnections, false, 100},
		"connections over TLS":  {fewConnections, true, 100},
		// Lanes beyond 64 need a socket each, and a sixteenth of the sockets is left for them.
		"sockets": {func(c *node.Config) { c.Session.MaxSockets = 96 }, true, 64},
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				n := b.Start(tc.limit)
				if tc.tls {
					n.OverTLS()
				}
				n.createLog(control.PresetStream, "s", 1)
				c := n.Connect()
				p := c.Publisher("s")
				publish(t, p, client.Record{})
				fillBroker(t, n)

				ctx := timeout(t, 3*time.Second) // they do not each wait for a dial
				subs := make([]*client.Subscription, tc.subscriptions)
				for i := range subs {
					subs[i] = must(c.Subscribe(ctx, "s"))(t)
				}
				publish(t, p, client.Record{})
				for _, sub := range subs {
					must(firstRecord(soon(t), sub))(t)
				}
			})
		})
	}
}
