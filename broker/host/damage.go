// SPDX-License-Identifier: Apache-2.0

package host

import (
	"slices"

	"margay.dev/storage"
)

// Copy is a log that this broker has open, as a leader or a follower. The caller may only read it,
// and reads fail once the broker has closed it.
type Copy struct {
	Ref  Ref
	Log  storage.Log
	Mark uint64 // length known to be committed and flushed; on a follower it trails the leader's
}

// Copies returns the open logs, in order.
func (h *Host) Copies() (all []Copy) {
	for _, s := range h.Shards() {
		if l := s.log.Load(); l != nil && s.lease == nil {
			all = append(all, Copy{s.Ref, l.Log, min(s.View().Mark, l.State().Flushed)})
		}
	}
	if c := h.cfg.Cluster; c != nil {
		c.mu.Lock()
		for _, r := range c.replicas {
			if r.shown.Log != nil {
				all = append(all, r.shown)
			}
		}
		c.mu.Unlock()
	}
	slices.SortFunc(all, func(a, b Copy) int { return compareRefs(a.Ref, b.Ref) })
	return all
}

// ReportDamage records damage found in one of the [Host.Copies]. The control plane replaces a damaged
// replica if the shard can do without it.
func (h *Host) ReportDamage(ref Ref, damage *storage.CorruptError) {
	h.health.mu.Lock()
	if s := h.health.open[ref]; s != nil {
		s.log.Damage.Store(damage)
	}
	h.health.mu.Unlock()
	if c := h.cfg.Cluster; c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		if r := c.replicas[ref]; r != nil {
			r.log.flaw.Store(damage)
			r.wake.signal()
		}
	}
}
