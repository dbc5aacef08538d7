// SPDX-License-Identifier: Apache-2.0

package txncoordinator

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"margay.dev/kafka/internal/actors"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/kafka/internal/txn"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

const (
	// linger is how long an id without a transaction stays in memory. Flink uses each id only once.
	linger = 10 * time.Second
	// pollInterval is how often an ongoing transaction is read, in case an operator has aborted it.
	pollInterval = 2 * time.Second
	// maxCalls limits the concurrent attempts of one transaction.
	maxCalls = 64
	// The pause between two attempts at a call doubles between these bounds.
	minPause, maxPause = 5 * time.Millisecond, 250 * time.Millisecond
	// warnInterval is how long a call may fail before that is logged, and logged again.
	warnInterval = 30 * time.Second
)

// event runs on an actor's goroutine.
type event func(context.Context, *actor)

// actor owns the memory of one transactional id. If it cannot store a change, it ends, which discards
// the memory.
type actor struct {
	shard   *Shard
	name    groupstore.Name
	mailbox *actors.Mailbox[event]

	core   *txn.Coordinator
	fence  groupstore.Fence // as last read or written
	leader uint64           // the generation for which the memory is valid
	calls  calls
}

// calls are the goroutines that deliver one change to the participants.
type calls struct {
	change  txn.Change
	start   func(txn.Call) // nil before the first
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// ended runs after serve has returned.
func (a *actor) ended(shardCtx context.Context, cause error) {
	s := a.shard
	a.calls.running.Wait()
	if !errors.Is(cause, actors.ErrUnused) {
		wait.Signal(s.failed)
	}
	s.report(shardCtx, cause, "cannot read or store a Kafka transaction; its producer will retry", a.attributes()...)
}

func (a *actor) attributes(more ...any) []any {
	return append([]any{"tenant", a.name.Tenant, "namespace", a.name.Namespace, "transactional_id", a.name.Group}, more...)
}

func (a *actor) serve(ctx context.Context) error {
	if err := a.load(ctx); err != nil {
		return err
	}
	timer := time.NewTimer(0)
	defer timer.Stop()
	for timedOut := false; ; {
		if err := a.step(ctx, timedOut); err != nil {
			return err
		}
		record := a.core.Record()
		unused := record == nil || (timedOut && !record.Transaction.Unfinished())
		if unused && a.mailbox.Retire() {
			return actors.ErrUnused
		}
		if due := a.core.Due(); due.IsZero() {
			timer.Reset(linger)
		} else {
			timer.Reset(min(time.Until(due), pollInterval))
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-a.mailbox.Wake():
			timedOut = false
		case <-timer.C:
			timedOut = len(a.mailbox.Wake()) == 0 // otherwise the id is in use, and must stay in memory
		}
	}
}

// keepFloor saves the floor for the id's next actor.
func (a *actor) keepFloor() {
	a.shard.mu.Lock()
	defer a.shard.mu.Unlock()
	if a.core != nil && a.core.Record() != nil {
		a.shard.floors.put(a.name, keptFloor{a.core.Floor(), a.core.Record().Identity})
	}
}

func (a *actor) load(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	stored, err := a.shard.cfg.Store.Transactional(ctx, a.name)
	if err != nil {
		return err
	}
	a.fence, a.leader = stored.Fence, stored.Leader
	a.shard.mu.Lock()
	kept := a.shard.floors.take(a.name)
	a.shard.mu.Unlock()
	var floor uint64
	if stored.Record != nil && stored.Record.Identity == kept.identity {
		floor = kept.floor
	}
	limits := a.shard.cfg.Store.Limits.Effective()
	a.core = txn.Load(time.Now(), txn.Start{
		Record: stored.Record, RolledBack: stored.RolledBack(), Floor: floor, Seed: rand.Uint64(),
		MaxTimeout: a.shard.cfg.MaxTimeout,
		MaxBytes:   min(limits.Record, limits.Batch) / 2, // the rest is for the keys and the other fields
	})
	return nil
}

// step applies the waiting events and the timeout, and performs their effects. The events come first,
// because a commit may have waited for the previous write.
func (a *actor) step(ctx context.Context, poll bool) error {
	for _, e := range a.mailbox.Take() {
		e(ctx, a)
	}
	timedOut := a.core.Tick(time.Now())
	effects := a.core.Effects()
	respond(effects.Early)
	if effects.Store != nil || len(effects.Responses) > 0 || poll {
		if err := a.store(ctx, effects.Store); err != nil {
			return err
		}
	}
	if timedOut {
		a.shard.cfg.Warn("a Kafka transaction has timed out and is aborted", a.attributes("timeout", effects.Store.Timeout)...)
	}
	for _, call := range effects.Calls {
		a.call(ctx, call)
	}
	respond(effects.Responses)
	return nil
}

func respond(responses []txn.Response) {
	for _, r := range responses {
		r.To.(chan txn.Response) <- r
	}
}

// store writes a record. If that is nil, it confirms that the memory is current.
func (a *actor) store(ctx context.Context, record *txn.Record) error {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	store := a.shard.cfg.Store
	if record == nil {
		current, err := store.Transactional(ctx, a.name)
		if err == nil && (current.Fence != a.fence || current.Leader != a.leader) {
			return actors.ErrFenced
		}
		return err
	}
	var err error
	a.fence, err = store.WriteTransactional(ctx, a.name, a.fence, record)
	// A write in another generation may have been preceded by a rollback, or by another coordinator.
	if errors.Is(err, code.Conflict) || (err == nil && a.fence.Generation != a.leader) {
		return actors.ErrFenced
	}
	return err
}

// call starts to deliver a change, and stops delivering an earlier one.
func (a *actor) call(ctx context.Context, call txn.Call) {
	c := &a.calls
	if c.start == nil || c.change != call.Change {
		if c.cancel != nil {
			c.cancel()
		}
		ctx, cancel := context.WithCancel(ctx)
		attempts := make(chan struct{}, maxCalls)
		c.change, c.cancel = call.Change, cancel
		c.start = func(call txn.Call) { c.running.Go(func() { a.deliver(ctx, call, attempts) }) }
	}
	c.start(call)
}

// deliver repeats a call until it succeeds or ctx ends. Giving up would tear a decided transaction,
// so only an opening can be refused.
func (a *actor) deliver(ctx context.Context, call txn.Call, attempts chan struct{}) {
	warnAt := time.Now().Add(warnInterval)
	backoff := wait.Backoff{First: minPause, Max: maxPause}
	for {
		select {
		case attempts <- struct{}{}:
		case <-ctx.Done():
			return
		}
		err := a.shard.cfg.Deliver(ctx, a.name, call)
		<-attempts
		switch {
		case err == nil:
			a.finishCall(call, (*txn.Coordinator).Done)
			return
		case call.Change.State == batch.SlotOpen && errors.Is(err, code.ProducersFull):
			// Kafka's responses have no field for the reason.
			a.warnOfCall("a partition or group has reached a limit and refuses a Kafka transaction", call, err)
			a.finishCall(call, (*txn.Coordinator).Refused)
			return
		case ctx.Err() == nil && time.Now().After(warnAt):
			a.warnOfCall("a Kafka transaction waits for a partition or group", call, err)
			warnAt = time.Now().Add(warnInterval)
		}
		if !backoff.Sleep(ctx) {
			return
		}
	}
}

// finishCall passes a call's result to the core, on the actor's goroutine.
func (a *actor) finishCall(call txn.Call, result func(*txn.Coordinator, txn.Call)) {
	a.mailbox.Post(func(_ context.Context, a *actor) { result(a.core, call) })
}

func (a *actor) warnOfCall(msg string, call txn.Call, err error) {
	p := call.Participant
	a.shard.cfg.Warn(msg, a.attributes("topic", p.Topic, "partition", p.Shard, "group", p.Group, "error", err)...)
}
