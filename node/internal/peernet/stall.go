// SPDX-License-Identifier: Apache-2.0

package peernet

import (
	"slices"
	"sync"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
)

// AvoidTLS makes later dials of a broker prefer QUIC, because a link over TLS has stalled. It also ends the
// TLS connections to that broker's client port. They take the same path, and have no check of their own.
func (p *Network) AvoidTLS(node string) {
	stored, known := p.dialed.Load(node)
	if !known {
		return
	}
	to := stored.(brokerapi.Node)
	p.memory.NoteStall(to.PeerAddress)
	for _, conn := range p.forwarding.take(to.Address) {
		session.Abandon(conn, code.Unavailable, "the link between the brokers stalls over TCP") // its owner closes it
	}
}

// tlsConns holds the results of [Network.DialClient] that use TLS. The zero value is ready, and is safe for
// concurrent use.
type tlsConns struct {
	mu        sync.Mutex
	byAddress map[string][]session.Conn
}

// add also forgets the address's connections that have ended.
func (c *tlsConns) add(address string, conn session.Conn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byAddress == nil {
		c.byAddress = map[string][]session.Conn{}
	}
	open := slices.DeleteFunc(c.byAddress[address], func(conn session.Conn) bool { return conn.Err() != nil })
	c.byAddress[address] = append(open, conn)
}

// take removes and returns the connections to an address.
func (c *tlsConns) take(address string) []session.Conn {
	c.mu.Lock()
	defer c.mu.Unlock()
	conns := c.byAddress[address]
	delete(c.byAddress, address)
	return conns
}
