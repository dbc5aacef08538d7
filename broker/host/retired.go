// SPDX-License-Identifier: Apache-2.0

package host

import (
	"slices"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

// noteRegistered allows retired copies and deleted logs to be removed once the catalog lists this
// process. A catalog saved by an earlier process may call a copy retired that has since been rebuilt.
func (h *Host) noteRegistered(nodes []brokerapi.Node) {
	c := h.cluster
	if c == nil || h.catalog.current || !slices.ContainsFunc(nodes, func(n brokerapi.Node) bool { return n.Incarnation == c.Incarnation() }) {
		return
	}
	h.catalog.current = true
	h.endBranch()
	for id := range h.catalog.logs {
		h.catalog.dirty[id] = true
	}
}

// isRetired reports whether the catalog lists a broker's copy as retired, and no later assignment
// is known. A catalog that was restored from a backup may list a copy that has been rebuilt since.
func isRetired(node string, listed, newest brokerapi.Assignment) bool {
	return listed.Replication != nil && slices.Contains(listed.Replication.Retired, node) && listed.Compare(newest) >= 0
}

// removeRetired deletes a closed copy that the catalog lists as retired, and then confirms that. A
// copy that is merely not assigned to this broker is never deleted (S11).
func (h *Host) removeRetired(s *shardEntry, a brokerapi.Assignment) {
	record, allowed := h.cluster.Record(a.Ref()).Retire(h.cfg.Node, a)
	switch {
	case s.removed:
		h.cluster.ReportDeleted(a.Ref(), a.SetVersion())
	case a.Replication.Changing: // the remaining members may not have everything yet
	case allowed && a.Elects(): // an appointed set waits for its conversion
		l := h.catalog.logs[a.Log].log
		h.changeClosed(s, a.Ref(), "removing a retired replica", func() error {
			// The record keeps the broker from voting without its files.
			if err := h.cluster.StoreRecord(a.Ref(), record); err != nil {
				return err
			}
			return h.removeCopy(a, l)
		}, shardEntry{removed: true})
	}
}

func (h *Host) removeCopy(a brokerapi.Assignment, l *control.Log) error {
	defer h.space.Measure()
	defer h.store.EraseJournalWithin(journalKeepsRemoved)
	// A promise above the shard's generation shows that the catalog was restored from a backup. The
	// copy may have been rebuilt since.
	if slices.Contains(a.Replication.Abandoned, h.cfg.Node) || h.cluster.Record(a.Ref()).Promised > a.Generation || h.inDoubt(a, l) {
		return h.cfg.Dir.SetAsideForRebuild(a.Log, a.Shard, a.Generation)
	}
	return h.cfg.Dir.RemoveShard(a.Log, a.Shard)
}

// inDoubt reports whether a closed copy may hold acknowledged batches that an election has missed,
// because it has not followed a leader since one that depended on a restarted voter.
func (h *Host) inDoubt(a brokerapi.Assignment, l *control.Log) bool {
	if a.Replication.CompleteSince <= 1 || l.Storage == control.StorageMemory {
		return false
	}
	defer h.disk.BeginRecovery()()
	end, err := h.store.StoredEnd(a.Ref(), l)
	return err != nil || (end.Length > 0 && end.Generation < a.Replication.CompleteSince)
}
