// SPDX-License-Identifier: Apache-2.0

package host

import (
	"margay.dev/broker/internal/replication/lineage"
	"margay.dev/internal/brokerapi"
	"margay.dev/storage"
)

// This file connects package [lineage] to the host's loop.

// ErrRolledBack ends [Host.Run] if a peer proves that the data directory has lost flushed writes.
var ErrRolledBack = lineage.ErrRolledBack

// NewIncarnation returns the identity of this run on dir, with its [brokerapi.Lineage]. random must be
// unique to the run and contain no dot or plus sign. It fails if the run cannot be recorded in dir,
// unless the disk is full.
func NewIncarnation(dir *storage.Dir, random string) (brokerapi.Incarnation, error) {
	return lineage.NewIncarnation(dir, random)
}

// endBranch records that the control plane has registered this run.
func (h *Host) endBranch() {
	l, ok := h.cluster.Incarnation().Lineage()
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
