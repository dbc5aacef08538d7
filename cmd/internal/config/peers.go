// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"net"
	"strings"

	"margay.dev/controlplane"
	"margay.dev/controlplane/identity"
)

// Peers lists the nodes of a cluster. An item is HOST or HOST:PORT, optionally after NAME=. Without
// that, the node's name is the host's first label.
type Peers []string

func (p Peers) String() string { return strings.Join(p, ",") }

// UnmarshalText reads a comma-separated list.
func (p *Peers) UnmarshalText(b []byte) (err error) {
	seen := map[string]bool{}
	*p, err = parseList(b, func(item string) error {
		peer, err := parsePeer(item)
		if err != nil {
			return err
		}
		name, address := "the name "+peer.Name, "the address "+peer.Address
		for _, key := range []string{name, address} {
			if seen[key] {
				return fmt.Errorf("two peers have %s; if their hosts begin alike, write NAME=HOST", key)
			}
			seen[key] = true
		}
		return nil
	})
	return err
}

// Parsed returns the peers of a list that [Peers.UnmarshalText] has accepted.
func (p Peers) Parsed() (all []controlplane.Peer) {
	for _, item := range p {
		peer, _ := parsePeer(item)
		all = append(all, peer)
	}
	return all
}

func parsePeer(item string) (p controlplane.Peer, err error) {
	name, address, named := strings.Cut(item, "=")
	if !named {
		address = item
	}
	if address == "" {
		return p, fmt.Errorf("%.100q: want NAME=HOST", item)
	}
	if err := new(Endpoint).UnmarshalText([]byte(address)); err != nil {
		return p, err
	}
	if !named {
		host := HostOf(address)
		if net.ParseIP(host) != nil {
			return p, fmt.Errorf("%.100q has no name: write NAME=%[1]s", item)
		}
		name, _, _ = strings.Cut(host, ".")
	}
	return controlplane.Peer{Name: name, Address: address}, identity.CheckNode(name)
}

// HostOf returns the host of HOST or HOST:PORT.
func HostOf(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		return host
	}
	return strings.Trim(address, "[]")
}
