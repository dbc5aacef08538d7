// SPDX-License-Identifier: Apache-2.0

package node

import (
	"net"
	"net/netip"
	"slices"

	"margay.dev/controlplane"
)

// This file notices that a joined node's machine has another IP address than in its last run.

// currentHost returns the host that a joined node advertises.
//
// A saved address is replaced only if the machine had it in the last run and has lost it. Any other
// address, such as that of a NAT gateway, was chosen by the operator.
func currentHost(cfg *Config, dir *controlplane.Member) string {
	host, chosen := hostOf(dir.Address()), cfg.chosenHost()
	if chosen != "" {
		host = chosen
	}
	own, err := interfaceHosts()
	if err != nil { // some sandboxes forbid listing them
		return host
	}
	if host == dir.InterfaceHost() && !slices.Contains(own, host) {
		// The old address comes last. The route to it leads into the network that the node was in.
		now := sourceHost(slices.Concat(cfg.Membership.seeds(dir.Address()), dir.Addresses(), []string{dir.Address()}))
		if chosen != "" || now == "" {
			cfg.Logger.Warn("this machine no longer has the address that the node advertises; restart it with --advertise HOST", "address", host)
			return host
		}
		cfg.Logger.Info("this machine's address has changed; advertising the new one", "old", host, "new", now)
		host = now
	}
	if err := dir.SetHost(host, slices.Contains(own, host)); err != nil { // a full disk must not stop the node
		cfg.Logger.Warn("cannot save the node's address", "error", err)
	}
	return host
}

// interfaceHosts returns this machine's IP addresses, other than loopback.
func interfaceHosts() (hosts []string, err error) {
	addresses, err := net.InterfaceAddrs()
	for _, a := range addresses {
		if network, ok := a.(*net.IPNet); ok && !network.IP.IsLoopback() {
			hosts = append(hosts, network.IP.String())
		}
	}
	return hosts, err
}

// sourceHost returns the IP address by which this machine reaches the first of the addresses that it
// has a route to, or "". It sends nothing, and skips names, so that it never waits.
func sourceHost(addresses []string) string {
	for _, address := range addresses {
		to, err := netip.ParseAddrPort(address)
		if err != nil {
			continue
		}
		conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(to))
		if err != nil {
			continue
		}
		host := hostOf(conn.LocalAddr().String())
		_ = conn.Close() // it was never used
		if !isLoopback(host) {
			return host
		}
	}
	return ""
}

// seeds returns [Membership.Seeds] as host:port. The default port is that of the node's own instance.
func (m *Membership) seeds(own string) (addresses []string) {
	for _, seed := range m.Seeds {
		addresses = append(addresses, advertised(seed, own, ""))
	}
	return addresses
}
