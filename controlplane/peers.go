// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"context"
	"log/slog"
	"net"
	"slices"

	"margay.dev/controlplane/internal/invite"
	"margay.dev/controlplane/internal/peers"
)

// Peer is one of the nodes that form a cluster with a shared secret.
type Peer = peers.Peer

// PeerSearch describes a node that is not yet a member, and the peers among which it seeks its cluster.
type PeerSearch struct {
	Name       string
	Peers      []Peer // if the node is not among them, it never founds a cluster
	SecretFile string
	// HasData is set if the node has a single node's data. It then founds the cluster, and cannot join one.
	HasData bool
	// NoCreate keeps a node without data from founding a cluster.
	NoCreate bool
	// Address is the host:port at which the peers must reach the node's control port.
	Address string
	Logger  *slog.Logger
	// Recheck, if set, is called repeatedly, also just before the node joins or founds a cluster. Its error
	// ends the search. It must be safe for concurrent use.
	Recheck func() error
}

// Run waits until a member has admitted the node, or until ctx ends. It returns nil if the node is to
// found the cluster instead, with [Server.BeginFounding]. Meanwhile it responds to peers and probes on
// the listener of the control port, which it closes.
func (s PeerSearch) Run(ctx context.Context, listener net.Listener) (*Admission, error) {
	search := &peers.Search{
		Name: s.Name, Peers: slices.Clone(s.Peers), Secret: peers.SecretFile(s.SecretFile),
		HasData: s.HasData, NoCreate: s.NoCreate, Logger: s.Logger, Recheck: s.Recheck,
	}
	return apply(s.Name, func(r *invite.Request) (*invite.Welcome, error) {
		r.Address = s.Address
		search.Request = *r
		return search.Run(ctx, listener)
	})
}

// EnsurePeerSecret checks the file with the peers' secret. If it does not exist, EnsurePeerSecret creates
// it with a random secret, and reports that. Nodes that share the file may call it concurrently.
func EnsurePeerSecret(file string) (created bool, err error) { return peers.SecretFile(file).Ensure() }
