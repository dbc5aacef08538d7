// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"crypto/tls"
	"net"
	"time"

	"margay.dev/controlplane"
	"margay.dev/node/internal/agent"
	"margay.dev/node/internal/datadir"
	"margay.dev/node/internal/role"
	"margay.dev/wire/session"
)

// Cluster makes a node one broker of a cluster. Name, ControlPlanes and Certs are required.
type Cluster struct {
	// Name identifies the broker. It must match the certificate and the data directory.
	Name string
	// ControlPlanes are the base URLs of all instances of the control plane.
	ControlPlanes []string
	// Certs is a directory with ca.crt, NAME.crt and NAME.key, as `margay cert` writes them.
	Certs string
	// Rack is the broker's failure domain. It is optional.
	Rack string
	// PeerListen is the address for other brokers. The default is [Config.Listen] with the port plus
	// two, or a free port if that port is 0.
	PeerListen string
	// PeerAdvertise is the HOST or HOST:PORT that other brokers dial. The default is PeerListen, with
	// the host advertised to clients in place of a wildcard.
	PeerAdvertise string
	// By default, a link between brokers uses TLS over TCP if that connects, and otherwise QUIC. All links
	// use QUIC with PeerQUIC or [Config.NoTCP], or if the TCP port of PeerListen is in use.
	PeerQUIC bool
	// PeerTLS makes the TCP port a condition of the start, and logs a warning for each link that uses
	// QUIC. It overrides PeerQUIC.
	PeerTLS bool
	// TokenGrace is how long after its expiry a token is still accepted while the control
	// plane is unreachable. Zero disables the grace.
	TokenGrace time.Duration
	// CopyRate limits the bytes per second sent to replicas that are catching up. The default is 128 MiB.
	CopyRate int64
	// Faults is the file through which a local cluster injects faults. Leave it empty otherwise.
	Faults string
	// Dialer and Boot replace the operating system's network and lease clock in simulations.
	Dialer Dialer
	Boot   func() time.Duration
}

// Dialer opens a broker's connections to other brokers and to the control plane. Tests supply a
// simulated network.
type Dialer interface {
	DialContext(ctx context.Context, network, address string) (net.Conn, error)
	DialQUIC(ctx context.Context, address string, t *tls.Config, cfg session.Config) (session.Conn, error)
}

// ErrRejected is wrapped by the error of a broker that the control plane does not accept.
var ErrRejected = agent.ErrRejected

// Membership lets a node invite others, and join them, as `margay serve` does. A single node stays
// as it is until its first invitation.
type Membership struct {
	// Cluster holds the settings of the node's broker once it is in a cluster. Name is optional, and
	// applies only to a new directory. ControlPlanes and Certs are not used.
	Cluster
	// Invitation, if set, makes a node with an empty directory join a cluster. It has no effect on a
	// member of that cluster, and any other directory is refused.
	Invitation *controlplane.Invitation
	// Peers, if set, are the nodes that form the cluster, with the secret in SecretFile and no invitation.
	// An address without a port has that of this node's instance. The node advertises the entry with its
	// Name, which is then required. If SecretFile does not exist, it is created with a random secret.
	Peers      []controlplane.Peer
	SecretFile string
	// NoCreate refuses an empty directory, such as an unmounted volume, unless the node joins a cluster.
	NoCreate bool
	// ControlListen is the TCP address of the node's control-plane instance. The default is
	// [Config.Listen] with the port plus three. If the port is 0, a free one is taken and kept.
	ControlListen string
	// ControlAdvertise is the HOST or HOST:PORT at which others reach it. The default is the host
	// that is advertised to clients.
	ControlAdvertise string
	// Seeds are HOST or HOST:PORT addresses of other members' instances. A member needs one only if none of
	// the addresses that it knows still works. The default port is that of its own instance.
	Seeds []string
	// DefaultListen is set if [Config.Listen] is the default. A member that advertises a host other than
	// loopback then listens on all interfaces.
	DefaultListen bool
	// HealAfter, RebalanceAfter, MaxMoves, MaxFill and LeaderRacks are as in [controlplane.InstanceConfig].
	HealAfter, RebalanceAfter time.Duration
	MaxMoves, MaxFill         int
	LeaderRacks               []string
	// Changed, if set, is called after [Config.Ready] whenever the node's [Info] has changed.
	Changed func(Info)
}

// ErrJoin is wrapped by the error of a node that cannot join a cluster with its invitation or its peers.
var ErrJoin = role.ErrJoin

// ErrRejoin is wrapped by the error of a member whose directory the cluster can no longer use.
var ErrRejoin = role.ErrRejoin

// ErrEmpty is wrapped by the error of a node that [Membership.NoCreate] keeps from starting.
var ErrEmpty = role.ErrEmpty

// ErrSecret is wrapped by the error of a node that needs [Membership.SecretFile], and cannot use it.
var ErrSecret = role.ErrSecret

// MemberDir returns the folder of a data directory that exists once the node is in a cluster.
func MemberDir(dir string) string { return datadir.Member(dir) }
