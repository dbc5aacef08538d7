// SPDX-License-Identifier: Apache-2.0

package txnservice

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"margay.dev/kafka/internal/txn"
	"margay.dev/wire/control"
)

// This file keeps writes from overtaking a commit that its producer has heard of, and that has not reached
// their shard. A key's older value would otherwise be released last.

const (
	// trustUndecided is how long a finding that no transaction is decided stays valid. One finding may
	// depend on another, so twice this must be well below [txn.EarliestReport].
	trustUndecided = txn.EarliestReport / 4
	// publishPatience is how long a publish waits for a commit. The other publishes on its lane wait too.
	publishPatience = time.Second
)

// GuardWrite implements kafka.Server.GuardWrite.
func (t *Service) GuardWrite(ctx context.Context, shard control.ShardRef, producer int64) error {
	if producer < 0 {
		return t.guardPublish(ctx, shard)
	}
	open, err := t.Broker.StagingTransactions(ctx, shard)
	if err != nil {
		return err
	}
	// A commit follows only the transactions that wrote before it, so two cannot block each other.
	position := slices.IndexFunc(open, func(p control.KafkaProducer) bool { return p.ID == producer })
	return t.requireUndecided(ctx, open[:max(position, 0)])
}

// guardPublish waits until the commits that may have been reported are readable.
func (t *Service) guardPublish(ctx context.Context, shard control.ShardRef) error {
	switch {
	case t.clear.has(shard):
		return nil
	case t.blocked.has(shard): // or each publish that is queued on a lane would wait in turn
		return errTransactionPending
	}
	ctx, cancel := context.WithTimeout(ctx, publishPatience)
	defer cancel()
	backoff := SlotBackoff()
	for {
		began := time.Now()
		if t.awaitReportedCommits(ctx, shard) == nil {
			t.clear.add(shard, began)
			return nil
		}
		if !backoff.Sleep(ctx) {
			t.blocked.add(shard, time.Now())
			return errTransactionPending
		}
	}
}

func (t *Service) awaitReportedCommits(ctx context.Context, shard control.ShardRef) error {
	open, err := t.Broker.StagingTransactions(ctx, shard)
	if err != nil {
		return err
	}
	if err := t.requireUndecided(ctx, open); err != nil {
		return err
	}
	_, err = t.Broker.AwaitEnd(ctx, shard)
	return err
}

// requireUndecided returns nil if no producer can have heard that one of the open transactions has
// committed. It does not ask about those that have just staged a batch, so busy producers cost nothing.
func (t *Service) requireUndecided(ctx context.Context, open []control.KafkaProducer) error {
	var doubtful []openSlot
	for _, p := range open {
		if p.Quiet < trustUndecided {
			continue
		}
		if s, ok := t.partitionSlot(p); ok && !t.undecided.has(s) {
			doubtful = append(doubtful, s)
		}
	}
	askedAt := time.Now()
	replies, err := t.standings(ctx, doubtful)
	if err != nil || slices.ContainsFunc(replies, txn.Standing.Commits) {
		return errTransactionPending
	}
	for _, s := range doubtful {
		t.undecided.add(s, askedAt)
	}
	return nil
}

// recent is a set whose keys expire after trustUndecided. The zero value is ready, and safe for concurrent use.
type recent[K comparable] struct {
	mu      sync.Mutex
	addedAt map[K]time.Time
	sweptAt time.Time
}

func (r *recent[K]) has(key K) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Since(r.addedAt[key]) < trustUndecided
}

func (r *recent[K]) add(key K, at time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.sweptAt) >= trustUndecided {
		maps.DeleteFunc(r.addedAt, func(_ K, at time.Time) bool { return time.Since(at) >= trustUndecided })
		r.sweptAt = time.Now()
	}
	if r.addedAt == nil {
		r.addedAt = map[K]time.Time{}
	}
	r.addedAt[key] = at
}
