// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"net"
	"net/netip"
	"syscall"
	"time"

	"margay.dev/wire/wait"
)

// This file holds the TCP connections from a host to the native ports of brokers, which are the ports
// that also have QUIC. They cross the same cuts, weather, MTU and downlinks as packets, so that a
// scenario means the same over either transport.

const (
	// synInterval is how soon TCP repeats a dial's lost packet.
	synInterval = time.Second
	// minRecovery is the time to detect and repeat a lost segment on a path with little delay.
	minRecovery = 10 * time.Millisecond
	maxRetries  = 15 // as in Linux
	tcpHeaders  = 52 // bytes of IPv4, and of TCP with timestamps
)

// firewall is what happens to those connections.
type firewall int

const (
	admitTCP firewall = iota
	dropTCP
	refuseTCP
)

// FilterTCP drops the TCP traffic from hosts to the brokers' peer and client ports, until Heal.
func (n *Network) FilterTCP() { n.setFirewall(dropTCP) }

// RefuseTCP refuses new TCP connections from hosts to the brokers' peer and client ports, until Heal.
func (n *Network) RefuseTCP() { n.setFirewall(refuseTCP) }

func (n *Network) setFirewall(f firewall) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.firewall = f
}

func (n *Network) isNative(address string) bool {
	at, err := netip.ParseAddrPort(address)
	n.mu.Lock()
	defer n.mu.Unlock()
	return err == nil && n.native[at]
}

// dialFrom is [Network.Dial] for a broker or a client on a host.
func (n *Network) dialFrom(ctx context.Context, from netip.Addr, network, address string) (net.Conn, error) {
	if !n.isNative(address) {
		return n.Dial(ctx, network, address)
	}
	to := netip.MustParseAddrPort(address).Addr()
	for {
		n.mu.Lock()
		lost := n.stalls(from, to) || n.stalls(to, from)
		refused, pause := n.firewall == refuseTCP || n.dialerAt(from).dead, 2*n.weather.Delay
		n.mu.Unlock()
		if lost {
			pause = synInterval
		}
		switch {
		case !wait.Sleep(ctx, pause):
			return nil, &net.OpError{Op: "dial", Net: network, Err: ctx.Err()}
		case lost:
			continue
		case refused:
			return nil, &net.OpError{Op: "dial", Net: network, Err: syscall.ECONNREFUSED}
		}
		return n.connect(ctx, network, address, func(listener net.Addr) (near, far net.Conn) {
			near, nearSide := net.Pipe()
			far, farSide := net.Pipe()
			n.noteDialed(from, near)
			n.forward(nearSide, farSide, n.between(from, to))
			n.forward(farSide, nearSide, n.between(to, from))
			caller := net.TCPAddrFromAddrPort(n.freePort(from))
			return tcpConn{near, caller, listener}, tcpConn{far, listener, caller}
		})
	}
}

// dialer is the dialing side of the broker on a host. Network.mu guards it.
type dialer struct {
	open []net.Conn
	dead bool
}

// dialerAt is called with mu held.
func (n *Network) dialerAt(host netip.Addr) *dialer {
	if n.dialers[host] == nil {
		n.dialers[host] = &dialer{}
	}
	return n.dialers[host]
}

func (n *Network) noteDialed(from netip.Addr, c net.Conn) {
	n.mu.Lock()
	defer n.mu.Unlock()
	d := n.dialerAt(from)
	if d.dead {
		_ = c.Close() // never fails
		return
	}
	d.open = append(d.open, c)
}

// killDialer closes the connections that a host's broker has dialed, as the death of its process does. It
// refuses further ones until revive is called. Otherwise the stopping broker would hand over its shards.
func (n *Network) killDialer(host netip.Addr) (revive func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	d := n.dialerAt(host)
	for _, c := range d.open {
		_ = c.Close() // never fails
	}
	d.open, d.dead = nil, true
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		d.dead = false
	}
}

// stalls reports whether TCP's packets are lost in one direction. It is called with mu held.
func (n *Network) stalls(from, to netip.Addr) bool { return n.isCut(from, to) || n.firewall == dropTCP }

// drawDelay returns the time that the weather gives a chunk of a TCP connection. Each loss costs a round
// trip. It is called with mu held.
func (n *Network) drawDelay() time.Duration {
	w := n.weather
	delay := w.Delay
	if w.Jitter > 0 {
		delay += time.Duration(n.rng.Int64N(int64(w.Jitter)))
	}
	for retries := 0; w.Loss > 0 && retries < maxRetries && n.rng.Float64() < w.Loss; retries++ {
		delay += max(minRecovery, 2*w.Delay)
	}
	return delay
}

// between returns the course from one host to another.
func (n *Network) between(from, to netip.Addr) course {
	delay := func(bytes int) time.Duration {
		n.mu.Lock()
		defer n.mu.Unlock()
		transit := n.drawDelay() + n.distances[cut{from, to}]
		if link := n.downlinks[to]; link != nil && from != to {
			return transit + link.occupy(bytes)
		}
		return transit
	}
	await := func(bytes int) {
		for n.life.Err() == nil {
			n.mu.Lock()
			stalled, changed := n.stalls(from, to) || n.exceedsMTU(bytes+tcpHeaders), n.changed
			n.mu.Unlock()
			if !stalled {
				return
			}
			select {
			case <-changed:
			case <-n.life.Done():
			}
		}
	}
	return course{delay, await}
}
