// SPDX-License-Identifier: Apache-2.0

package txnservice

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/kafka/internal/txn"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// This file makes an end offset with read_uncommitted wait for, or pass, the open transactions of its
// partition. [txn.Standing.EndWait] has the rule.

const (
	// classifyInterval is how often a waiting end offset asks again, because a transaction ages, and a
	// rebalance may have begun.
	classifyInterval = 250 * time.Millisecond
	// maxPassed limits the partitions in [lastPassed].
	maxPassed = 10_000
)

// awaitedSlot is an open transaction for which an end offset waits.
type awaitedSlot struct {
	control.KafkaProducer // as it was when the request arrived
	slot                  openSlot
	wait                  txn.EndWait
	hasStaged             bool // another batch, since the request arrived
}

// follow updates the wait, given the transactions that are open now.
func (a *awaitedSlot) follow(open []control.KafkaProducer) {
	i := indexOf(open, a.KafkaProducer)
	if i < 0 {
		a.wait = txn.NoWait
		return
	}
	a.hasStaged = open[i].LastStaged != a.LastStaged
}

// uncommittedEnd returns the end offset from before the wait for the open transactions, unless one of them
// has ended meanwhile. A consumer that starts at the later offset skips what others wrote during the wait.
func (t *Service) uncommittedEnd(ctx context.Context, shard control.ShardRef, compacted bool) (uint64, error) {
	// The list comes first. A transaction that ends between the two calls would otherwise be in neither.
	open, err := t.Staging.StagingTransactions(ctx, shard)
	if err != nil {
		return 0, err
	}
	before, err := t.Staging.AwaitEnd(ctx, shard)
	if err != nil || len(open) == 0 {
		return before, err
	}
	if err := t.awaitOpenSlots(ctx, shard, open, compacted); err != nil {
		return 0, err
	}
	remaining, err := t.Staging.StagingTransactions(ctx, shard)
	if err != nil {
		return 0, err
	}
	for _, p := range open {
		if indexOf(remaining, p) < 0 { // it may have committed
			return t.Staging.AwaitEnd(ctx, shard)
		}
	}
	return before, nil
}

// indexOf returns the position of a producer's transaction among the open ones, or -1.
func indexOf(open []control.KafkaProducer, of control.KafkaProducer) int {
	return slices.IndexFunc(open, func(p control.KafkaProducer) bool { return p.ID == of.ID && p.Transaction == of.Transaction })
}

// awaitOpenSlots returns once each of the open transactions has ended or has been passed. Those that begin
// later do not count, so a busy partition cannot starve it.
func (t *Service) awaitOpenSlots(ctx context.Context, shard control.ShardRef, open []control.KafkaProducer, compacted bool) (err error) {
	awaited := make([]awaitedSlot, len(open))
	for i, p := range open {
		s, ok := t.partitionSlot(p)
		if !ok {
			return code.New(code.NotFound, "the topic has been deleted")
		}
		awaited[i] = awaitedSlot{KafkaProducer: p, slot: s, wait: txn.UntilEnd} // until its coordinator responds
	}
	var classifiedAt time.Time
	for backoff := MinSlotPoll; ; backoff = min(2*backoff, MaxSlotPoll) {
		// A failure is tried again, because a coordinator may be moving.
		if time.Since(classifiedAt) >= classifyInterval && t.classifyAll(ctx, awaited, compacted) == nil {
			classifiedAt = time.Now()
		}
		awaited = slices.DeleteFunc(awaited, func(a awaitedSlot) bool { return a.wait == txn.NoWait })
		if len(awaited) == 0 {
			return nil
		}
		if !wait.Sleep(ctx, backoff) {
			return errTransactionPending
		}
		if open, err = t.Staging.StagingTransactions(ctx, shard); err != nil {
			return err
		}
		for i := range awaited {
			awaited[i].follow(open)
		}
	}
}

// classifyAll sets what each slot is still awaited for.
func (t *Service) classifyAll(ctx context.Context, awaited []awaitedSlot, compacted bool) error {
	var asking errgroup.Group
	asking.SetLimit(maxQuestions)
	for i := range awaited {
		a := &awaited[i]
		if a.wait == txn.NoWait {
			continue
		}
		asking.Go(func() error {
			next, err := t.classify(ctx, a, compacted)
			if err == nil {
				a.wait = next
			}
			return err
		})
	}
	return asking.Wait()
}

// classify returns what a slot is still awaited for. It passes the slot if it may, so it never returns
// [txn.Pass].
func (t *Service) classify(ctx context.Context, a *awaitedSlot, compacted bool) (txn.EndWait, error) {
	standing, err := t.callListener(ctx, listenerCall{ID: a.slot.id, Change: a.slot.call.Change})
	if err != nil {
		return 0, err
	}
	next := standing.EndWait()
	if !standing.LacksOffsets() {
		return next, nil
	}
	if group := txn.StreamsGroup(a.slot.id.Group); group != "" {
		name := a.slot.id
		name.Group = group
		reply, err := t.callListener(ctx, listenerCall{ID: name, AskSettled: true})
		switch {
		case err != nil || !reply.Settled: // if the group's coordinator is moving, the members may be joining too
			return t.pass(ctx, a)
		case reply.HasMembers && !compacted: // no state
			return t.pass(ctx, a)
		case reply.HasMembers:
			next = txn.UntilEndOrBatch
		case compacted:
			next = max(next, txn.UntilEndOrBatch)
		}
	}
	// A processor that takes a new id after each failure would otherwise be refused every time.
	if last, found := t.passed.get(a.Shard); next == txn.Pass && found && last.id != a.slot.id {
		earlier, err := t.callListener(ctx, listenerCall{ID: last.id, Change: last.call.Change})
		if err != nil {
			return 0, err
		}
		standing.Committer = earlier.Committer
		next = standing.EndWait()
	}
	switch {
	case next == txn.UntilEndOrBatch && a.hasStaged:
		return txn.NoWait, nil
	case next != txn.Pass:
		return next, nil
	}
	t.passed.put(a.Shard, a.slot)
	return t.pass(ctx, a)
}

// pass has a slot's coordinator store that the end offset leaves it out. It returns what remains to wait for.
func (t *Service) pass(ctx context.Context, a *awaitedSlot) (txn.EndWait, error) {
	if !t.Catalog.HasFields() { // the fact cannot be stored yet
		return txn.NoWait, nil
	}
	standing, err := t.callListener(ctx, listenerCall{ID: a.slot.id, Change: a.slot.call.Change, Pass: true})
	switch {
	case err != nil:
		return 0, err
	case standing.Aborts():
		return txn.NoWait, nil
	case !standing.Passed: // it has added a group or committed meanwhile
		return txn.UntilEnd, nil
	}
	return txn.NoWait, nil
}

// lastPassed remembers the slot that an end offset has last passed in each partition, except those of
// Kafka Streams. The zero value is ready, and safe for concurrent use.
type lastPassed struct {
	mu      sync.Mutex
	byShard map[control.ShardRef]openSlot
}

func (l *lastPassed) get(shard control.ShardRef) (openSlot, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s, found := l.byShard[shard]
	return s, found
}

func (l *lastPassed) put(shard control.ShardRef, s openSlot) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byShard == nil || len(l.byShard) >= maxPassed { // forgetting costs a processor one more attempt
		l.byShard = map[control.ShardRef]openSlot{}
	}
	l.byShard[shard] = s
}
