// SPDX-License-Identifier: Apache-2.0

// Package relay passes the traffic of a local cluster through emulated links.
//
//  1. A server listens on [Hidden], and advertises the same port of 127.0.0.1, where a relay listens.
//  2. For each new flow, the relay asks the kernel which server owns the sending socket. If none does,
//     the sender is one of the [Clients]. Neither side needs to know of the relay.
//  3. The flow crosses the two paths between its sender and the server.
package relay

import (
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"margay.dev/internal/netem"
)

// Clients is the name of all programs that are not servers of the network.
const Clients = "clients"

// Hidden returns the address at which a server listens behind the relay of a port.
func Hidden(port int) netip.AddrPort { return loopback(2, port) }

func public(port int) netip.AddrPort { return loopback(1, port) }

func loopback(host byte, port int) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, host}), uint16(port))
}

type route struct{ from, to string }

// Network holds the links between named servers. It is safe for concurrent use.
type Network struct {
	mu     sync.Mutex
	paths  map[route]*netem.Path // never removed, because flows keep them
	names  map[int]string        // running servers by process id
	silent map[int]bool          // by port
	cut    map[string]bool       // by sender
	native map[string][]int      // each broker's ports that have both QUIC and TLS
	// held has the time of [Network.Hold], by port.
	held      map[int]time.Time
	listeners map[int]*net.TCPListener // the latest of each port, which may be closed
}

// New returns a network without limits. It fails if the system does not report the owners of sockets.
func New() (*Network, error) {
	if err := probe(); err != nil {
		return nil, fmt.Errorf("emulate links: they need Linux with tcp_diag and udp_diag: %w", err)
	}
	return &Network{
		paths: map[route]*netem.Path{}, names: map[int]string{}, silent: map[int]bool{}, cut: map[string]bool{},
		held: map[int]time.Time{}, listeners: map[int]*net.TCPListener{}, native: map[string][]int{},
	}, nil
}

// Path returns one direction of the link between two names.
func (n *Network) Path(from, to string) *netem.Path {
	n.mu.Lock()
	defer n.mu.Unlock()
	r := route{from, to}
	if n.paths[r] == nil {
		n.paths[r] = netem.NewPath(uint64(len(n.paths)))
	}
	return n.paths[r]
}

// AddBroker names a broker and its ports that have both QUIC and TLS. Other brokers' TCP connections to
// those never learn a link's MTU. All other TCP connections do, because they have no transport to fall back on.
func (n *Network) AddBroker(name string, ports []int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.native[name] = ports
}

// betweenBrokers reports whether a flow leads from a broker to a port of [Network.AddBroker].
func (n *Network) betweenBrokers(sender, server string, port int) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.native[sender] != nil && slices.Contains(n.native[server], port)
}

// Links returns the links that are set for a sender, by receiver.
func (n *Network) Links(from string) map[string]netem.Link {
	n.mu.Lock()
	defer n.mu.Unlock()
	links := map[string]netem.Link{}
	for r, path := range n.paths {
		if l := path.Link(); r.from == from && l != (netem.Link{}) {
			links[r.to] = l
		}
	}
	return links
}

// Silence drops a port's datagrams and holds its streams, in both directions, until [Network.Heal].
// New connections get no response.
func (n *Network) Silence(port int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.silent[port] = true
	if l := n.listeners[port]; l != nil {
		setDeaf(l, true)
	}
}

// Cut drops the datagrams and holds the streams of all flows that a sender opens or has opened, in both
// directions, until [Network.Heal].
func (n *Network) Cut(sender string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cut[sender] = true
}

func (n *Network) isCut(sender string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.cut[sender]
}

// register notes a port's new listener, and silences it if the port is silent.
func (n *Network) register(port int, l *net.TCPListener) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.listeners[port] = l
	setDeaf(l, n.silent[port])
}

// Hold keeps the data that a port's current flows send to it, and [Network.Heal] delivers that data even
// if its sender has gone. New flows pass, so a retry can overtake its first attempt.
func (n *Network) Hold(port int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.held[port] = time.Now()
}

func (n *Network) holds(port int, opened time.Time) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return opened.Before(n.held[port])
}

// Silent reports whether a port is silenced.
func (n *Network) Silent(port int) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.silent[port]
}

// Heal resets all links, ends all silence, and delivers the held data.
func (n *Network) Heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.silent)
	clear(n.held)
	clear(n.cut)
	for _, l := range n.listeners {
		setDeaf(l, false)
	}
	for _, path := range n.paths {
		_ = path.Set(netem.Link{}) // it is valid
	}
}

// sender names the owner of the socket that sends from an address to a relay. A socket that is already
// closed has no owner: the lookup fails or, while TCP still delivers its data, yields [Clients].
func (n *Network) sender(network string, from netip.AddrPort, port int) (string, error) {
	inode, err := socketInode(network, from, public(port))
	if err != nil {
		return "", err
	}
	n.mu.Lock()
	names := maps.Clone(n.names)
	n.mu.Unlock()
	for pid, name := range names {
		if owns(pid, inode) {
			return name, nil
		}
	}
	return Clients, nil
}
