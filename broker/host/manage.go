// SPDX-License-Identifier: Apache-2.0

package host

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"time"

	"margay.dev/broker/internal/brokertime"
	"margay.dev/router"
	"margay.dev/storage"
	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// shardEntry is the host loop's state for one shard that this broker holds or is assigned.
type shardEntry struct {
	shard   *Shard // a shard that is open for clients or closing, or nil
	damaged error

	replica *Replica // a replicated shard's copy, which opens and closes shard by itself
	waiting string   // why the replica cannot open its log

	changing bool // background work is changing the record or the files of a closed copy
	removed  bool // the files of a retired copy have been removed
	reading  bool // background work is reading the files of a lost copy

	// Of a shard with one copy.
	config  *control.Log // the settings that shard runs with
	opening bool
	retry   retryOpen
	kept    storage.Log // a memory log between two openings
}

func (s *shardEntry) inUse() bool {
	return s.shard != nil || s.replica != nil || s.opening || s.changing || s.reading
}

// turn waits for a catalog change, a background result or a retry, and then reconciles. It takes all
// results that are ready, so that a thousand openings do not build a thousand routing maps.
func (h *Host) turn(ctx context.Context, changes <-chan *control.Change) error {
	if err := h.cfg.Cluster.disown(); err != nil {
		return err
	}
	timer := time.NewTimer(h.untilRetry())
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case change := <-changes:
		if h.cfg.OnSnapshot != nil {
			h.cfg.OnSnapshot(change.Snapshot)
		}
		if h.cfg.OnChange != nil {
			h.cfg.OnChange(change)
		}
		h.applyChange(ctx, change)
		return nil
	case result := <-h.results:
		result()
	case <-h.woken:
	case <-timer.C:
	}
	for range len(h.results) {
		(<-h.results)()
	}
	h.apply(ctx)
	return nil
}

// inLoop runs f on the host's loop.
func (h *Host) inLoop(f func()) {
	if h.stepped != nil {
		f()
		return
	}
	h.results <- f
}

// retryAt schedules another reconciliation of a log.
func (h *Host) retryAt(id batch.LogID, at time.Time) {
	if due, ok := h.retries[id]; !ok || at.Before(due) {
		h.retries[id] = at
	}
}

func (h *Host) untilRetry() time.Duration {
	d := time.Hour
	if c := h.cfg.Cluster; c != nil && c.unvouched.Len() > 0 {
		d = resolvePoll
	}
	for _, at := range h.retries {
		d = min(d, max(at.Sub(h.cfg.Clock()), 0))
	}
	return d
}

func (h *Host) applyChange(ctx context.Context, change *control.Change) {
	h.resolveUnvouched() // first, because the change may delete a log that has been vouched for
	h.catalog.merge(change)
	h.noteFormat(change)
	owner := tier.Owner{Cluster: change.Cluster, RestoredVersion: change.RestoredVersion}
	if was := h.tierOwner.Swap(&owner); was == nil || *was != owner {
		defer h.shards.tierSurvey.Repeat() // once it knows the logs
	}
	if c := h.cfg.Cluster; c != nil {
		defer c.catalogVersion.Store(change.Version) // once the shards have been sent their settings
	}
	h.noteRegistered(change.Nodes)
	if change.Full || h.health.unknown > 0 {
		h.countUnknown()
	}
	h.apply(ctx)
	if h.cfg.Cluster != nil {
		// After the assignments: a peer with a new disk may connect only once the replicas know that
		// its copies are lost.
		h.cfg.Cluster.setNodes(change.Nodes)
	}
}

