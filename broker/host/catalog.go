// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"margay.dev/broker/internal/disk/diskspace"
	"margay.dev/broker/replica"
	"margay.dev/internal/brokerapi"
	"margay.dev/router"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

const (
	// Elections wait for the feed, so a failed request is repeated soon.
	feedFirstBackoff = 50 * time.Millisecond
	feedMaxBackoff   = time.Second
	// controlTimeout bounds one call of Lead or Forget.
	controlTimeout = 10 * time.Second
	// savePoll is the pause between two checks of a [CatalogSaver].
	savePoll = 10 * time.Millisecond
)

// catalog is the host's copy of the control plane's catalog. The host's loop owns it.
type catalog struct {
	version   uint64
	current   bool // the catalog lists this process, so it is no older than any that an earlier process saw
	logs      map[batch.LogID]*catalogLog
	addresses map[string]string    // client address by node
	dirty     map[batch.LogID]bool // logs to reconcile
	unmerged  []Ref                // shards whose listed assignment has changed
}

// catalogLog is one log and its assignments.
type catalogLog struct {
	log         *control.Log           // replaced, never modified
	listed      []brokerapi.Assignment // assignments as the catalog lists them
	assignments []brokerapi.Assignment // the catalog's assignments, merged with newer ones from leaders
	absent      bool                   // the catalog no longer lists the log; this entry is removed once its shards are closed
	deletedAt   uint64                 // the first version that marks it as deleted, or zero
	removed     bool                   // the log is deleted, and its files are gone
	forgetDue   bool                   // the files are gone, and the control plane has not been told
	purge       purge
}

func (l *catalogLog) live() bool { return !l.absent && !l.log.Deleted }

// merge applies a change and marks the logs that it affects.
func (c *catalog) merge(change *brokerapi.Change) {
	c.version = change.Version
	moved := false
	for _, n := range change.Nodes {
		moved = moved || c.addresses[n.ID] != n.Address
		c.addresses[n.ID] = n.Address
	}
	if change.Full || moved {
		for id, l := range c.logs {
			c.dirty[id] = true
			if change.Full {
				l.absent, l.removed = true, false
				clear(l.listed)
				clear(l.assignments)
			}
		}
	}
	for _, log := range change.Logs {
		l := c.logs[log.ID]
		if l == nil {
			l = &catalogLog{}
			c.logs[log.ID] = l
		}
		if !log.Deleted {
			l.deletedAt, l.forgetDue, l.purge.done = 0, false, false
		} else if l.deletedAt == 0 {
			l.deletedAt = change.Version
		}
		l.log, l.absent, c.dirty[log.ID] = &log, false, true
		for len(l.assignments) < log.Shards {
			l.listed, l.assignments = append(l.listed, brokerapi.Assignment{}), append(l.assignments, brokerapi.Assignment{})
		}
	}
	for _, a := range change.Assignments {
		if l := c.logs[a.Log]; l != nil && int(a.Shard) < len(l.assignments) {
			l.listed[a.Shard], l.assignments[a.Shard], c.dirty[a.Log] = a, a, true
			c.unmerged = append(c.unmerged, a.Ref())
		}
	}
	for _, id := range change.Forgotten {
		if l := c.logs[id]; l != nil {
			l.absent, c.dirty[id] = true, true
		}
	}
}

// catalogFeed reads the catalog's changes from the control plane.
type catalogFeed struct {
	plane ControlPlane
	log   *slog.Logger
}

