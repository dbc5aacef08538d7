// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"errors"
	"maps"
	"slices"

	"margay.dev/broker/internal/clock/brokertime"
	"margay.dev/broker/internal/disk/diskspace"
	"margay.dev/broker/internal/disk/logstore"
	"margay.dev/broker/internal/replication/clusterstate"
	"margay.dev/broker/internal/replication/replicaloop"
	"margay.dev/internal/brokerapi"
	"margay.dev/router"
	"margay.dev/storage"
	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// This file decides which shards this broker holds.

func (h *Host) applyChange(ctx context.Context, change *brokerapi.Change) {
	h.resolveUnvouched() // first, because the change may delete a log that has been vouched for
	h.catalog.merge(change)
	h.noteFormat(change)
	h.noteReadOnly(change.ReadOnly)
	owner := tier.Owner{Cluster: change.Cluster, RestoredVersion: change.RestoredVersion}
	if was := h.tierOwner.Swap(&owner); was == nil || *was != owner {
		defer h.orphanScan.Repeat() // after apply has passed it the logs
	}
	if c := h.cluster; c != nil {
		defer c.SetCatalogVersion(change.Version) // once the shards have been sent their settings
	}
	h.noteRegistered(change.Nodes)
	if change.Full || h.health.unknown > 0 {
		h.countUnknown()
	}
	h.apply(ctx)
	if h.cluster != nil {
		// After the assignments: a peer with a new disk may connect only once the replicas know that
		// its copies are lost.
		h.cluster.SetNodes(change.Nodes)
	}
}

// apply reconciles the logs that changed with the catalog, and swaps the routing map.
func (h *Host) apply(ctx context.Context) {
	h.resolveUnvouched()
	if h.formatUnrecorded() {
		h.recordFormat(h.Format())
	}
	h.mergeAssignments()
	for id, at := range h.retries {
		if !h.cfg.Clock().Before(at) {
			delete(h.retries, id)
			h.catalog.dirty[id] = true
		}
	}
	// Sorted, so that a simulation is repeatable.
	ids := slices.SortedFunc(maps.Keys(h.catalog.dirty), brokerapi.CompareLogs)
	h.catalog.dirty = map[batch.LogID]bool{}
	var (
		toOpen  []Ref
		removed []batch.LogID
		routed  []*router.Log
		gone    []router.LogID
		dropped bool // a log has left the catalog without being deleted, so its files are orphans
	)
	for _, id := range ids {
		l := h.catalog.logs[id]
		if l == nil {
			continue
		}
		h.orphanScan.NoteLog(l.log, !l.absent)
		inUse := false
		for i := range l.assignments {
			ref := Ref{Log: id, Shard: uint32(i)}
			if due := h.reconcile(ref, l); due {
				toOpen = append(toOpen, ref)
			}
			inUse = inUse || h.entries[ref] != nil
			h.noteHealth(ref, l)
		}
		if l.live() {
			routed = append(routed, h.routesOf(l))
			continue
		}
		gone = append(gone, router.LogID(id))
		if isCache := l.log.Keep == control.KeepNewest; isCache && l.log.Deleted && (h.cluster == nil || h.catalog.current) {
			h.shards.NoteDeletedCache(id)
		}
		if c := h.cluster; c != nil {
			c.ForgetAssignments(id, len(l.assignments), l.log.Deleted)
		}
		if !inUse && l.log.Deleted && !l.removed {
			h.removeFiles(l)
			l.forgetDue = l.removed
		}
		// The objects first, because nothing would delete them once the catalog has forgotten the log.
		if l.forgetDue {
			done := h.advancePurge(ctx, l)
			if done {
				l.forgetDue = false
				removed = append(removed, id)
			}
		}
		if !inUse && l.absent { // until then, the shards' results refer to the entry
			delete(h.catalog.logs, id)
			h.notePurge(l, nil)
			dropped = dropped || !l.removed
		}
	}
	if dropped {
		h.countUnknown()
	}
	h.takeGenerations(ctx, toOpen)
	h.forget(ctx, removed)
	h.routes = h.routes.With(h.catalog.version, routed, gone)
	h.cfg.Table.Swap(h.routes)
	h.noteApplied()
}

