// SPDX-License-Identifier: Apache-2.0

package host

import (
	"margay.dev/broker/internal/replication/replicaloop"
	"margay.dev/storage"
)

// Copy is a log that this broker has open, as a leader or a follower. The caller may only read it,
// and reads fail once the broker has closed it.
type Copy = replicaloop.Copy

// Copies returns the open logs, in order.
func (h *Host) Copies() (all []Copy) { return h.replicas.Copies() }

// CopyCount returns the number of shards that the broker has open, as leader or follower. Unlike
// [Host.Copies] it touches no log, so a hung disk does not block it.
func (h *Host) CopyCount() (n int) { return h.replicas.Len() }

// ReportDamage records damage found in one of the [Host.Copies]. The control plane replaces a damaged
// replica if the shard can do without it.
func (h *Host) ReportDamage(ref Ref, damage *storage.CorruptError) {
	h.replicas.ReportDamage(ref, damage)
}