// follow reads the feed until ctx ends. While the feed fails, the last state applies.
func (f catalogFeed) follow(ctx context.Context, to chan<- *brokerapi.Change) error {
	var version uint64
	backoff := wait.Backoff{First: feedFirstBackoff, Max: feedMaxBackoff}
	for {
		change, err := f.next(ctx, version)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			pause := backoff.Next()
			if pause == feedFirstBackoff { // warn once per outage
				f.log.Warn("catalog watch failed; keeping the current state and retrying", "error", err)
			}
			if !wait.Sleep(ctx, pause) {
				return ctx.Err()
			}
			continue
		}
		version = change.Version
		backoff.Reset()
		select {
		case to <- &change:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (f catalogFeed) next(ctx context.Context, after uint64) (brokerapi.Change, error) {
	if feed, ok := f.plane.(ChangeFeed); ok {
		return feed.Changes(ctx, after)
	}
	s, err := f.plane.Watch(ctx, after)
	return brokerapi.Change{Snapshot: s, Full: true}, err
}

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

// routesOf builds a log's entry in the routing map.
func (h *Host) routesOf(l *catalogLog) *router.Log {
	r := &router.Log{ID: router.LogID(l.log.ID), Name: l.log.FullName(), Info: l.log, Shards: make([]router.Shard, l.log.Shards)}
	for i := range r.Shards {
		a := l.assignments[i]
		route := router.Shard{Leader: a.Leader, Address: h.catalog.addresses[a.Leader], Generation: a.Generation}
		switch s := h.entries[a.Ref()]; {
		case s == nil || !h.assigned(l, a):
		case s.member: // a local fault leads to an election, so clients are not told of it
			if s.status.Serving != nil && s.status.Generation == a.Generation {
				route.Handle = s.status.Serving
			}
		case s.status.Serving != nil:
			route.Handle = s.status.Serving
			route.Generation = s.status.Serving.View().Generation
		case s.damaged != nil:
			route.Fault = h.store.FaultText(s.damaged)
		case errors.Is(s.retry.Err, diskspace.ErrNoDescriptor):
			route.NoRoom = s.retry.Err.Error()
		}
		r.Shards[i] = route
	}
	return r
}

// WaitApplied waits until the routing map reflects at least this catalog version.
func (h *Host) WaitApplied(ctx context.Context, version uint64) error {
	for {
		h.health.mu.Lock()
		applied, moved := h.health.applied, h.health.moved
		h.health.mu.Unlock()
		if applied >= version {
			return nil
		}
		select {
		case <-moved:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Format returns the format version that the host may write. It never falls, and is safe for concurrent use.
func (h *Host) Format() control.Format {
	return max(control.Format(h.format.Load()), control.FormatMinimum)
}

// noteFormat adopts the catalog's format version, and records it or the next one in the data directory. If that
// fails, the next change of the catalog tries again.
func (h *Host) noteFormat(change *brokerapi.Change) {
	h.format.Store(int64(max(h.Format(), change.Format)))
	h.recordFormat(max(h.Format(), change.NextFormat))
}

// recordFormat records a version in the data directory, and logs the first of a series of failures.
func (h *Host) recordFormat(version control.Format) {
	err := h.cfg.Dir.RaiseFormat(int(version))
	if err != nil && !h.formatFailed {
		h.log.Error("cannot record the format version in the data directory; no shard opens without it", "format", version, "error", err)
	}
	h.formatFailed = err != nil
	if min(h.Format(), control.Format(h.cfg.Dir.Format())) >= control.FormatSharedIDs && !h.SharesIDs() {
		h.shareIDs()
	}
}

// shareIDs permits shared ids, and has the next [Host.apply] reconfigure the open shards.
func (h *Host) shareIDs() {
	h.shards.SharedIDs.Store(true)
	for id, l := range h.catalog.logs {
		l.log = new(*l.log) // a replica ignores the settings that it already has
		h.catalog.dirty[id] = true
	}
}

// SharesIDs reports whether the cluster has [control.FormatSharedIDs], and the data directory has recorded it.
// It is safe for concurrent use.
func (h *Host) SharesIDs() bool { return h.shards.SharedIDs.Load() }

// formatUnrecorded reports whether the data directory lacks [Host.Format]. No shard may open until it has
// it: a release without that version would open the directory, and take the new batches for damage.
func (h *Host) formatUnrecorded() bool { return h.cfg.Dir.Format() < int(h.Format()) }

// noteReadOnly adopts the catalog's read-only mode. It must precede the opening of any shard of the
// change, which would otherwise push its overdue ticks.
func (h *Host) noteReadOnly(order control.ReadOnly) {
	switch changed := h.replicas.SetReadOnly(order); {
	case !changed:
	case order.Version == 0:
		h.log.Info("the read-only mode has ended; accepting writes")
	default:
		h.log.Warn("an operator has made this site read-only; refusing writes", "since", order.Since, "new_site", order.NewSite)
	}
}
