// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"

	"margay.dev/broker/internal/replication/clusterstate"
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
type Cluster struct {
	state *clusterstate.Cluster
}

// OpenCluster reads the broker's promises and assignments. It returns a [*storage.CorruptError] if they
// are lost.
func OpenCluster(cfg ClusterConfig) (*Cluster, error) {
	state, err := clusterstate.Open(cfg)
	if err != nil {
		return nil, err
	}
	return &Cluster{state: state}, nil
}

// Undialed returns the peers to which this broker has no outbound session, in order of name.
func (c *Cluster) Undialed() (nodes []brokerapi.Node) { return c.state.Undialed() }

// Connect starts a session with an authenticated peer, replacing any earlier one in that direction.
// It refuses a peer that is not registered, or whose data directory was wiped or restored.
func (c *Cluster) Connect(node string, incarnation brokerapi.Incarnation, outbound bool, link Link) (*PeerSession, error) {
	return c.state.Connect(node, incarnation, outbound, link)
}

// Tick pings the peers, detects silent ones, and compares their clocks and disks with this broker's. It
// is unrelated to the tick of a schedule.
func (c *Cluster) Tick() { c.state.Review() }

// SetCopyRate replaces [ClusterConfig.CopyRate].
func (c *Cluster) SetCopyRate(bytesPerSecond int64) { c.state.SetCopyRate(bytesPerSecond) }

// HandOver moves the lead of every shard away from this broker. It returns when that is done, when
// the remaining shards have no replica that could take over, or when ctx ends.
func (c *Cluster) HandOver(ctx context.Context) { c.state.HandOver(ctx) }

// BeginHandOver is [Cluster.HandOver] without the wait.
func (c *Cluster) BeginHandOver() { c.state.BeginHandOver() }
