// SPDX-License-Identifier: Apache-2.0

package clusterstate

// This file keeps a shard from deleting records by settings that may be outdated. A nil [Cluster] stands
// for a single node, whose catalog is always current.

// SetCatalogVersion records the latest version that the host has applied, which pongs report to peers.
func (c *Cluster) SetCatalogVersion(version uint64) { c.catalogVersion.Store(version) }

// CatalogMayBeStale reports whether a log's settings may have changed without this broker's knowledge:
// a peer has a newer catalog, or neither a peer nor the control plane responds.
func (c *Cluster) CatalogMayBeStale() bool {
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

// LimitsSuspended reports whether age and size limits must wait, because they may have been raised.
//
// Brokers that lose the control plane together cannot tell an outage from a partition. They keep the
// records until this broker has used half of the space that was free then, or a peer's disk is full.
// From then until contact returns, the last known limits apply, so that an outage stops no writes.
func (c *Cluster) LimitsSuspended() bool {
	if c == nil {
		return false
	}
	if c.cfg.CatalogCurrent == nil || c.cfg.CatalogCurrent() {
		c.Space.EndOutage()
		return c.CatalogMayBeStale()
	}
	if !c.Space.OutageMayKeep() || c.anyPeerFull() {
		c.Space.StopKeeping()
		return c.CatalogMayBeStale()
	}
	return true
}

func (c *Cluster) anyPeerFull() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.peers.AnyDiskFull()
}
