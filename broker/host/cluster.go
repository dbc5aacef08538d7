// SPDX-License-Identifier: Apache-2.0

package host

import (
	"margay.dev/broker/internal/disk/diskhealth"
	"margay.dev/broker/internal/replication/clusterstate"
	"margay.dev/broker/internal/replication/replicaloop"
	"margay.dev/internal/brokerapi"
)

// TickInterval is how often [Cluster.Tick] must be called. Silence is counted in those calls, so a broker
// that was itself paused does not blame its peers.
const TickInterval = clusterstate.ReviewInterval

type (
	// ClusterConfig configures a [Cluster].
	ClusterConfig = clusterstate.ClusterConfig
	// Link is a transport's connection to a peer. Its methods must not block or call the [Cluster].
	Link = clusterstate.Link
	// PeerSession is one connection with a peer.
	PeerSession = clusterstate.PeerSession
)

// Cluster is the state that a broker's replicas share: sessions with peers, promises, and reports for
// the control plane. Pass it to one [Host] as [Config.Cluster]. A transport connects it to its peers.
// It is safe for concurrent use.
type Cluster = clusterstate.Cluster

// OpenCluster reads the broker's promises and assignments. It returns a [*storage.CorruptError] if they
// are lost.
func OpenCluster(cfg ClusterConfig) (*Cluster, error) { return clusterstate.Open(cfg) }

// Heartbeat returns the host's current report to the control plane. It does not touch the disk.
func (h *Host) Heartbeat() brokerapi.Heartbeat {
	h.health.mu.Lock()
	hb := brokerapi.Heartbeat{Node: h.cfg.Node, Applied: h.health.applied}
	h.health.mu.Unlock()
	hb.ReadOnly = h.replicas.Drained()
	if h.space.KnownFull() {
		hb.Unfit = replicaloop.DiskFullReason
	} else if len(h.disk.Unwritable()) > 0 {
		hb.Unfit = "writes to the disk fail or hang"
	} else if h.disk.Slow() {
		hb.Unfit = diskhealth.SlowReason
	} else if h.cluster != nil {
		hb.Unfit = h.time.Fault()
	}
	if h.cluster != nil {
		h.cluster.Fill(&hb)
	}
	return hb
}

// HeartbeatChanged receives a value when a new heartbeat should be sent without delay. It is nil
// outside a cluster.
func (h *Host) HeartbeatChanged() <-chan struct{} {
	if h.cluster == nil {
		return nil
	}
	return h.cluster.Changed()
}

// AbsentPeers returns the names of the other brokers that have been silent for nine seconds.
func (h *Host) AbsentPeers() (names []string) {
	if h.cluster == nil {
		return nil
	}
	return h.cluster.AbsentPeers()
}
