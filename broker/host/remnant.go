// SPDX-License-Identifier: Apache-2.0

package host

import "margay.dev/wire/control"

// noteRemnant starts or ends the report on a lost copy's files. It reports whether they have yet to
// be read. The report exists before the catalog version counts as applied, so the control plane can
// tell a copy that is being read from none.
func (h *Host) noteRemnant(ref Ref, l *catalogLog) (unread bool) {
	c, r := h.cluster, l.assignments[ref.Shard].Replication
	if c == nil {
		return false
	}
	wanted := l.live() && r != nil && l.log.Storage != control.StorageMemory && r.WantsRemnant(h.cfg.Node)
	return c.WantRemnant(ref, wanted)
}

// readRemnant finds the end of a closed, lost copy. A copy that does not open counts as empty,
// because it could not lead either.
func (h *Host) readRemnant(ref Ref, s *shardEntry, l *control.Log) {
	s.reading = true
	h.spawn(func() func() {
		defer h.disk.BeginRecovery()()
		end, err := h.store.StoredEnd(ref, l)
		if err != nil {
			h.log.Warn("cannot read a lost copy", "log", l.FullName(), "shard", ref.Shard, "error", err)
		}
		return func() {
			s.reading = false
			h.catalog.dirty[ref.Log] = true
			h.cluster.SetRemnant(ref, end) // the reconciliation removes it if it is no longer wanted
		}
	})
}
