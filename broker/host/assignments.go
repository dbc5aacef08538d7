// SPDX-License-Identifier: Apache-2.0

package host

import (
	"margay.dev/broker/replica"
	"margay.dev/internal/brokerapi"
)

// mergeAssignments brings the catalog's entries up to date with the assignments that the cluster has
// heard of, for the shards of which either has changed.
func (h *Host) mergeAssignments() {
	changed := h.catalog.unmerged
	h.catalog.unmerged = nil
	if h.cluster != nil {
		h.cluster.MergeAssignments(&h.catalog, changed)
	}
}

// Listed implements [clusterstate.Catalog].
func (c *catalog) Listed(ref Ref) (a brokerapi.Assignment, ok bool) {
	l := c.logs[ref.Log]
	if l == nil || !l.live() || int(ref.Shard) >= len(l.listed) {
		return a, false
	}
	return l.listed[ref.Shard], true
}

// SetMerged implements [clusterstate.Catalog].
func (c *catalog) SetMerged(ref Ref, a brokerapi.Assignment) {
	c.logs[ref.Log].assignments[ref.Shard] = a
	c.dirty[ref.Log] = true
}

// recordLoss stores that a closed copy is lost, so that it does not vote after a restart with an older
// catalog.
func (h *Host) recordLoss(s *shardEntry, a brokerapi.Assignment) {
	record := replica.Record{
		Assignment: a.WithoutPlan(), Copy: a.Expand().Replication.Copy(h.cfg.Node), Lost: "the copy was excluded from the replica set",
	}
	h.changeClosed(s, a.Ref(), "recording the loss of a copy", func() error { return h.cluster.StoreRecord(a.Ref(), record) }, shardEntry{})
}
