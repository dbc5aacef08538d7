// SPDX-License-Identifier: Apache-2.0

package host

import "margay.dev/broker/internal/diskspace"

// limitGuard keeps a shard from deleting records by settings that may be outdated. It is safe for
// concurrent use.
type limitGuard struct {
	cluster *Cluster // nil on a single node, whose catalog is always current
	space   *diskspace.Space
}

// catalogMayBeStale reports whether a log's settings may have changed without this broker's knowledge:
// a peer has a newer catalog, or neither a peer nor the control plane responds.
func (g *limitGuard) catalogMayBeStale() bool {
	c := g.cluster
	if c == nil {
		return false
	}
	inContact := c.cfg.CatalogCurrent == nil || c.cfg.CatalogCurrent()
	c.mu.Lock()
	defer c.mu.Unlock()
	isolated := c.peers.Len() > 0 && !inContact
	for p := range c.peers.All() {
		if p.Unreachable() || p.Outbound() == nil {
			continue
		}
		isolated = false
		if p.CatalogVersion() > c.catalogVersion.Load() {
			return true
		}
	}
	return isolated
}

// limitsSuspended reports whether age and size limits must wait, because they may have been raised.
//
// Brokers that lose the control plane together cannot tell an outage from a partition. They keep the
// records until this broker has used half of the space that was free then, or a peer's disk is full.
// From then until contact returns, the last known limits apply, so that an outage stops no writes.
func (g *limitGuard) limitsSuspended() bool {
	c, s := g.cluster, g.space
	if c == nil {
		return false
	}
	if c.cfg.CatalogCurrent == nil || c.cfg.CatalogCurrent() {
		s.EndOutage()
		return g.catalogMayBeStale()
	}
	if !s.OutageMayKeep() || c.anyPeerFull() {
		s.StopKeeping()
		return g.catalogMayBeStale()
	}
	return true
}

func (c *Cluster) anyPeerFull() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.peers.AnyDiskFull()
}
