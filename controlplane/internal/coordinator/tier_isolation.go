// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"slices"
	"time"

	"margay.dev/controlplane/election"
	"margay.dev/controlplane/internal/placement"
	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

// A recovery abandons all copies but the leader's. Replicas elect without the catalog, so the others could
// have a new leader that acknowledges records. This file first removes them by an ordinary move.

// isolationLife is how long a shard with one member waits for the next request of its recovery.
const isolationLife = time.Minute

// isolate returns the decision that starts to reduce a shard to its leader, unless that is in progress.
func isolate(a brokerapi.Assignment) []election.Decision {
	if election.Isolating(a) && slices.Contains(a.Replication.Move.To, a.Leader) {
		return nil
	}
	return []election.Decision{start(placement.Goal{Shard: a, To: []string{a.Leader}, Reason: election.MoveIsolate})}
}

// endIsolations restores the replicas of shards whose recovery was abandoned, or whose leader has changed.
// It takes and returns the times at which it first saw each isolated shard.
func (c *Coordinator) endIsolations(ctx context.Context, seen map[control.ShardRef]time.Time) map[control.ShardRef]time.Time {
	waiting := map[control.ShardRef]time.Time{}
	var due []store.Shard
	c.store.Cached(func(st *store.State) {
		for ref, a := range st.Shards {
			switch {
			case !election.Isolating(a.Assignment):
			case !slices.Contains(a.Replication.Move.To, a.Leader): // the seed is on another broker
				due = append(due, a)
			case !election.Isolated(a.Assignment):
			case seen[ref].IsZero():
				waiting[ref] = time.Now()
			case time.Since(seen[ref]) < isolationLife:
				waiting[ref] = seen[ref]
			default:
				due = append(due, a)
			}
		}
	})
	if len(due) == 0 {
		return waiting
	}
	err := c.reassign(ctx, func(tx *store.Tx) (undone []election.Decision, _ error) {
		for _, a := range due {
			if tx.Shards[a.Ref()].Version == a.Version {
				undone = append(undone, undo(a))
			}
		}
		return undone, nil
	})
	if err != nil { // the next round tries again
		return seen
	}
	return waiting
}
