// SPDX-License-Identifier: Apache-2.0

package server

import (
	"net/http"

	"margay.dev/node/internal/status"
	"margay.dev/wire/control"
)

// Info describes the node once it is ready.
func (n *Node) Info() Info {
	info := Info{
		Address:            n.Address,
		Listen:             n.BoundAddress(),
		TCP:                n.clients.TCP != nil,
		HTTP:               n.URL(),
		Fresh:              n.Fresh,
		ReloadCertificates: n.ReloadCertificates,
		SetCopyRate:        n.Broker.SetCopyRate,
	}
	if owner, known := n.Broker.TierOwner(); known { // it is known without a store too
		info.Identity = control.ClusterIdentity{Cluster: owner.Cluster, RestoredVersion: owner.RestoredVersion}
	}
	n.Role.Describe(&info)
	for _, l := range n.Listeners {
		l.Describe(&info)
	}
	return info
}

func (n *Node) newStatus() *status.Node {
	return &status.Node{
		ID:                n.ID,
		Version:           n.Config.Version,
		Addresses:         n.addresses(),
		Started:           n.started,
		Formats:           n.Formats(),
		Wall:              n.Config.Wall,
		Broker:            n.Broker,
		Dir:               n.Dir,
		Tier:              n.Tier,
		Audit:             n.Audit,
		Registry:          n.Registry,
		Ready:             n.ready.Load,
		CertificateExpiry: n.certificateExpiry,
		OutOfSockets:      n.outOfSockets,
		RoleChecks:        n.Role.Checks,
	}
}

// Status returns the node's status document. It must not be called before the node is open.
func (n *Node) Status() control.Status { return n.status.Status() }

// Readyz serves the readiness probe. It must not be called before the node is open.
func (n *Node) Readyz(w http.ResponseWriter, r *http.Request) { n.status.Readyz(w, r) }

// StoredShards lists the shards in the data directory, whether or not the catalog knows them.
func (n *Node) StoredShards() ([]control.ShardRef, error) {
	stored, err := n.Dir.List()
	refs := make([]control.ShardRef, len(stored))
	for i, ref := range stored {
		refs[i] = control.ShardRef(ref)
	}
	return refs, err
}
