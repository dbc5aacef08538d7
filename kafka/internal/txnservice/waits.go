// SPDX-License-Identifier: Apache-2.0

package txnservice

import (
	"context"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/kafka/internal/coordinator"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/kafka/internal/txn"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// A decision reaches a transaction's partitions and groups at different times, and its producer may hear
// of it before any of them. This file keeps reads from overtaking it. They ask the coordinator
// of each open slot that they meet, and wait or fail if it has decided to commit.

const (
	// maxQuestions limits the concurrent questions to coordinators for one partition or group.
	maxQuestions = 16
	// MinSlotPoll and MaxSlotPoll bound the pause between two looks at open slots, which doubles.
	MinSlotPoll, MaxSlotPoll = time.Millisecond, 50 * time.Millisecond
	// classifyInterval is how often a waiting end offset asks again, because a rebalance may have begun.
	classifyInterval = 500 * time.Millisecond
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

// awaitedSlot is an open transaction for which an end offset waits.
type awaitedSlot struct {
	control.KafkaProducer // as it was when the request arrived
	wait                  txn.EndWait
}

// over reports whether the wait has ended, given the transactions that are open now.
func (a *awaitedSlot) over(open []control.KafkaProducer) bool {
	i := slices.IndexFunc(open, func(p control.KafkaProducer) bool { return p.ID == a.ID && p.Transaction == a.Transaction })
	switch {
	case a.wait == txn.NoWait || i < 0:
		return true
	case a.wait == txn.UntilEnd:
		return false
	}
	return open[i].LastStaged != a.LastStaged || a.wait == txn.UntilPause && open[i].Quiet >= txn.LongestPause
}

// AffectEnds reports whether an end offset may have to wait for transactions.
func (t *Service) AffectEnds() bool { return t.Staging != nil && t.enabled.Load() }

// AwaitEnd returns an end offset that is inside no transaction. stable is set for read_committed. It
// requires [Service.AffectEnds].
func (t *Service) AwaitEnd(ctx context.Context, shard control.ShardRef, stable, compacted bool) (uint64, error) {
	// As in Kafka, the stable offset may precede a transaction whose commit is in flight.
	if !stable {
		if err := t.awaitOpenSlots(ctx, shard, compacted); err != nil {
			return 0, err
		}
	}
	return t.Staging.AwaitEnd(ctx, shard)
}

// LeastEnd returns an offset that a shard is sure to reach, or 0. Fetch reports it as the high-water
// mark, so that a consumer does not take the middle of a transaction for the end of its partition.
func (t *Service) LeastEnd(shard control.ShardRef) uint64 {
	if !t.AffectEnds() {
		return 0
	}
	return t.Staging.LeastEnd(shard)
}

// awaitOpenSlots waits for the transactions that an end offset with read_uncommitted must follow; see
// [txn.Standing.EndWait]. Those that begin later do not count, so a busy partition cannot starve it.
func (t *Service) awaitOpenSlots(ctx context.Context, shard control.ShardRef, compacted bool) error {
	open, err := t.Staging.StagingTransactions(ctx, shard)
	if err != nil || len(open) == 0 {
		return err
	}
	awaited := make([]awaitedSlot, len(open))
	for i, p := range open {
		awaited[i] = awaitedSlot{p, txn.UntilEnd} // until its coordinator responds
	}
	var classifiedAt time.Time
	for backoff := MinSlotPoll; ; backoff = min(2*backoff, MaxSlotPoll) {
		// A failure is tried again, because a coordinator may be moving.
		if time.Since(classifiedAt) >= classifyInterval && t.classify(ctx, awaited, compacted) == nil {
			classifiedAt = time.Now()
		}
		awaited = slices.DeleteFunc(awaited, func(a awaitedSlot) bool { return a.over(open) })
		if len(awaited) == 0 {
			return nil
		}
		if !wait.Sleep(ctx, backoff) {
			return errTransactionPending
		}
		if open, err = t.Staging.StagingTransactions(ctx, shard); err != nil {
			return err
		}
	}
}

// classify sets what each slot is awaited for.
func (t *Service) classify(ctx context.Context, awaited []awaitedSlot, compacted bool) error {
	slots := make([]openSlot, len(awaited))
	for i, a := range awaited {
		s, ok := t.partitionSlot(a.KafkaProducer)
		if !ok {
			return code.New(code.NotFound, "the topic has been deleted")
		}
		slots[i] = s
	}
	replies, err := t.standings(ctx, slots)
	if err != nil {
		return err
	}
	for i, standing := range replies {
		awaited[i].wait = standing.EndWait(compacted)
		if w := awaited[i].wait; w == txn.UntilPause || w == txn.UntilEndOrBatch {
			awaited[i].wait = t.adjustForStreams(ctx, slots[i].id, w)
		}
	}
	return nil
}

// adjustForStreams replaces the usual wait for a transaction of Kafka Streams; see [txn.StreamsGroup].
func (t *Service) adjustForStreams(ctx context.Context, id groupstore.Name, usual txn.EndWait) txn.EndWait {
	id.Group = txn.StreamsGroup(id.Group)
	if id.Group == "" {
		return usual
	}
	reply, err := t.callListener(ctx, listenerCall{ID: id, AskSettled: true})
	if err != nil || !reply.Settled { // if the group's coordinator is moving, the members may be joining too
		return txn.NoWait
	}
	return txn.UntilEndOrBatch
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
