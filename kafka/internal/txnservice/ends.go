// SPDX-License-Identifier: Apache-2.0

package txnservice

import (
	"context"
	"slices"

	"margay.dev/kafka/internal/txn"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// This file finds the end offsets of partitions with transactions. It changes no transaction.

// AffectEnds reports whether an end offset may have to wait for transactions.
func (t *Service) AffectEnds() bool { return t.enabled.Load() }

// LeastEnd returns an offset that a shard is sure to reach, or 0. Fetch reports it as the high-water
// mark, so that a consumer does not take the middle of a transaction for the end of its partition.
func (t *Service) LeastEnd(shard control.ShardRef) uint64 {
	if !t.AffectEnds() {
		return 0
	}
	return t.Broker.LeastEnd(shard)
}

// StableEnd implements fetch.Ends. As in Kafka, the offset may precede a commit that is in flight.
func (t *Service) StableEnd(ctx context.Context, shard control.ShardRef) (uint64, error) {
	return t.Broker.AwaitEnd(ctx, shard)
}

// UncommittedEnd implements fetch.Ends.
func (t *Service) UncommittedEnd(ctx, forSlots context.Context, shard control.ShardRef, rule txn.EndWait) (uint64, error) {
	// The list comes first. A transaction that ends between the two calls would otherwise be in neither.
	open, err := t.stagingSlots(ctx, shard)
	if err != nil {
		return 0, err
	}
	before, err := t.Broker.AwaitEnd(ctx, shard)
	if err != nil || len(open) == 0 {
		return before, err
	}
	mayHaveCommitted, err := t.awaitSlots(forSlots, shard, open, rule)
	if err != nil || !mayHaveCommitted {
		// A consumer that starts at a later offset would skip what others wrote while a coordinator was slow.
		return before, err
	}
	return t.Broker.AwaitEnd(ctx, shard)
}

// awaitSlots waits until those of the open slots have ended that the rule includes. Transactions that begin
// later do not count, so a busy partition cannot starve it. It returns false if no slot can have released
// records that the end offset must include.
func (t *Service) awaitSlots(ctx context.Context, shard control.ShardRef, open []openSlot, rule txn.EndWait) (bool, error) {
	standings, err := t.standings(ctx, open)
	backoff := SlotBackoff()
	for err != nil { // a coordinator may be moving
		if !backoff.Sleep(ctx) {
			return false, errTransactionPending
		}
		standings, err = t.standings(ctx, open)
	}
	awaited, forgotten := slotSet{}, false
	for i, standing := range standings {
		if rule.Includes(standing) {
			awaited[open[i]] = true
		}
		// Once its producer has begun the next transaction, a commit is reported like an abort.
		forgotten = forgotten || standing.State == ""
	}
	if len(awaited) == 0 {
		return forgotten, nil
	}
	backoff.Reset()
	for backoff.Sleep(ctx) {
		remaining, err := t.stagingSlots(ctx, shard)
		if err != nil || !slices.ContainsFunc(remaining, func(s openSlot) bool { return awaited[s] }) {
			return true, err
		}
	}
	return false, errTransactionPending
}

// stagingSlots returns the open slots that have staged records in a shard.
func (t *Service) stagingSlots(ctx context.Context, shard control.ShardRef) ([]openSlot, error) {
	producers, err := t.Broker.StagingTransactions(ctx, shard)
	if err != nil {
		return nil, err
	}
	slots := make([]openSlot, len(producers))
	for i, p := range producers {
		s, ok := t.partitionSlot(p)
		if !ok {
			return nil, code.New(code.NotFound, "the topic has been deleted")
		}
		slots[i] = s
	}
	return slots, nil
}
