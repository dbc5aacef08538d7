// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/node"
	"margay.dev/wire/control"
)

// A promoted or restored node has its own key for stateless resets.
func TestClientReturnsPromptlyToANodeWithAnotherResetKey(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		b.Network.SetWeather(Weather{Delay: time.Millisecond})
		n := b.Start()
		n.Create(control.StreamSpec{Name: "s"})
		c := n.Connect()
		s := must(c.Subscribe(t.Context(), "s"))(t)
		time.Sleep(time.Second)
		n.Kill()
		if err := os.Remove(filepath.Join(n.cfg.Dir, "reset.key")); err != nil {
			t.Fatal(err)
		}
		n.Boot()
		must(c.Info(timeout(t, time.Second), "s"))(t)
		must(c.Publisher("s").Publish(timeout(t, time.Second), keyRecord("k", "v")))(t)
		must(firstRecord(timeout(t, 4*time.Second), s))(t) // an idle connection notices at its next ping
	})
}

func TestClientLeavesAClusterThatOneNodeHasReplaced(t *testing.T) {
	for seed := range uint64(6) { // the client's first connection varies
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			Run(t, seed, func(t *testing.T, b *Bubble) {
				x := startBrokers(t, b)
				x.create(control.PresetCache, control.LogSpec{})
				var api atomic.Pointer[control.Client]
				api.Store(x.api)
				x.seed = "10.0.0.2:7420,10.0.0.3:7420,10.0.0.4:7420"
				c := x.Connect(
					client.WithTLSConfig(&tls.Config{InsecureSkipVerify: true}), // a real copy has the same CA
					client.WithTokenSource(func(ctx context.Context) (string, time.Time, error) {
						token, err := api.Load().Exchange(ctx)
						return token.Token, token.ExpiresAt, err
					}))
				cache := c.Cache("s")
				must(cache.Put(t.Context(), "k", []byte("old")))(t)
				must(cache.Get(t.Context(), "k"))(t)
				s := must(c.Subscribe(t.Context(), "s"))(t)
				time.Sleep(time.Second)
				taken := x.other().cfg.Listen // the leader's address stays silent
				for _, n := range x.nodes {
					b.Network.CutOff(n.host()) // so that no broker says goodbye, or elects a leader
				}
				for _, n := range x.nodes {
					n.Kill()
				}
				b.Network.Heal()

				single := b.Start(func(c *node.Config) { c.Listen = taken })
				single.seed = taken
				api.Store(single.API())
				must(single.API().Logs(control.PresetCache).Create(t.Context(), "default", "default", control.LogSpec{Name: "s"}))(t)
				must(single.Connect().Cache("s").Put(t.Context(), "k", []byte("new")))(t)
				began := time.Now()
				must(c.Info(timeout(t, time.Minute), "s"))(t) // on the first connection
				if e := must(cache.Get(timeout(t, time.Minute), "k"))(t); string(e.Value) != "new" || time.Since(began) > 10*time.Second {
					t.Errorf("got %q after %v", e.Value, time.Since(began))
				}
				// The new node's cache has another id, so the subscription ends once it reaches that node.
				if _, err := firstRecord(timeout(t, time.Minute), s); time.Since(began) > 10*time.Second {
					t.Errorf("the subscription has waited for %v: %v", time.Since(began), err)
				}
			})
		})
	}
}

// Anyone can send a packet that looks like another server's reset. Claims and last wills end with a connection.
func TestStrayPacketsEndNoConnection(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		b.Network.SetWeather(Weather{Delay: time.Millisecond})
		n, host := b.Start(), b.Network.NewHost()
		n.Create(control.StreamSpec{Name: "s"})
		sockets := make(chan net.PacketConn, 100)
		c := n.ConnectFrom(host, client.WithPacketConn(func(context.Context, string) (net.PacketConn, error) {
			socket := b.Network.ClientSocket(host)
			sockets <- socket
			return socket, nil
		}))
		first, other := <-sockets, b.Network.ClientSocket(b.Network.NewHost())
		defer other.Close()
		stray := func() {
			must(other.WriteTo(append([]byte{0x40}, make([]byte, 41)...), first.LocalAddr()))(t)
		}
		stray()
		time.Sleep(5 * time.Second)
		if len(sockets) != 0 {
			t.Errorf("a connection that responds has caused %d dials", len(sockets))
		}

		b.Network.Cut(n.host(), host)
		stray()
		time.Sleep(10 * time.Second)
		b.Network.Heal()
		dials := len(sockets)
		must(c.Info(timeout(t, 15*time.Second), "s"))(t)
		if dials != 1 || len(sockets) != dials {
			t.Errorf("got %d dials during a partition and %d after it, want 1 and none", dials, len(sockets)-dials)
		}
	})
}
