// SPDX-License-Identifier: Apache-2.0

package role

import (
	"cmp"
	"net"
	"slices"

	"margay.dev/node/internal/hostport"
)

// This file notices that a joined node's machine has another IP address than in its last run.

// currentHost returns the host that a joined node advertises.
//
// A saved address is replaced only if the machine had it in the last run and has lost it. Any other
// address, such as that of a NAT gateway, was chosen by the operator.
func (j *Joined) currentHost() string {
	cfg := &j.node.Config
	dir := j.dir
	chosen := j.cfg.ChosenHost(cfg)
	host := cmp.Or(chosen, hostport.Host(dir.Address()))
	own, err := ownNetworks()
	if err != nil { // some sandboxes forbid listing them
		return host
	}
	if host == dir.InterfaceHost() && !own.has(host) {
		now := own.near(slices.Concat([]string{host}, j.cfg.Seeds))
		if chosen != "" || now == "" {
			cfg.Logger.Warn("this machine does not have the address that the node advertises; if it has moved, restart it with --advertise HOST", "address", host)
			return host
		}
		cfg.Logger.Info("this machine's address has changed; advertising the new one", "old", host, "new", now)
		host = now
	}
	if err := dir.SetHost(host, own.has(host)); err != nil { // a full disk must not stop the node
		cfg.Logger.Warn("cannot save the node's address", "error", err)
	}
	return host
}

// networks are a machine's IP addresses with their subnets, other than loopback.
type networks []*net.IPNet

func ownNetworks() (own networks, err error) {
	addresses, err := net.InterfaceAddrs()
	for _, a := range addresses {
		if network, ok := a.(*net.IPNet); ok && !network.IP.IsLoopback() {
			own = append(own, network)
		}
	}
	return own, err
}

func (own networks) has(host string) bool {
	return slices.ContainsFunc(own, func(n *net.IPNet) bool { return n.IP.Equal(net.ParseIP(host)) })
}

// near returns the machine's address in the subnet of the first of the addresses that has one, or "".
//
// It never picks another subnet. The node's interface, such as a VPN's, may only be late, and the node
// would permanently advertise an address that the others cannot reach.
func (own networks) near(addresses []string) string {
	for _, address := range addresses {
		ip := net.ParseIP(hostport.Host(address))
		if i := slices.IndexFunc(own, func(n *net.IPNet) bool { return n.Contains(ip) }); i >= 0 {
			return own[i].IP.String()
		}
	}
	return ""
}
