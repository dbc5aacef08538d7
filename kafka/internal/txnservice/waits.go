// SPDX-License-Identifier: Apache-2.0

package txnservice

import (
	"context"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/kafka/internal/coordinator"
	"margay.dev/kafka/internal/txn"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// A decision reaches a transaction's partitions and groups at different times, and its producer may hear
// of it before any of them. This file keeps reads from overtaking it. They ask the coordinator
// of each open slot that they meet, and wait or fail if it has decided to commit.

const (
	// maxQuestions limits the concurrent questions to coordinators for one partition or group.
	maxQuestions = 16
	// MinSlotPoll and MaxSlotPoll bound the pause between two looks at open slots, which doubles.
	MinSlotPoll, MaxSlotPoll = time.Millisecond, 50 * time.Millisecond
)

var errTransactionPending = code.New(code.Unavailable, "another producer's transaction has not ended yet").Retry(MaxSlotPoll)

// standings asks the coordinators of some slots, and returns the replies in the same order.
func (t *Service) standings(ctx context.Context, slots []openSlot) ([]txn.Standing, error) {
	replies := make([]txn.Standing, len(slots))
	asking, ctx := errgroup.WithContext(ctx)
	asking.SetLimit(maxQuestions)
	for i, s := range slots {
		asking.Go(func() (err error) {
			replies[i], err = t.callListener(ctx, listenerCall{ID: s.id, Change: s.call.Change})
			return err
		})
	}
	return replies, asking.Wait()
}

// AffectEnds reports whether an end offset may have to wait for transactions.
func (t *Service) AffectEnds() bool { return t.Staging != nil && t.enabled.Load() }

// AwaitEnd returns an end offset that is inside no transaction. stable is set for read_committed. It
// requires [Service.AffectEnds].
func (t *Service) AwaitEnd(ctx context.Context, shard control.ShardRef, stable, compacted bool) (uint64, error) {
	if stable { // as in Kafka, it may precede a transaction whose commit is in flight
		return t.Staging.AwaitEnd(ctx, shard)
	}
	return t.uncommittedEnd(ctx, shard, compacted)
}

// LeastEnd returns an offset that a shard is sure to reach, or 0. Fetch reports it as the high-water
// mark, so that a consumer does not take the middle of a transaction for the end of its partition.
func (t *Service) LeastEnd(shard control.ShardRef) uint64 {
	if !t.AffectEnds() {
		return 0
	}
	return t.Staging.LeastEnd(shard)
}

// AnyCommits reports whether one of a group's open transactions is committed, or may be.
func (t *Service) AnyCommits(ctx context.Context, open []coordinator.OpenSlot) bool {
	distinct := slotSet{}
	for _, s := range open {
		distinct[groupSlot(s)] = true
	}
	replies, err := t.standings(ctx, slices.Collect(maps.Keys(distinct)))
	return err != nil || slices.ContainsFunc(replies, txn.Standing.Commits)
}
