// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/node"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// tunnel is a network that silently drops packets above its MTU.
type tunnel struct {
	*Network
	// kernel carries no traffic. quic-go probes for the MTU only if it can set a real socket's options.
	kernel                    syscall.Conn
	delay                     time.Duration
	loss                      float64
	mtu, sent, dropped, dials atomic.Int64
	// dropEvery, if it is positive, also drops one in so many of the large packets that fit.
	dropEvery, large atomic.Int64
}

// drops reports whether a packet is lost because of its size.
func (n *tunnel) drops(size int) bool {
	if int64(size+packetHeaders) > n.mtu.Load() {
		return true
	}
	every := n.dropEvery.Load()
	return every > 0 && size > 1200 && n.large.Add(1)%every == 0
}

type tunnelSocket struct {
	net.PacketConn
	syscall.Conn
	tunnel *tunnel
}

func (n *tunnel) ListenPacket(ctx context.Context, network, address string) (net.PacketConn, error) {
	pc, err := n.Network.ListenPacket(ctx, network, address)
	return tunnelSocket{pc, n.kernel, n}, err
}

func (n *tunnel) clientSocket(context.Context, string) (net.PacketConn, error) {
	n.dials.Add(1)
	return tunnelSocket{n.ClientSocket(n.NewHost()), n.kernel, n}, nil
}

func (s tunnelSocket) WriteTo(p []byte, to net.Addr) (int, error) {
	if s.tunnel.drops(len(p)) {
		s.tunnel.dropped.Add(1)
		return len(p), nil
	}
	// A connection recognizes acknowledgements by its round-trip time, which is never constant on a real path.
	s.tunnel.SetWeather(Weather{Delay: s.tunnel.delay + time.Duration(s.tunnel.sent.Add(1)), Loss: s.tunnel.loss})
	return s.PacketConn.WriteTo(p, to)
}

func TestClientStallsBrieflyWhenTheMTUFalls(t *testing.T) {
	kernel := must(net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)}))(t)
	defer kernel.Close()
	const ms = time.Millisecond
	delays, sizes := []time.Duration{ms / 10, 75 * ms, 10 * ms, 40 * ms, 60 * ms}, []int{1300, 200_000, 4000}
	chatters := []time.Duration{700 * ms, 20 * ms, 300 * ms, time.Hour, 4 * ms}
	if testing.Short() {
		delays, sizes, chatters = delays[:2], sizes[:2], chatters[:2]
	}
	for _, delay := range delays {
		for _, size := range sizes {
			for _, chatter := range chatters {
				t.Run(fmt.Sprint(size, " bytes at ", delay, ", small ones every ", chatter), func(t *testing.T) {
					Run(t, 1, func(t *testing.T, b *Bubble) {
						narrowPath(t, b, &tunnel{Network: b.Network, kernel: kernel, delay: delay}, size, chatter)
					})
				})
			}
		}
	}
}

// narrowPath times a publish and its delivery after the MTU has fallen.
func narrowPath(t *testing.T, b *Bubble, path *tunnel, size int, chatter time.Duration) {
	path.mtu.Store(1500)
	n := b.Start(func(c *node.Config) { c.Sockets = path })
	n.Create(control.StreamSpec{Name: "s"})
	c := n.Connect(client.WithPacketConn(path.clientSocket))
	p, sub := c.Publisher("s"), must(c.Subscribe(t.Context(), "s"))(t)
	pass := func(size int) (published, delivered time.Duration) {
		start := time.Now()
		must(p.Publish(t.Context(), client.Record{Value: make([]byte, size)}))(t)
		published = time.Since(start)
		must(0, skipRecords(timeout(t, time.Minute), sub, 1))(t)
		return published, time.Since(start) - published
	}
	pass(size)
	for range 50 { // the connections discover the MTU
		pass(2000)
	}
	time.Sleep(time.Duration(size%7) * 370 * time.Millisecond) // varies the phase of the keepalives
	n.Create(control.StreamSpec{Name: "small"})
	small := c.Publisher("small")
	b.Network.running.Go(func() {
		for wait.Sleep(t.Context(), chatter) {
			small.PublishAsync(t.Context(), client.Record{})
		}
	})
	path.mtu.Store(1340)
	published, delivered := pass(size)
	t.Logf("published after %v, and delivered after another %v", published, delivered)
	if path.dropped.Load() == 0 || published+delivered > 6*time.Second {
		t.Errorf("%d packets were dropped; want some, and a stall of at most 6s", path.dropped.Load())
	}
	time.Sleep(2 * time.Second)
	dials := path.dials.Load()
	time.Sleep(10 * time.Second)
	if path.dials.Load() != dials {
		t.Error("the lost MTU probes of a new connection were taken for another fall")
	}
}

