// SPDX-License-Identifier: Apache-2.0

package host

import (
	"maps"
	"slices"

	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// noteRemnant starts or ends the report on a lost copy's files. It reports whether they have yet to
// be read. The report exists before the catalog version counts as applied, so the control plane can
// tell a copy that is being read from none.
func (h *Host) noteRemnant(ref Ref, l *catalogLog) (unread bool) {
	c, r := h.cfg.Cluster, l.assignments[ref.Shard].Replication
	if c == nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !l.live() || r == nil || l.log.Storage == control.StorageMemory || !r.WantsRemnant(h.cfg.Node) {
		delete(c.remnants, ref)
		return false
	}
	if _, ok := c.remnants[ref]; !ok {
		c.remnants[ref] = control.Remnant{Shard: ref, Reading: true}
	}
	return c.remnants[ref].Reading
}

// readRemnant finds the end of a closed, lost copy. A copy that does not open counts as empty,
// because it could not lead either.
func (h *Host) readRemnant(ref Ref, s *shardEntry, l *control.Log) {
	s.reading = true
	h.spawn(func() func() {
		defer h.disk.BeginRecovery()()
		end, err := h.store.storedEnd(ref, l)
		found := control.Remnant{Shard: ref, Position: end}
		if err != nil {
			h.log.Warn("cannot read a lost copy", "log", l.FullName(), "shard", ref.Shard, "error", err)
		}
		return func() {
			s.reading, h.catalog.dirty[ref.Log] = false, true
			c := h.cfg.Cluster
			c.mu.Lock()
			defer c.mu.Unlock()
			c.remnants[ref] = found // the reconciliation removes it if it is no longer wanted
			wait.Signal(c.changed)
		}
	})
}

// storedEnd opens a closed copy and returns its end, which is zero if there is none.
func (st *logStore) storedEnd(ref Ref, l *control.Log) (control.Position, error) {
	d, _, err := st.open(st.options(ref, l), nil)
	if d == nil {
		return control.Position{}, err
	}
	defer st.descriptors.Release()
	state := d.State()
	return control.Position{Generation: state.Generation, Length: state.Length}, d.Close()
}

// reportRemnants lists the lost copies that are not known to be empty. The caller holds mu.
func (c *Cluster) reportRemnants() (all []control.Remnant) {
	for _, ref := range slices.SortedFunc(maps.Keys(c.remnants), compareRefs) {
		if r := c.remnants[ref]; r.Reading || r.Position.Length > 0 {
			all = append(all, r)
		}
	}
	return all
}
