// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"log/slog"
	"time"

	"margay.dev/internal/brokerapi"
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
	plane     ControlPlane
	snapshots bool // each change must hold the whole catalog
	log       *slog.Logger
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
	if feed, ok := f.plane.(ChangeFeed); ok && !f.snapshots {
		return feed.Changes(ctx, after)
	}
	s, err := f.plane.Watch(ctx, after)
	return brokerapi.Change{Snapshot: s, Full: true}, err
}
