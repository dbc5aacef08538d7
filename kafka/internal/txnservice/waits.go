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
	"margay.dev/wire/wait"
)

// A decision reaches a transaction's partitions and groups at different times, and its producer may hear
// of it before any of them. This file keeps reads from overtaking it. They ask the coordinator
// of each open slot that they meet, and wait or fail if it has decided to commit.

const (
	// maxQuestions limits the concurrent questions to coordinators for one partition or group.
	maxQuestions = 16
	// minSlotPoll and maxSlotPoll bound the pause between two looks at open slots, which doubles.
	minSlotPoll, maxSlotPoll = time.Millisecond, 50 * time.Millisecond
)

var errTransactionPending = code.New(code.Unavailable, "another producer's transaction has not ended yet").Retry(maxSlotPoll)

// SlotBackoff returns the pauses of a caller that polls open slots.
func SlotBackoff() wait.Backoff { return wait.Backoff{First: minSlotPoll, Max: maxSlotPoll} }

// standings asks the coordinators of some slots, and returns the replies in the same order.
func (t *Service) standings(ctx context.Context, slots []openSlot) ([]txn.Standing, error) {
	replies := make([]txn.Standing, len(slots))
	asking, ctx := errgroup.WithContext(ctx)
	asking.SetLimit(maxQuestions)
	for i, s := range slots {
		asking.Go(func() error {
			reply, err := t.callListener(ctx, listenerCall{ID: s.id, Change: s.call.Change})
			replies[i] = reply.Standing
			return err
		})
	}
	return replies, asking.Wait()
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
