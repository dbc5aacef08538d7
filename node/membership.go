// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strconv"
	"time"

	"margay.dev/controlplane"
)

// ErrJoin is wrapped by the error of a node that cannot join a cluster with its invitation or its peers.
var ErrJoin = errors.New("cannot join the cluster")

// ErrEmpty is wrapped by the error of a node that [Membership.NoCreate] keeps from starting.
var ErrEmpty = errors.New("the data directory is empty, and creating a new cluster is forbidden")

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
	// HealAfter, RebalanceAfter and MaxMoves are as in [controlplane.InstanceConfig].
	HealAfter, RebalanceAfter time.Duration
	MaxMoves                  int
	// Changed, if set, is called after [Config.Ready] whenever the node's [Info] has changed.
	Changed func(Info)
}

// MemberDir returns the folder of a data directory that exists once the node is in a cluster.
func MemberDir(dir string) string { return filepath.Join(dir, "member") }

// runWithMembership runs a node that may be, or may become, a member of a cluster.
func runWithMembership(ctx context.Context, cfg Config) error {
	cfg.Membership = new(*cfg.Membership)
	awaitedNodes := 0
	if peers := len(cfg.Membership.Peers); peers > 0 {
		cfg.applyPeers()
		if missing(MemberDir(cfg.Dir)) {
			awaitedNodes = min(peers, formedNodes)
		}
	}
	if stopping := cfg.Stopping; stopping != nil {
		cfg.Stopping = func(shards int) {
			if ctx.Err() != nil { // becoming a cluster is not a shutdown
				stopping(shards)
			}
		}
	}
	for postponed := false; ; {
		n := &node{cfg: cfg, postponed: postponed, awaitedNodes: awaitedNodes}
		err := n.run(ctx)
		single, ok := n.role.(*standalone)
		if err != nil || !ok || !single.invited.Load() || ctx.Err() != nil {
			return err
		}
		if single.foundErr != nil && len(cfg.Membership.Peers) > 0 { // its peers would wait, while it served alone
			return fmt.Errorf("found the cluster: %w", single.foundErr)
		}
		if postponed = single.foundErr != nil; postponed {
			n.cfg.Logger.Error("cannot become a cluster; trying again at the next invitation or start", "error", single.foundErr)
		}
		n.pinAddresses(&cfg)
		if n.health.wasReady() {
			cfg.Ready = cfg.Membership.Changed
		}
	}
}

// pinAddresses makes the next run in this process listen where clients found this one.
func (n *node) pinAddresses(cfg *Config) {
	m := cfg.Membership
	m.PeerListen = cmp.Or(m.PeerListen, defaultPeerAddress(n.cfg.Listen))
	m.ControlListen = m.controlListen(n.cfg.Listen, "")
	cfg.Listen = withPort(n.cfg.Listen, n.clients.address())
	cfg.HTTP = withPort(n.cfg.HTTP, n.tcp.Addr().String())
	for _, l := range n.listeners {
		l.pin(cfg)
	}
}

// withPort returns the host of one address with the port of another.
func withPort(address, other string) string {
	_, port, _ := net.SplitHostPort(other) // both have been bound
	return net.JoinHostPort(hostOf(address), port)
}

func isLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

// controlListen returns the instance's address. saved, if not empty, supplies a port in place of 0.
func (m *Membership) controlListen(listen, saved string) string {
	host, service, _ := net.SplitHostPort(cmp.Or(m.ControlListen, listen)) // listening reports a malformed one
	port, _ := strconv.Atoi(service)
	switch {
	case port == 0 && saved != "":
		return withPort(net.JoinHostPort(host, "0"), saved)
	case port != 0 && m.ControlListen == "":
		port += 3
	}
	return net.JoinHostPort(host, strconv.Itoa(port))
}

// probePorts checks that the ports of a member are free, and returns the instance's address.
func (n *node) probePorts(ctx context.Context) (string, error) {
	m := n.cfg.Membership
	control, err := n.cfg.Sockets.Listen(ctx, "tcp", m.controlListen(n.cfg.Listen, ""))
	if err != nil {
		return "", fmt.Errorf("listen for other nodes (cluster.control_listen): %w", err)
	}
	defer control.Close() //nolint:errcheck // only a probe
	peers, err := listenForPeers(ctx, n.cfg.Sockets, cmp.Or(m.PeerListen, defaultPeerAddress(n.cfg.Listen)), m.PeerTLS)
	if err != nil {
		return "", fmt.Errorf("listen for other brokers (cluster.peer_listen): %w", err)
	}
	return control.Addr().String(), peers.close()
}

// memberAddress implements [controlplane.Config.MemberAddress].
func (n *node) memberAddress(ctx context.Context) (string, error) {
	host := hostOf(n.address)
	// With peers, clients may reach a container through a port that is published on loopback.
	if len(n.cfg.Membership.Peers) == 0 && isLoopback(host) != isLoopback(hostOf(n.cfg.Listen)) {
		return "", fmt.Errorf("it listens on %s but advertises %s: restart it with --listen 0.0.0.0:PORT and --advertise HOST", n.cfg.Listen, host)
	}
	bound, err := n.probePorts(ctx)
	if err != nil {
		return "", errors.New(err.Error()) // the cause is for the operator, and must not select the response's code
	}
	return advertised(cmp.Or(n.cfg.Membership.ControlAdvertise, host), bound, ""), nil
}

// chooseRole sets the role of a node with a [Membership]. It first joins the cluster, if that is due.
func (n *node) chooseRole(ctx context.Context) error {
	invitation := n.cfg.Membership.Invitation
	m, err := controlplane.OpenMember(MemberDir(n.cfg.Dir))
	hasPeers := len(n.cfg.Membership.Peers) > 0
	if err == nil && hasPeers {
		err = n.checkSecret(m != nil)
	}
	switch {
	case err != nil || m == nil && invitation == nil && !hasPeers:
		return err
	case m == nil && hasPeers:
		if m, err = n.findCluster(ctx); m == nil { // a founder starts as a single node
			return err
		}
	case m == nil:
		if m, err = n.join(ctx); err != nil {
			return err
		}
	case invitation != nil:
		if same, err := invitation.Includes(m); err != nil {
			return fmt.Errorf("%w: %w", ErrCertificate, err)
		} else if !same {
			return fmt.Errorf("%w: %s belongs to another cluster, or has missed a rotation of the CA; only an empty directory can join", ErrJoin, n.cfg.Dir)
		}
	}
	if name := n.cfg.Membership.Name; name != "" && name != m.Name() && !hasPeers { // with peers, it selects the entry
		n.cfg.Logger.Warn("the node keeps its name; --name applies only to a new data directory", "node", m.Name())
	}
	n.role = newJoined(n, m)
	return nil
}

// chosenHost returns the host that the configuration advertises, or "" if it leaves that open.
func (c *Config) chosenHost() string {
	if c.Advertise == "" && !c.Membership.DefaultListen && !isWildcard(c.Listen) {
		return hostOf(c.Listen)
	}
	return hostOf(c.Advertise)
}