// reconcile starts, updates or stops one shard. It reports whether a lone copy is due to open.
func (h *Host) reconcile(ref Ref, l *catalogLog) (open bool) {
	s, a := h.entries[ref], l.assignments[ref.Shard]
	if s == nil {
		s = &shardEntry{}
	}
	assigned, unread := h.assigned(l, a), h.noteRemnant(ref, l)
	retired := l.live() && h.catalog.current && !assigned && isRetired(h.cfg.Node, l.listed[ref.Shard], a)
	lost := l.live() && h.cluster.LostUnrecorded(a)
	seed := h.dueSeed(ref, l)
	if s.removed && !retired {
		s.removed = false
		h.cluster.ReportDeleted(ref)
	}
	if !assigned && !s.inUse() && s.leftover.Memory != nil {
		// Free the records now, because a stalled request may still refer to the shard.
		_ = s.leftover.Memory.Close() // closing a memory log cannot fail
		s.leftover.Memory = nil
	}
	if !assigned && !retired && !unread && !lost && !s.inUse() {
		delete(h.entries, ref)
		return false
	}
	h.entries[ref] = s
	switch {
	case !l.live():
		s.close(code.New(code.Deleted, "the log was deleted"))
	case h.formatUnrecorded() && !s.inUse():
		h.retryAt(ref.Log, h.cfg.Clock().Add(brokertime.Poll))
	case seed != nil: // first, so that the old files never serve the new generation
		h.installSeed(ref, s, l.log, seed)
	case assigned && a.Replication == nil && !s.member:
		return h.reconcileLone(ref, s, l.log, a)
	case assigned && a.Replication != nil && s.member:
		s.replica.Assign(l.log, a)
	case s.inUse(): // it has left this broker, or changes between one copy and several
		s.close(clusterstate.NotLeader(ref))
	case h.stopping: // closeAll waits for the work in flight, so none may begin
	case lost: // first, so that the copy cannot vote after a restart with an older catalog
		h.recordLoss(s, a)
	case unread: // before its removal, because a forced promotion may need it
		h.readRemnant(ref, s, l.log)
	case retired:
		h.removeRetired(s, l.listed[ref.Shard])
	default:
		h.startMember(s, l.log, a)
	}
	return false
}

// assigned reports whether this broker is to hold the shard.
func (h *Host) assigned(l *catalogLog, a brokerapi.Assignment) bool {
	switch {
	case !l.live():
		return false
	case a.Replication == nil:
		return a.Leader == h.cfg.Node
	case !a.Elects():
		// Only the control plane may convert an appointed set: a saved catalog may list one that has since
		// been replaced. The files stay untouched until the catalog or a peer sends the converted set.
		return false
	}
	return h.cluster != nil && a.Replication.Holds(h.cfg.Node)
}

// shardEntry is the host loop's state for one shard that this broker holds or is assigned.
type shardEntry struct {
	replica *replicaloop.Replica // nil while the copy is closed
	member  bool                 // the replica belongs to a replicated shard; otherwise it is a lone copy
	status  replicaloop.Status   // the replica's latest report
	damaged error                // why the copy does not open, or no longer counts

	settings *control.Log // settings that a lone copy runs with
	opening  bool         // a lone copy waits for its generation, or reads its log

	leftover replicaloop.Leftover // what the last replica has left for the next
	retry    logstore.Retry       // next attempt to open or change the closed copy
	changing bool                 // background work is changing the record or the files of the closed copy
	reading  bool                 // background work is reading the files of a lost copy
	removed  bool                 // the files of a retired copy have been removed
}

func (s *shardEntry) inUse() bool { return s.replica != nil || s.opening || s.changing || s.reading }

func (s *shardEntry) close(why *code.Error) {
	if s.replica != nil {
		s.replica.Close(why)
	}
}

func (s *shardEntry) state(dir *storage.Dir) (State, string) {
	switch {
	case s.status.Serving != nil:
		return Open, ""
	case s.damaged != nil:
		return Quarantined, logstore.FaultText(dir, s.damaged)
	case s.status.Waiting != "":
		return Waiting, s.status.Waiting
	case s.member:
		return Opening, "waiting for a majority of its replicas"
	case s.opening || s.retry.Err == nil:
		return Opening, "its log is being read"
	case errors.Is(s.retry.Err, diskspace.ErrNoDescriptor):
		return NoRoom, s.retry.Err.Error()
	}
	return Waiting, s.retry.Err.Error()
}
