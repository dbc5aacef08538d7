// SPDX-License-Identifier: Apache-2.0

package host

// catalogMayBeStale reports whether a log's settings may have changed without this broker's knowledge:
// a peer has a newer catalog, or neither a peer nor the control plane responds. If the peers have the
// same catalog, retention continues through an outage of the control plane.
func (h *Host) catalogMayBeStale() bool {
	c := h.cfg.Cluster
	if c == nil {
		return false
	}
	inContact := c.cfg.CatalogCurrent == nil || c.cfg.CatalogCurrent()
	c.mu.Lock()
	defer c.mu.Unlock()
	isolated := len(c.peers) > 0 && !inContact
	for _, p := range c.peers {
		if p.unreachable || p.outbound == nil {
			continue
		}
		if isolated = false; p.catalogVersion > c.catalogVersion.Load() {
			return true
		}
	}
	return isolated
}
