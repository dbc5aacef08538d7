// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"errors"
	"time"

	"margay.dev/storage"
)

// pruneInterval is how often the pending copies in lost/ are compared with the new ones. A rebuild
// needs additional disk space for what it copies in this time.
const pruneInterval = time.Second

// prunePendingCopies deletes the pending copies in lost/ as their shards are rebuilt, until ctx ends.
func (h *Host) prunePendingCopies(ctx context.Context) error {
	for failing := false; ; {
		remain, err := h.prunePending(ctx)
		if err != nil && !failing {
			h.log.Warn("cannot compare an earlier copy in lost/ with the new one; retrying", "error", err)
		}
		failing = err != nil
		var again <-chan time.Time
		if remain || failing {
			again = time.After(pruneInterval)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-h.cfg.Dir.PendingAdded():
		case <-again:
		}
	}
}

// prunePending makes one pass over the pending copies, and reports whether there were any.
func (h *Host) prunePending(ctx context.Context) (found bool, err error) {
	pending, err := h.cfg.Dir.PendingCopies()
	if len(pending) == 0 {
		return false, err
	}
	for _, c := range h.Copies() {
		disk, onDisk := c.Log.(*storage.Disk)
		for _, entry := range pending[storage.ShardRef{Log: c.Ref.Log, Shard: c.Ref.Shard}] {
			if !onDisk || ctx.Err() != nil {
				break
			}
			rebuilt := storage.Rebuilt{Log: disk, Committed: c.Mark, CompleteSince: h.cfg.Cluster.completeSince(c.Ref)}
			deleted, failure := h.cfg.Dir.PrunePending(entry, rebuilt)
			if deleted > 0 {
				h.space.Measure()
			}
			// The new copy may close, or delete its oldest segment, at any time.
			if !errors.Is(failure, storage.ErrClosed) && !errors.Is(failure, storage.ErrDropped) {
				err = errors.Join(err, failure)
			}
		}
	}
	return true, err
}

// completeSince returns [storage.Rebuilt.CompleteSince] for this broker's copy of a shard.
func (c *Cluster) completeSince(ref Ref) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	set := c.known[ref].Replication
	if set == nil || set.Changing || !set.Counts(c.host.cfg.Node) {
		return 0
	}
	return set.CompleteSince
}
