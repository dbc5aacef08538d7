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

// pendingPruner deletes the pending copies in lost/ as their shards are rebuilt.
type pendingPruner struct {
	store   *logStore
	cluster *Cluster
	copies  func() []Copy // the broker's open logs
}

// run prunes until ctx ends.
func (p pendingPruner) run(ctx context.Context) error {
	for failing := false; ; {
		remain, err := p.prune(ctx)
		if err != nil && !failing {
			p.store.logger.Warn("cannot compare an earlier copy in lost/ with the new one; retrying", "error", err)
		}
		failing = err != nil
		var again <-chan time.Time
		if remain || failing {
			again = time.After(pruneInterval)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-p.store.dir.PendingAdded():
		case <-again:
		}
	}
}

// prune makes one pass over the pending copies, and reports whether there were any.
func (p pendingPruner) prune(ctx context.Context) (found bool, err error) {
	pending, err := p.store.dir.PendingCopies()
	if len(pending) == 0 {
		return false, err
	}
	for _, c := range p.copies() {
		disk, onDisk := c.Log.(*storage.Disk)
		for _, entry := range pending[storage.ShardRef{Log: c.Ref.Log, Shard: c.Ref.Shard}] {
			if !onDisk || ctx.Err() != nil {
				break
			}
			rebuilt := storage.Rebuilt{Log: disk, Committed: c.Mark, CompleteSince: p.cluster.completeSince(c.Ref)}
			deleted, failure := p.store.dir.PrunePending(entry, rebuilt)
			if deleted > 0 {
				p.store.space.Measure()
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
	if set == nil || set.Changing || !set.Counts(c.node) {
		return 0
	}
	return set.CompleteSince
}
