// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"bytes"
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// serialHandshakes stands for a server that computes one handshake at a time, even if its client has left.
type serialHandshakes struct {
	mu          sync.Mutex
	cost        time.Duration
	count       int
	first, last time.Time // when the first handshake began, and when the last one ends
}

func (s *serialHandshakes) reset(cost time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cost, s.count = cost, 0
}

// enqueue returns when a new handshake will have been computed.
func (s *serialHandshakes) enqueue() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if s.count == 0 {
		s.first = now
	}
	s.count++
	s.last = now.Add(max(s.last.Sub(now), 0) + s.cost)
	return s.last
}

func (s *serialHandshakes) total() (count int, since time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.count, time.Since(s.first)
}

func (s *serialHandshakes) options(b *Bubble) []client.Option {
	host := b.Network.NewHost()
	return []client.Option{
		client.WithPacketConn(func(context.Context, string) (net.PacketConn, error) {
			return queuedSocket{b.Network.ClientSocket(host), s.enqueue()}, nil
		}),
		client.WithTCPConn(func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := b.Network.Dial(ctx, "tcp", address)
			if err != nil {
				return nil, err
			}
			open, end := context.WithCancel(context.Background())
			return queuedConn{conn, s.enqueue(), open, end}, nil
		}),
	}
}

// queuedSocket holds its packets back until its turn.
type queuedSocket struct {
	net.PacketConn
	turn time.Time
}

func (s queuedSocket) WriteTo(p []byte, to net.Addr) (int, error) {
	if !time.Now().Before(s.turn) {
		return s.PacketConn.WriteTo(p, to)
	}
	held := bytes.Clone(p)
	time.AfterFunc(time.Until(s.turn), func() { s.PacketConn.WriteTo(held, to) })
	return len(p), nil
}

// queuedConn receives nothing until its turn.
type queuedConn struct {
	net.Conn
	turn time.Time
	open context.Context
	end  context.CancelFunc
}

func (c queuedConn) Read(p []byte) (int, error) {
	if left := time.Until(c.turn); left > 0 {
		wait.Sleep(c.open, left)
	}
	return c.Conn.Read(p)
}

func (c queuedConn) Close() error {
	c.end()
	return c.Conn.Close()
}

func TestCrowdReturnsToASlowNodeWithoutRepeatingHandshakes(t *testing.T) {
	const crowd, work = 20, 3800 * time.Millisecond
	for _, transport := range []string{"quic", "tls"} {
		t.Run(transport, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				b.Network.SetWeather(Weather{Delay: time.Millisecond})
				n := b.Start()
				if transport == "tls" {
					n.OverTLS()
				}
				n.Create(control.StreamSpec{Name: "s"})
				var server serialHandshakes
				var subs []*client.Subscription
				subscribe := func() {
					subs = append(subs, must(n.Connect(server.options(b)...).Subscribe(t.Context(), "s"))(t))
				}
				restart := func(cost time.Duration) (handshakes int, took time.Duration) {
					time.Sleep(time.Second)
					server.reset(cost)
					n.Kill()
					n.Boot()
					must(n.Connect().Publisher("s").Publish(t.Context(), keyRecord("k", "v")))(t)
					for _, sub := range subs {
						must(firstRecord(timeout(t, time.Minute), sub))(t)
					}
					_, took = server.total()
					time.Sleep(5 * time.Second) // for the client's other connections
					handshakes, _ = server.total()
					return handshakes, took
				}

				subscribe()
				alone, _ := restart(0)
				subs[0].Close()
				subs = nil
				server.reset(0)
				for range crowd {
					subscribe()
				}
				needed := alone * crowd
				handshakes, took := restart(work / time.Duration(needed))
				t.Logf("%d handshakes in %v; one client at a time needs %d in %v", handshakes, took, needed, work)
				if handshakes > needed+alone || took > work*3/2 {
					t.Error("want no more handshakes, and at most 1.5 times as long")
				}
			})
		})
	}
}
