// SPDX-License-Identifier: Apache-2.0

package server

import (
	"net"
	"os"
	"slices"
	"strings"

	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/config"
	"margay.dev/cmd/internal/exit"
	"margay.dev/controlplane"
	"margay.dev/node"
)

// checkPeers names the node after its host if it has no name, and refuses settings with which it would
// wait in vain.
func checkPeers(c *config.Config, m *node.Membership) error {
	if m.Invitation != nil {
		return exit.Misuse("give either --peers or an invitation")
	}
	if m.Name == "" {
		host, _ := os.Hostname() // without one, the node is not among the peers
		m.Name, _, _ = strings.Cut(strings.ToLower(host), ".")
	}
	own := slices.IndexFunc(m.Peers, func(p controlplane.Peer) bool { return p.Name == m.Name })
	_, err := os.Stat(node.MemberDir(c.Data))
	isMember := err == nil // it has saved its name and address
	if own < 0 && !isMember && (c.Advertise == "" || c.Cluster.Name == "") {
		return exit.Misuse("this node's name, %q, is not among the peers: correct --name, add the node to --peers, or give --name and --advertise", m.Name)
	}
	if own < 0 {
		return nil
	}
	address := m.Peers[own].Address
	if m.ControlListen == "" && portOf(address) == portOf(string(c.Listen)) {
		return exit.Misuse("the peer %s has the port for clients: give the control port, which is that plus 3, or none", address)
	}
	listen, key := string(c.Listen), "listen"
	if m.ControlListen != "" {
		listen, key = m.ControlListen, "cluster.control_listen"
	} else if m.DefaultListen {
		return nil
	}
	if isLoopback(listen) && !isLoopback(address) {
		return exit.Misuse("%s is %s, so peers cannot reach this node at %s: listen on 0.0.0.0", key, listen, address)
	}
	return nil
}

func isLoopback(address string) bool {
	return connect.IsLoopbackHost(config.HostOf(address))
}

func portOf(address string) string {
	_, port, _ := net.SplitHostPort(address) // empty if it has none
	return port
}
