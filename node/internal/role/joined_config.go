// SPDX-License-Identifier: Apache-2.0

package role

import (
	"cmp"
	"net"
	"strconv"
	"time"

	"margay.dev/controlplane"
	"margay.dev/node/internal/hostport"
	"margay.dev/node/internal/server"
)

// JoinedConfig has the fields of [margay.dev/node.Membership], which documents them.
type JoinedConfig struct {
	Broker           MemberConfig // the fields of the embedded Cluster
	Invitation       *controlplane.Invitation
	Peers            []controlplane.Peer
	SecretFile       string
	NoCreate         bool
	ControlListen    string
	ControlAdvertise string
	Seeds            []string
	DefaultListen    bool
	HealAfter        time.Duration
	RebalanceAfter   time.Duration
	MaxMoves         int
	MaxFill          int
	LeaderRacks      []string
	Changed          func(server.Info)
}

// InstanceAddress returns the address on which the instance listens, given that for clients. saved, if
// not empty, supplies a port in place of 0.
func (m *JoinedConfig) InstanceAddress(listen, saved string) string {
	host, service, _ := net.SplitHostPort(cmp.Or(m.ControlListen, listen)) // listening reports a malformed one
	port, _ := strconv.Atoi(service)
	switch {
	case port == 0 && saved != "":
		return hostport.WithPort(net.JoinHostPort(host, "0"), saved)
	case port != 0 && m.ControlListen == "":
		port += 3
	}
	return net.JoinHostPort(host, strconv.Itoa(port))
}

// ChosenHost returns the host that the configuration advertises, or "" if it leaves that open.
func (m *JoinedConfig) ChosenHost(c *server.Config) string {
	if c.Advertise == "" && !m.DefaultListen && !hostport.IsWildcard(c.Listen) {
		return hostport.Host(c.Listen)
	}
	return hostport.Host(c.Advertise)
}

// seeds returns [JoinedConfig.Seeds] as host:port. The default port is that of the node's own instance.
func (m *JoinedConfig) seeds(own string) (addresses []string) {
	for _, seed := range m.Seeds {
		addresses = append(addresses, hostport.Advertised(seed, own, ""))
	}
	return addresses
}
