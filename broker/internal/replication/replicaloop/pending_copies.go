// SPDX-License-Identifier: Apache-2.0

package replicaloop

import (
	"context"
	"errors"
	"time"

	"margay.dev/storage"
)

// pruneInterval is how often the pending copies in lost/ are compared with the new ones. A rebuild
// needs additional disk space for what it copies in this time.
const pruneInterval = time.Second

// PrunePendingCopies deletes the pending copies in lost/ as their shards are rebuilt, until ctx ends. It
// needs a cluster.
func (p *Pool) PrunePendingCopies(ctx context.Context) error {
	for failing := false; ; {
		remain, err := p.prune(ctx)
		if err != nil && !failing {
			p.cfg.Store.Logger.Warn("cannot compare an earlier copy in lost/ with the new one; retrying", "error", err)
		}
		failing = err != nil
		var again <-chan time.Time
		if remain || failing {
			again = time.After(pruneInterval)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-p.cfg.Store.Dir.PendingAdded():
		case <-again:
		}
	}
}

// prune makes one pass over the pending copies, and reports whether there were any.
func (p *Pool) prune(ctx context.Context) (found bool, err error) {
	pending, err := p.cfg.Store.Dir.PendingCopies()
	if len(pending) == 0 {
		return false, err
	}
	for _, c := range p.Copies() {
		disk, onDisk := c.Log.(*storage.Disk)
		for _, entry := range pending[storage.ShardRef{Log: c.Ref.Log, Shard: c.Ref.Shard}] {
			if !onDisk || ctx.Err() != nil {
				break
			}
			rebuilt := storage.Rebuilt{Log: disk, Committed: c.Mark, CompleteSince: p.cfg.Cluster.CompleteSince(c.Ref)}
			deleted, failure := p.cfg.Store.Dir.PrunePending(entry, rebuilt)
			if deleted > 0 {
				p.cfg.Store.Space.Measure()
			}
			// The new copy may close, or delete its oldest segment, at any time.
			if !errors.Is(failure, storage.ErrClosed) && !errors.Is(failure, storage.ErrDropped) {
				err = errors.Join(err, failure)
			}
		}
	}
	return true, err
}
