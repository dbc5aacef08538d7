// SPDX-License-Identifier: Apache-2.0

// Package role implements the roles of a node; see [server.Role].
//
//   - [Standalone] is a single node: a broker with an embedded control plane, and no ports for other nodes.
//   - [Member] is a cluster's broker. It has a port for other brokers, and an agent that follows a control
//     plane in other processes.
//   - [Joined] is a node in a cluster that needs no other process. It adds an instance of the control plane, with a
//     copy of the catalog, to a Member.
//
// [Run] chooses between a single node and a joined node, and takes a node from one to the other: it founds a
// cluster, redeems an invitation, or finds its peers.
package role

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"margay.dev/controlplane"
	"margay.dev/node/internal/datadir"
	"margay.dev/node/internal/keypair"
	"margay.dev/node/internal/peernet"
	"margay.dev/node/internal/server"
)

// Run runs a node that may be, or may become, a member of a cluster. A single node that founds one
// starts again in this process, on the same ports.
func Run(ctx context.Context, cfg server.Config, m JoinedConfig) error {
	if len(m.Peers) > 0 {
		applyPeers(&cfg, &m)
	}
	awaitedNodes := nodesToAwait(&cfg, &m)
	if stopping := cfg.Stopping; stopping != nil {
		cfg.Stopping = func(shards int) {
			if ctx.Err() != nil { // becoming a cluster is not a shutdown
				stopping(shards)
			}
		}
	}
	for postponed := false; ; {
		n, err := server.New(cfg)
		if err != nil {
			return err
		}
		a := &applicant{node: n, cfg: &m}
		dir, err := a.openMember(ctx)
		if errors.Is(err, errDirChanged) {
			n.Config.Logger.Warn("the data directory has changed while the node waited for its peers; reading it again", "dir", cfg.Dir)
			awaitedNodes = nodesToAwait(&cfg, &m)
			continue
		}
		if err != nil {
			return err
		}
		if dir != nil {
			return n.Run(ctx, NewJoined(n, &m, dir, awaitedNodes))
		}
		single := NewStandalone(n, StandaloneConfig{
			Name:          m.Broker.Name,
			NoCreate:      m.NoCreate,
			MemberAddress: a.memberAddress,
			HasPeers:      len(m.Peers) > 0,
			Postponed:     postponed,
		})
		if err := n.Run(ctx, single); err != nil {
			return err
		}
		attempted, foundErr := single.Founded()
		postponed = foundErr != nil
		switch {
		case !attempted || ctx.Err() != nil:
			return nil //nolint:nilerr // the node was asked to stop, and founds the cluster at its next start
		case postponed && len(m.Peers) > 0: // its peers would wait, while it served alone
			return fmt.Errorf("found the cluster: %w", foundErr)
		case postponed:
			n.Config.Logger.Error("cannot become a cluster; trying again at the next invitation or start", "error", foundErr)
		}
		a.prepareRestart(&cfg)
	}
}

// nodesToAwait returns the size at which a new peer's cluster has formed, or 0 for any other node.
func nodesToAwait(cfg *server.Config, m *JoinedConfig) int {
	if !datadir.Missing(datadir.Member(cfg.Dir)) {
		return 0
	}
	return min(len(m.Peers), FormedNodes)
}

// applicant is a node whose role is yet to be chosen, or that runs alone until it is invited.
type applicant struct {
	node *server.Node
	cfg  *JoinedConfig
}

// prepareRestart makes the next run in this process listen where clients found this one.
func (a *applicant) prepareRestart(next *server.Config) {
	n := a.node
	m := a.cfg
	m.Broker.PeerListen = cmp.Or(m.Broker.PeerListen, peernet.DefaultAddress(n.Config.Listen))
	m.ControlListen = m.InstanceAddress(n.Config.Listen, "")
	n.PinPorts(next)
	select {
	case <-n.Announced(): // Ready is called only once
		next.Ready = m.Changed
	default:
	}
}

// openMember returns the member's folder of the data directory, or nil if the node is to run alone. It
// first joins the cluster, if that is due.
func (a *applicant) openMember(ctx context.Context) (*controlplane.Member, error) {
	n := a.node
	invitation := a.cfg.Invitation
	hasPeers := len(a.cfg.Peers) > 0
	m, err := controlplane.OpenMember(datadir.Member(n.Config.Dir))
	if err == nil && hasPeers {
		err = a.checkSecret(m != nil)
	}
	switch {
	case err != nil:
	case m == nil && hasPeers:
		m, err = a.findCluster(ctx) // a founder starts as a single node
	case m == nil && invitation != nil:
		m, err = a.join(ctx)
	case invitation != nil:
		err = a.checkSameCluster(m)
	}
	if err != nil || m == nil {
		return nil, err
	}
	if name := a.cfg.Broker.Name; name != "" && name != m.Name() && !hasPeers { // with peers, it selects the entry
		n.Config.Logger.Warn("the node keeps its name; --name applies only to a new data directory", "node", m.Name())
	}
	return m, nil
}

// checkSameCluster refuses an invitation to a cluster other than the member's.
func (a *applicant) checkSameCluster(m *controlplane.Member) error {
	same, err := a.cfg.Invitation.Includes(m)
	if err != nil {
		return fmt.Errorf("%w: %w", keypair.ErrUnusable, err)
	}
	if !same {
		return fmt.Errorf("%w: %s belongs to another cluster, or has missed a rotation of the CA; only an empty directory can join", ErrJoin, a.node.Config.Dir)
	}
	return nil
}
