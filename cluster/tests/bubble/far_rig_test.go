// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"cmp"
	"context"
	"net"
	"slices"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/internal/netem"
	"margay.dev/node"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// farNode is a node whose clients share one link.
type farNode struct {
	*Node
	t        *testing.T
	link     netem.Link
	up, down *netem.Path // the link's directions for TCP
}

// overLink runs a scenario over each transport.
func overLink(t *testing.T, link netem.Link, scenario func(t *testing.T, x *farNode), with ...func(*node.Config)) {
	t.Helper()
	for _, transport := range []string{"quic", "tls"} {
		t.Run(transport, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				x := &farNode{Node: b.Start(with...), t: t, up: netem.NewPath(1), down: netem.NewPath(2)}
				if transport == "tls" {
					x.OverTLS()
				}
				x.setLink(link)
				scenario(t, x)
			})
		})
	}
}

func (x *farNode) setLink(link netem.Link) {
	x.link = link
	must(0, x.up.Set(link))(x.t)
	must(0, x.down.Set(link))(x.t)
	x.b.Network.SetWeather(Weather{Delay: link.Delay})
}

func (x *farNode) stream(name string, shards int) {
	x.Create(control.StreamSpec{Name: name, Shards: &shards})
}

func (x *farNode) connect(opts ...client.Option) *client.Client {
	host := x.b.Network.NewHost()
	if x.link.Rate > 0 {
		x.b.Network.LimitRate(host, int(x.link.Rate))
		x.b.Network.LimitRate(NodeAddress().Addr(), int(x.link.Rate))
	}
	return x.ConnectFrom(host, append([]client.Option{client.WithTCPConn(x.dialTCP)}, opts...)...)
}

// dialTCP opens a connection through the link, which takes a round trip.
func (x *farNode) dialTCP(ctx context.Context, address string) (net.Conn, error) {
	wait.Sleep(ctx, 2*x.up.Link().Delay)
	broker, err := x.b.Network.Dial(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	conn, relay := net.Pipe()
	pass := func(path *netem.Path, to, from net.Conn) {
		_ = path.Stream(context.Background(), to, from)
		_ = to.Close()
	}
	x.b.Network.running.Go(func() { pass(x.up, broker, relay) })
	x.b.Network.running.Go(func() { pass(x.down, relay, broker) })
	return conn, nil
}

func (x *farNode) tripsSince(start time.Time) float64 {
	return float64(time.Since(start)) / float64(2*x.link.Delay)
}

func medianOf[T cmp.Ordered](all []T) T { return slices.Sorted(slices.Values(all))[len(all)/2] }

func skipRecords(ctx context.Context, sub *client.Subscription, n int) error {
	for _, err := range sub.Records(ctx) {
		if n--; err != nil || n == 0 {
			return err
		}
	}
	return client.ErrClosed
}