// A connection samples its traffic twice a second. If each burst leaves just before a sample, no sample
// has both the large packets and their acknowledgement.
func TestPeriodicBurstsAreNotTakenForAFallenMTU(t *testing.T) {
	kernel := must(net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)}))(t)
	defer kernel.Close()
	const ms = time.Millisecond
	// The bursts must not saturate the path: a backlog makes large batches, which get their own connection.
	delays, sizes := []time.Duration{40 * ms, 75 * ms, 150 * ms}, []int{6000, 2500, 15_000}
	if testing.Short() {
		delays, sizes = delays[:1], sizes[:1]
	}
	for _, delay := range delays {
		for _, size := range sizes {
			for _, loss := range []float64{0, 0.005} {
				t.Run(fmt.Sprint(size, " bytes at ", delay, " with loss ", loss), func(t *testing.T) {
					Run(t, 1, func(t *testing.T, b *Bubble) {
						sendBursts(t, b, &tunnel{Network: b.Network, kernel: kernel, delay: delay, loss: loss}, size)
					})
				})
			}
		}
	}
}

// sendBursts publishes about once a second over a healthy path, and wants no new connection.
func sendBursts(t *testing.T, b *Bubble, path *tunnel, size int) {
	path.mtu.Store(1500)
	n := b.Start(func(c *node.Config) { c.Sockets = path })
	n.Create(control.StreamSpec{Name: "s"})
	p := n.Connect(client.WithPacketConn(path.clientSocket)).Publisher("s")
	rec := client.Record{Value: make([]byte, size)}
	publish(t, p, rec)
	dials := path.dials.Load()
	for range 60 {
		p.PublishAsync(t.Context(), rec)
		time.Sleep(990 * time.Millisecond) // drifts through every phase of the samples
	}
	must(0, p.Flush(timeout(t, time.Minute)))(t)
	if redials := path.dials.Load() - dials; redials != 0 {
		t.Errorf("the client dialed %d more times", redials)
	}
}

// A policer or a noisy radio link loses some large packets and no small ones. Most large ones still arrive.
func TestSomeLostLargePacketsAreNotTakenForAFallenMTU(t *testing.T) {
	kernel := must(net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)}))(t)
	defer kernel.Close()
	for _, every := range []int64{5, 10} {
		t.Run(fmt.Sprint("one in ", every), func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				loseSomeLargePackets(t, b, &tunnel{Network: b.Network, kernel: kernel, delay: time.Millisecond}, every)
			})
		})
	}
}

// loseSomeLargePackets publishes many small records and a few large ones, and wants no new connection.
func loseSomeLargePackets(t *testing.T, b *Bubble, path *tunnel, every int64) {
	path.mtu.Store(1500)
	n := b.Start(func(c *node.Config) { c.Sockets = path })
	n.Create(control.StreamSpec{Name: "s"})
	p := n.Connect(client.WithPacketConn(path.clientSocket)).Publisher("s")
	large := client.Record{Value: make([]byte, 6000)}
	for range 50 { // the connection discovers the MTU
		publish(t, p, large)
	}
	dials := path.dials.Load()
	path.dropEvery.Store(every)
	for range 80 {
		p.PublishAsync(t.Context(), large)
		for range 50 {
			time.Sleep(2 * time.Millisecond)
			p.PublishAsync(t.Context(), client.Record{})
		}
	}
	must(0, p.Flush(timeout(t, time.Minute)))(t)
	if redials := path.dials.Load() - dials; redials != 0 || path.dropped.Load() < 30 {
		t.Errorf("after %d dropped packets, the client dialed %d more times", path.dropped.Load(), redials)
	}
}
