// SPDX-License-Identifier: Apache-2.0

package role

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"margay.dev/node/internal/datadir"
	"margay.dev/node/internal/hostport"
	"margay.dev/node/internal/peernet"
	"margay.dev/node/internal/server"
)

// checkCanServe tries what a start needs, and leaves no trace. An admission cannot be undone, so a node
// that would fail must do so before it redeems its invitation.
func (a *applicant) checkCanServe(ctx context.Context) (controlAddress string, err error) {
	cfg := a.node.Config
	if m := a.cfg; m.DefaultListen && m.Invitation != nil && !m.Invitation.Loopback() { // as in joined.New
		cfg.Listen = hostport.WithPort("0.0.0.0:0", cfg.Listen)
	}
	err = server.TryPorts(ctx, cfg, func() (err error) {
		if controlAddress, err = a.probePorts(ctx, cfg.Listen); err != nil {
			return err
		}
		if err := datadir.Probe(cfg.Dir); err != nil {
			return fmt.Errorf("write to the data directory: %w", err)
		}
		return nil
	})
	return controlAddress, err
}

// probePorts checks that the further ports of a member are free, given its address for clients. It
// returns the instance's address.
func (a *applicant) probePorts(ctx context.Context, listen string) (string, error) {
	network := a.node.Config.Sockets
	m := a.cfg
	instance, err := network.Listen(ctx, "tcp", m.InstanceAddress(listen, ""))
	if err != nil {
		return "", fmt.Errorf("listen for other nodes (cluster.control_listen): %w", err)
	}
	defer instance.Close() //nolint:errcheck // only a probe
	peers, err := peernet.Bind(ctx, network, m.Broker.PeerAddress(listen), m.Broker.PeerTransport(&a.node.Config))
	if err != nil {
		return "", fmt.Errorf("listen for other brokers (cluster.peer_listen): %w", err)
	}
	return instance.Addr().String(), peers.Close()
}

// memberAddress implements [controlplane.Config.MemberAddress].
func (a *applicant) memberAddress(ctx context.Context) (string, error) {
	n := a.node
	host := hostport.Host(n.Address)
	// With peers, clients may reach a container through a port that is published on loopback.
	if len(a.cfg.Peers) == 0 && hostport.IsLoopback(host) != hostport.IsLoopback(hostport.Host(n.Config.Listen)) {
		return "", fmt.Errorf("it listens on %s but advertises %s: restart it with --listen 0.0.0.0:PORT and --advertise HOST", n.Config.Listen, host)
	}
	bound, err := a.probePorts(ctx, n.Config.Listen)
	if err != nil {
		return "", errors.New(err.Error()) // the cause is for the operator, and must not select the response's code
	}
	return hostport.Advertised(cmp.Or(a.cfg.ControlAdvertise, host), bound, ""), nil
}
