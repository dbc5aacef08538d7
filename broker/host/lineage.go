// SPDX-License-Identifier: Apache-2.0

package host

import (
	"margay.dev/broker/internal/lineage"
	"margay.dev/storage"
	"margay.dev/wire/control"
)

// This file connects package [lineage] to the host's loop and to the peers.

// ErrRolledBack ends [Host.Run] if a peer proves that the data directory has lost flushed writes.
var ErrRolledBack = lineage.ErrRolledBack

// NewIncarnation returns the identity of this run on dir, with its [control.Lineage]. random must be
// unique to the run and contain no dot or plus sign. It fails if the run cannot be recorded in dir,
// unless the disk is full.
func NewIncarnation(dir *storage.Dir, random string) (control.Incarnation, error) {
	return lineage.NewIncarnation(dir, random)
}

// endBranch records that the control plane has registered this run.
func (h *Host) endBranch() {
	l, ok := h.cfg.Cluster.cfg.Incarnation.Lineage()
	if !ok {
		return
	}
	h.spawn(func() func() {
		if err := lineage.EndBranch(h.cfg.Dir, l); err != nil {
			h.log.Warn("cannot record the registration; a restore to this run's directory may go unnoticed", "error", err)
		}
		return func() {}
	})
}

// foundRollback handles a peer's report that an earlier run on this directory reached a count. The
// caller holds mu.
func (c *Cluster) foundRollback(peer string, count uint64) {
	proved := c.witness.Accuse(peer, count)
	if proved {
		c.peers.CloseAll() // no replica may vote or confirm with what it has forgotten
		c.wakeHost()
	}
}

// disown returns the error that ends the run if the directory was rolled back. c may be nil.
func (c *Cluster) disown() error {
	if c == nil {
		return nil
	}
	return c.witness.Disown()
}

// saveCounts saves the write counters. It does nothing until replicas elect their leaders.
func (c *Cluster) saveCounts() {
	if c.switched.Load() {
		c.witness.Save(c.disk.Writes(), c.wall())
	}
}
