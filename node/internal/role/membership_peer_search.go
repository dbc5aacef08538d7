// SPDX-License-Identifier: Apache-2.0

package role

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"margay.dev/controlplane"
	"margay.dev/node/internal/agent"
	"margay.dev/node/internal/datadir"
	"margay.dev/node/internal/hostport"
	"margay.dev/node/internal/server"
	"margay.dev/storage"
)

// This file starts a node that has [JoinedConfig.Peers].

// ErrSecret is wrapped by the error of a node that needs its secret file, and cannot use it.
var ErrSecret = errors.New("cannot use cluster.secret_file")

// errDirChanged ends the search of a node whose volume was mounted or unmounted meanwhile.
var errDirChanged = errors.New("the data directory has changed")

// applyPeers derives the addresses that the configuration leaves open from the node's own entry.
func applyPeers(c *server.Config, m *JoinedConfig) {
	m.Seeds = slices.Clone(m.Seeds)
	for _, p := range m.Peers {
		if p.Name != m.Broker.Name {
			m.Seeds = append(m.Seeds, p.Address)
			continue
		}
		host := hostport.Host(p.Address)
		m.ControlAdvertise = cmp.Or(m.ControlAdvertise, p.Address)
		if c.Advertise != "" && m.Broker.PeerListen == "" { // clients may come through a published port
			m.Broker.PeerAdvertise = cmp.Or(m.Broker.PeerAdvertise, host)
		}
		c.Advertise = cmp.Or(c.Advertise, host)
	}
	if host := hostport.Host(cmp.Or(m.ControlAdvertise, c.Advertise)); m.DefaultListen && !hostport.IsLoopback(host) {
		c.Listen = hostport.WithPort("0.0.0.0:0", c.Listen)
	}
}

// checkSecret creates the secret file if it is missing. A member runs without it.
func (a *applicant) checkSecret(isMember bool) error {
	file := a.cfg.SecretFile
	created, err := controlplane.EnsurePeerSecret(file)
	switch {
	case err != nil && isMember:
		a.node.Config.Logger.Warn("no peer can join through this node until cluster.secret_file is usable", "error", err)
	case err != nil:
		return fmt.Errorf("%w: %w", ErrSecret, err)
	case created:
		a.node.Config.Logger.Warn("created a random secret; every peer needs this same file", "file", file)
	}
	return nil
}

// findCluster waits until the node has joined its peers. It returns nil if it is to found their cluster.
func (a *applicant) findCluster(ctx context.Context) (*controlplane.Member, error) {
	cfg := &a.node.Config
	m := a.cfg
	if !datadir.Missing(cfg.Dir, agent.FileName) {
		return nil, fmt.Errorf("%s: %w: a cluster's broker uses it; run `margay broker`", cfg.Dir, storage.ErrForeign)
	}
	_, hasData, err := a.inspect()
	if err != nil {
		return nil, err
	}
	bound, err := a.checkCanServe(ctx)
	if err != nil {
		return nil, err
	}
	listener, err := cfg.Sockets.Listen(ctx, "tcp", bound)
	if err != nil {
		return nil, fmt.Errorf("listen for other nodes (cluster.control_listen): %w", err)
	}
	search := controlplane.PeerSearch{
		Name:       m.Broker.Name,
		SecretFile: m.SecretFile,
		HasData:    hasData,
		NoCreate:   m.NoCreate,
		Logger:     cfg.Logger,
		Recheck:    func() error { return a.checkUnchanged(hasData) },
		Address:    hostport.Advertised(cmp.Or(m.ControlAdvertise, m.ChosenHost(cfg)), bound, "127.0.0.1"),
	}
	for _, p := range m.Peers {
		search.Peers = append(search.Peers, controlplane.Peer{
			Name:    p.Name,
			Address: hostport.Advertised(p.Address, bound, ""),
		})
	}
	admission, err := search.Run(ctx, listener)
	if err == nil && admission == nil {
		cfg.Logger.Info("every other peer is empty; founding the cluster")
		return nil, nil
	}
	return a.install(admission, err)
}

// checkUnchanged fails if the reasons for the search no longer hold.
func (a *applicant) checkUnchanged(hadData bool) error {
	_, hasData, err := a.inspect()
	if err != nil {
		return err
	}
	if hasData != hadData || !datadir.Missing(datadir.Member(a.node.Config.Dir)) {
		return errDirChanged
	}
	return nil
}
