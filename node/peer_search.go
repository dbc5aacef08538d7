// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"margay.dev/controlplane"
	"margay.dev/node/internal/agent"
	"margay.dev/storage"
)

// This file starts a node that has [Membership.Peers].

// ErrSecret is wrapped by the error of a node that needs [Membership.SecretFile], and cannot use it.
var ErrSecret = errors.New("cannot use cluster.secret_file")

// formedNodes is the number of nodes from which a log gets all its copies.
const formedNodes = 3

// applyPeers derives the addresses that the configuration leaves open from the node's own entry.
func (c *Config) applyPeers() {
	m := c.Membership
	m.Seeds = slices.Clone(m.Seeds)
	for _, p := range m.Peers {
		if p.Name != m.Name {
			m.Seeds = append(m.Seeds, p.Address)
			continue
		}
		host := hostOf(p.Address)
		m.ControlAdvertise = cmp.Or(m.ControlAdvertise, p.Address)
		if c.Advertise != "" && m.PeerListen == "" { // clients may come through a published port
			m.PeerAdvertise = cmp.Or(m.PeerAdvertise, host)
		}
		c.Advertise = cmp.Or(c.Advertise, host)
	}
	if host := hostOf(cmp.Or(m.ControlAdvertise, c.Advertise)); m.DefaultListen && !isLoopback(host) {
		c.Listen = withPort("0.0.0.0:0", c.Listen)
	}
}

// checkSecret creates the secret file if it is missing. A member runs without it.
func (n *node) checkSecret(isMember bool) error {
	file := n.cfg.Membership.SecretFile
	created, err := controlplane.EnsurePeerSecret(file)
	switch {
	case err != nil && isMember:
		n.cfg.Logger.Warn("no peer can join through this node until cluster.secret_file is usable", "error", err)
	case err != nil:
		return fmt.Errorf("%w: %w", ErrSecret, err)
	case created:
		n.cfg.Logger.Warn("created a random secret; every peer needs this same file", "file", file)
	}
	return nil
}

// findCluster waits until the node has joined its peers. It returns nil if it is to found their cluster.
func (n *node) findCluster(ctx context.Context) (*controlplane.Member, error) {
	cfg, m := &n.cfg, n.cfg.Membership
	if !missing(cfg.Dir, agent.FileName) {
		return nil, fmt.Errorf("%s: %w: a cluster's broker uses it; run `margay broker`", cfg.Dir, storage.ErrForeign)
	}
	_, hasData, err := n.inspect()
	if err != nil {
		return nil, err
	}
	bound, err := n.checkCanServe(ctx)
	if err != nil {
		return nil, err
	}
	listener, err := cfg.Sockets.Listen(ctx, "tcp", bound)
	if err != nil {
		return nil, fmt.Errorf("listen for other nodes (cluster.control_listen): %w", err)
	}
	search := controlplane.PeerSearch{
		Name: m.Name, SecretFile: m.SecretFile, HasData: hasData, NoCreate: m.NoCreate, Logger: cfg.Logger,
		Address: advertised(cmp.Or(m.ControlAdvertise, cfg.chosenHost()), bound, "127.0.0.1"),
	}
	for _, p := range m.Peers {
		search.Peers = append(search.Peers, controlplane.Peer{Name: p.Name, Address: advertised(p.Address, bound, "")})
	}
	admission, err := search.Run(ctx, listener)
	if err == nil && admission == nil {
		cfg.Logger.Info("every other peer is empty; founding the cluster")
		return nil, nil
	}
	return n.install(admission, err)
}

// checkFormed fails while the cluster that this process has founded or joined lacks its first nodes.
func (j *joined) checkFormed() error {
	have, want := len(j.view.Load().brokers), int(j.awaitedNodes.Load())
	if want == formedNodes { // until they vote, the catalog depends on its founder
		have = min(have, len(j.instance.info.Voters()))
	}
	if have < want {
		return fmt.Errorf("the cluster is forming: %d of %d nodes have joined", have, want)
	}
	j.awaitedNodes.Store(0) // a later removal is the operator's decision
	return nil
}
