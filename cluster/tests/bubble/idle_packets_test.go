// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
)

// delayedAck is how long TCP waits for data with which to acknowledge a segment.
const delayedAck = 40 * time.Millisecond

// packetCounts counts a client's packets in both directions, by the broker's address.
type packetCounts struct {
	mu       sync.Mutex
	byBroker map[string]int
}

func (p *packetCounts) add(broker string, n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.byBroker[broker] += n
}

// take returns the counts, and starts again.
func (p *packetCounts) take() map[string]int {
	p.mu.Lock()
	defer p.mu.Unlock()
	counts := p.byBroker
	p.byBroker = map[string]int{}
	return counts
}

// options makes a client use sockets that count.
func (p *packetCounts) options(n *Network) []client.Option {
	at := n.NewHost()
	return []client.Option{
		client.WithPacketConn(func(context.Context, string) (net.PacketConn, error) {
			return countedUDP{n.ClientSocket(at), p}, nil
		}),
		client.WithTCPConn(func(ctx context.Context, address string) (net.Conn, error) {
			c, err := n.Dial(ctx, "tcp", address)
			if err != nil {
				return nil, err
			}
			return &countedTCP{Conn: c, counts: p, broker: address}, nil
		}),
	}
}

type countedUDP struct {
	net.PacketConn
	counts *packetCounts
}

func (c countedUDP) ReadFrom(b []byte) (int, net.Addr, error) {
	n, from, err := c.PacketConn.ReadFrom(b)
	if err == nil {
		c.counts.add(from.String(), 1)
	}
	return n, from, err
}

func (c countedUDP) WriteTo(b []byte, to net.Addr) (int, error) {
	c.counts.add(to.String(), 1)
	return c.PacketConn.WriteTo(b, to)
}

// countedTCP counts each read and write as a segment. It adds one for each exchange, whose last segment TCP
// would acknowledge with a packet of its own.
type countedTCP struct {
	net.Conn
	counts *packetCounts
	broker string

	mu   sync.Mutex
	last time.Time // when the latest segment passed
}

func (c *countedTCP) segment() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.counts.add(c.broker, 1)
	if time.Since(c.last) > delayedAck {
		c.counts.add(c.broker, 1)
	}
	c.last = time.Now()
}

func (c *countedTCP) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.segment()
	}
	return n, err
}

func (c *countedTCP) Write(b []byte) (int, error) {
	c.segment()
	return c.Conn.Write(b)
}

// A ping every 3 s, its response and the acknowledgement of that are 60 packets a minute.
func TestIdleClientCausesFewPackets(t *testing.T) {
	const most = 65
	for _, transport := range []string{"quic", "tls"} {
		t.Run(transport, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				x := startBrokers(t, b)
				if transport == "tls" {
					x.OverTLS()
				}
				counts := &packetCounts{byBroker: map[string]int{}}
				s := startService(x, counts.options(b.Network)...)
				time.Sleep(20 * time.Second) // for the cursor's commit, and the last positions
				counts.take()
				time.Sleep(time.Minute)
				idle := counts.take()
				t.Log(idle)
				for broker, n := range idle {
					if n > most {
						t.Errorf("%d packets in an idle minute to and from %s, want at most %d", n, broker, most)
					}
				}
				if len(idle) != len(x.nodes) {
					t.Errorf("counted %v, want packets of every broker", idle)
				}
				s.work()
			})
		})
	}
}