// apply reconciles the logs that changed with the catalog, and swaps the routing map.
func (h *Host) apply(ctx context.Context) {
	h.resolveUnvouched()
	h.mergeAssignments()
	for id, at := range h.retries {
		if !h.cfg.Clock().Before(at) {
			delete(h.retries, id)
			h.catalog.dirty[id] = true
		}
	}
	// Sorted, so that a simulation is repeatable.
	ids := slices.SortedFunc(maps.Keys(h.catalog.dirty), func(a, b batch.LogID) int { return bytes.Compare(a[:], b[:]) })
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
		h.shards.tierSurvey.NoteLog(l.log, !l.absent)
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
		if c := h.cfg.Cluster; c != nil {
			c.forgetAssignments(id, len(l.assignments), l.log.Deleted)
		}
		if !inUse && l.log.Deleted && !l.removed {
			h.removeFiles(l)
			l.forgetDue = l.removed
		}
		// The objects first, because nothing would delete them once the catalog has forgotten the log.
		if l.forgetDue && h.purged(ctx, l) {
			l.forgetDue = false
			removed = append(removed, id)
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
	h.open(ctx, toOpen)
	h.forget(ctx, removed)
	h.routes = h.routes.With(h.catalog.version, routed, gone)
	h.cfg.Table.Swap(h.routes)
	h.noteApplied()
}

// reconcile starts, updates or stops one shard. It reports whether a shard with one copy is due to open.
func (h *Host) reconcile(ref Ref, l *catalogLog) (open bool) {
	s, a := h.entries[ref], l.assignments[ref.Shard]
	if s == nil {
		s = &shardEntry{}
	}
	assigned, unread := h.assigned(l, a), h.noteRemnant(ref, l)
	retired := l.live() && h.catalog.current && !assigned && isRetired(h.cfg.Node, l.listed[ref.Shard], a)
	lost := l.live() && h.cfg.Cluster.lostUnrecorded(a)
	seed := h.dueSeed(ref, l)
	if s.removed && !retired {
		s.removed = false
		h.cfg.Cluster.reportDeleted(ref)
	}
	if !assigned && !s.inUse() && s.kept != nil {
		// Free the records now, because an idle lane's routing map may still refer to the shard.
		_ = s.kept.Close() // closing a memory log cannot fail
		s.kept = nil
	}
	if !assigned && !retired && !unread && !lost && !s.inUse() {
		delete(h.entries, ref)
		return false
	}
	h.entries[ref] = s
	switch {
	case !l.live():
		s.close(code.New(code.Deleted, "the log was deleted"))
	case seed != nil: // first, so that the old files never serve the new generation
		h.installSeed(ref, s, l.log, seed)
	case assigned && a.Replication == nil && s.replica == nil:
		return h.reconcileSingle(ref, s, l.log)
	case assigned && h.appointedTooEarly(a):
		h.retryAt(ref.Log, h.cfg.Clock().Add(brokertime.Poll))
	case assigned && a.Replication != nil && s.replica != nil:
		s.replica.assign(l.log, a)
	case s.inUse(): // it has left this broker, or changes between one copy and several
		s.close(notLeader(ref))
	case h.stopping: // closeAll waits for the work in flight, so none may begin
	case lost: // first, so that the copy cannot vote after a restart with an older catalog
		h.recordLoss(s, a)
	case unread: // before its removal, because a forced promotion may need it
		h.readRemnant(ref, s, l.log)
	case retired:
		h.removeRetired(s, l.listed[ref.Shard])
	default:
		h.startReplica(s, l.log, a)
	}
	return false
}

// assigned reports whether this broker is to hold the shard.
func (h *Host) assigned(l *catalogLog, a control.Assignment) bool {
	if a.Replication != nil {
		return l.live() && h.cfg.Cluster != nil && a.Replication.Holds(h.cfg.Node)
	}
	return l.live() && a.Leader == h.cfg.Node
}

func notLeader(ref Ref) *code.Error {
	return code.New(code.NotLeader, "this broker no longer leads shard %d", ref.Shard).
		With(code.DetailShard, uint64(ref.Shard)).Retry(20 * time.Millisecond)
}

func shuttingDown() *code.Error {
	return code.New(code.ShuttingDown, "the node is shutting down").Retry(time.Second)
}

func (s *shardEntry) close(why *code.Error) {
	if s.replica != nil {
		s.replica.close(why)
	} else if s.shard != nil {
		s.shard.inbox.close(why)
	}
}

// stop asks every shard to close. The routing map stays: without it, clients would be told that
// their logs do not exist, which they treat as permanent.
func (h *Host) stop() {
	h.stopping = true
	for _, s := range h.entries {
		s.close(shuttingDown())
	}
}

// closeAll closes every shard and waits for all background work.
func (h *Host) closeAll() {
	h.stop()
	for h.running > 0 {
		(<-h.results)()
	}
}

// spawn runs work in the background and then the function that it returns on the host's loop.
func (h *Host) spawn(work func() (result func())) {
	h.running++
	h.runner.Start(&h.workers, func() {
		result := work()
		h.inLoop(func() {
			h.running--
			result()
		})
	})
}

// changeClosed runs work for a closed copy in the background. If it succeeds, the entry becomes done.
// Otherwise the log is reconciled again after a pause.
func (h *Host) changeClosed(s *shardEntry, ref Ref, what string, work func() error, done shardEntry) {
	if h.cfg.Clock().Before(s.retry.at) {
		h.retryAt(ref.Log, s.retry.at)
		return
	}
	s.changing = true
	h.spawn(func() func() {
		err := work()
		return func() {
			s.changing, h.catalog.dirty[ref.Log] = false, true
			if err == nil {
				*s = done
				return
			}
			h.log.Error(what+" failed; retrying", "log", ref.Log, "shard", ref.Shard, "error", err)
			s.retry.later(h.cfg.Clock(), replicaMaxBackoff, err)
		}
	})
}

// removeFiles deletes the files of a log that the catalog marks as deleted. A log that is merely
// missing from the catalog is never deleted (S11).
func (h *Host) removeFiles(l *catalogLog) {
	if h.cfg.Cluster != nil && !h.catalog.current { // the mark comes from a saved catalog
		return
	}
	if saver, ok := h.cfg.ControlPlane.(CatalogSaver); ok && saver.SaveAttempted() < l.deletedAt {
		h.retryAt(l.log.ID, h.cfg.Clock().Add(savePoll))
		return
	}
	if done := h.keepUnvouched(l.log); !done {
		return
	}
	if err := h.cfg.Dir.RemoveLog(l.log.ID); err != nil {
		h.log.Error("removing the data of a deleted log failed; retrying", "log", l.log.ID, "error", err)
		h.retryAt(l.log.ID, h.cfg.Clock().Add(maxBackoff))
		return
	}
	if c := h.cfg.Cluster; c != nil {
		c.promises.Forget(l.log.ID)
		_ = c.heldTime.RemoveFunc(func(ref Ref) bool { return ref.Log == l.log.ID }) // a leftover is harmless
	}
	l.removed = true
}

// forget reports to the control plane that this broker has removed the files of deleted logs.
func (h *Host) forget(ctx context.Context, ids []batch.LogID) {
	if len(ids) == 0 {
		return
	}
	h.spawn(func() func() {
		call, cancel := context.WithTimeout(ctx, controlTimeout)
		defer cancel()
		err := h.cfg.ControlPlane.Forget(call, ids...)
		return func() {
			if err == nil || ctx.Err() != nil {
				return
			}
			h.log.Warn("confirming the removal of deleted logs failed; retrying", "error", err)
			for _, id := range ids {
				if l := h.catalog.logs[id]; l != nil {
					l.removed = false
					h.retryAt(id, h.cfg.Clock().Add(controlTimeout))
				}
			}
		}
	})
}
