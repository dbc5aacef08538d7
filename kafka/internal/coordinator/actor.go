// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"margay.dev/kafka/internal/actors"
	"margay.dev/kafka/internal/consumergroup"
	"margay.dev/kafka/internal/group"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/wire/code"
)

// linger is how long a group without members stays in memory after its last request.
const linger = time.Minute

// event runs on an actor's goroutine.
type event func(*actor)

// actor owns the memory of one group. It applies requests to the memory at once, and sends their
// responses after it has stored the changes. If that fails, it ends, which discards the memory.
type actor struct {
	shard   *Shard
	name    groupstore.Name
	mailbox *actors.Mailbox[event]

	stored groupstore.Head // as last read or written

	exists      bool
	core        core
	offsets     map[groupstore.Partition]groupstore.Offset
	offsetBytes int
	idle        time.Duration // see groupstore.Summary

	transactions transactions
	hasOpenSlots atomic.Bool // for other goroutines

	now       time.Time
	changed   map[groupstore.Partition]*groupstore.Offset // not stored yet
	unsaved   *group.Membership                           // not stored yet by a core that was replaced
	responses []func()                                    // not sent yet
}

func (a *actor) serve(ctx context.Context) error {
	if err := a.load(ctx); err != nil {
		return err
	}
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-a.mailbox.Wake():
		case <-timer.C:
			// If the summary differs, it is wrong in the store, and the step corrects it first.
			// Ended slots keep the group in memory, because loading it forgets its producers' connections.
			if !a.inUse() && a.transactions.slots.Len() == 0 && a.summary() == a.stored.Summary {
				if a.mailbox.Retire() {
					return actors.ErrUnused
				}
			}
		}
		if err := a.step(ctx); err != nil {
			return err
		}
		if !a.exists { // or requests for made-up names could fill the memory
			if a.mailbox.Retire() {
				return actors.ErrUnused
			}
		}
		if a.inUse() {
			timer.Reset(time.Until(a.core.Due()))
		} else {
			timer.Reset(linger)
		}
	}
}

// inUse reports whether the group has members, or has offered a client an id.
func (a *actor) inUse() bool {
	members, _ := a.core.Size()
	return members > 0
}

// load follows rule 1.
func (a *actor) load(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	if a.stored, err = a.shard.store.Head(ctx, a.name); err != nil {
		return err
	}
	if a.stored.Fence != (groupstore.Fence{}) {
		if err := a.dropMembersAfterRollback(ctx); err != nil {
			return err
		}
		// A predecessor's write may still be in flight. This makes it fail before the keys are read.
		if err := a.write(ctx, groupstore.Change{Summary: a.stored.Summary}); err != nil {
			return err
		}
	}
	return a.readKeys(ctx)
}

// readKeys fills the memory from the keys that belong to the stored head.
func (a *actor) readKeys(ctx context.Context) (err error) {
	var members groupstore.Membership
	a.offsets = map[groupstore.Partition]groupstore.Offset{}
	a.exists = a.stored.Fence != (groupstore.Fence{})
	if a.exists {
		if members, a.offsets, err = a.shard.store.Load(ctx, a.name); err != nil {
			return err
		}
	}
	for _, o := range a.offsets {
		a.offsetBytes += o.Size()
	}
	a.core = a.restoreCore(time.Now(), members)
	a.idle = a.stored.Summary.Idle
	return a.loadSlots(ctx)
}

// dropMembersAfterRollback empties a group whose shard was rolled back since its last write. It must be
// the first write, because any write hides the rollback from the next coordinator.
func (a *actor) dropMembersAfterRollback(ctx context.Context) error {
	if a.stored.Summary.Members == 0 || !group.RolledBack(group.Era(a.stored.Fence.Generation), group.Era(a.stored.Leader)) {
		return nil
	}
	old, _, err := a.shard.store.Load(ctx, a.name)
	if err != nil {
		return err
	}
	if old.Share != nil { // its members hold no positions
		return nil
	}
	empty := groupstore.Membership{Generation: old.Generation + 1, ProtocolType: old.ProtocolType}
	summary := a.stored.Summary
	summary.State, summary.Members = group.Empty, 0
	return a.write(ctx, groupstore.Change{Summary: summary, Membership: &empty})
}

// step serves the waiting requests and the timeouts. The requests come first, because a heartbeat
// may have waited for the previous write.
func (a *actor) step(ctx context.Context) error {
	requests := a.mailbox.Take()
	a.now, a.changed = time.Now(), map[groupstore.Partition]*groupstore.Offset{}
	// A commit has resolved its topics by now, so the histories are at least as recent as its logs.
	a.follow()
	for _, request := range requests {
		request(a)
	}
	a.reviewHeld()
	a.transactions.slots.Forget(a.now)
	a.core.Tick(a.now)
	a.account()
	if err := a.commit(ctx); err != nil {
		return err
	}
	for _, send := range a.responses {
		send()
	}
	a.responses = nil
	return nil
}

func (a *actor) summary() groupstore.Summary {
	_, bytes := a.core.Size()
	_, consumer := a.core.(*consumergroup.Group)
	return groupstore.Summary{
		State: a.core.State(), Consumer: consumer, ProtocolType: a.core.ProtocolType(), Members: a.core.Len(),
		Offsets: len(a.offsets), Bytes: bytes + a.offsetBytes + a.transactions.size(), Idle: a.idle,
		Transactional: a.transactions.used, Transactions: a.transactions.open, Share: a.isShare(),
	}
}

// commit stores the changes (rules 2 and 3), or else confirms that the memory is current (rule 4).
func (a *actor) commit(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	c := groupstore.Change{Summary: a.summary(), Membership: a.takeUnsaved(), Offsets: a.changed, Delete: !a.exists}
	c.Slots = a.transactions.slots.Unsaved()
	wasStored := a.stored.Fence != groupstore.Fence{}
	changed := c.Summary != a.stored.Summary || c.Membership != nil || len(c.Offsets) > 0 || len(c.Slots) > 0
	if a.exists != wasStored || (a.exists && changed) {
		return a.write(ctx, c)
	}
	if len(a.responses) == 0 {
		return nil
	}
	return a.confirm(ctx)
}

// confirm follows rule 4.
func (a *actor) confirm(ctx context.Context) error {
	current, err := a.shard.store.Head(ctx, a.name)
	if err == nil && (current.Fence != a.stored.Fence || current.Leader != a.stored.Leader) {
		return actors.ErrFenced
	}
	return err
}

func (a *actor) write(ctx context.Context, c groupstore.Change) (err error) {
	a.stored.Summary = c.Summary
	a.stored.Fence, err = a.shard.store.Write(ctx, a.name, a.stored.Fence, c)
	if errors.Is(err, code.Conflict) {
		return actors.ErrFenced
	}
	return err
}

// setOffset commits an offset, or deletes it if o is nil.
func (a *actor) setOffset(p groupstore.Partition, o *groupstore.Offset) {
	old, replaces := a.offsets[p]
	if replaces {
		a.offsetBytes -= old.Size()
	}
	a.changed[p] = o
	if o == nil {
		delete(a.offsets, p)
		return
	}
	o.Succeed(old)
	a.offsets[p] = *o
	a.offsetBytes += o.Size()
}

// remove deletes a group that has no members.
func (a *actor) remove() {
	for p := range a.offsets {
		a.setOffset(p, nil)
	}
	wasShare := a.isShare()
	a.exists, a.idle = false, 0
	a.replaceCore(group.Restore(a.now, group.Membership{}))
	if wasShare { // a commit in this same step would otherwise be stored with the share group
		a.unsaved = &group.Membership{}
	}
}

// age counts one more step of idle time, of which the first may be incomplete. It deletes the offsets
// whose retention has passed, and the group once it has none to keep.
func (a *actor) age() {
	if !a.exists || a.inUse() || a.transactions.open > 0 || a.keepsShare() { // a member may have joined since the listing
		return
	}
	for p, o := range a.offsets {
		if a.idle >= cmp.Or(o.Retention, Retention) {
			a.setOffset(p, nil)
		}
	}
	if a.idle > 0 && len(a.offsets) == 0 {
		a.remove()
		return
	}
	a.idle += ageStep
}

// query is like call, for a request that responds at once, and whose changes need not be stored.
//
// A read-only site refuses the write of rule 1, so it can load no group. The request then runs on a private
// copy of the committed keys. That copy admits no member and no commit, so it need not fence anyone.
func query[T any](ctx context.Context, s *Shard, n groupstore.Name, request func(a *actor, respond func(T))) (T, int16) {
	result, err := callOrFail(ctx, s, n, request)
	if !errors.Is(err, code.ReadOnly) {
		return result, codeOf(err)
	}
	a := &actor{shard: s, name: n, now: time.Now(), changed: map[groupstore.Partition]*groupstore.Offset{}}
	err = a.loadWithoutFencing(ctx)
	if err == nil {
		request(a, func(response T) { result = response })
	}
	return result, codeOf(err)
}

func (a *actor) loadWithoutFencing(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	if a.stored, err = a.shard.store.Head(ctx, a.name); err != nil {
		return err
	}
	if err := a.readKeys(ctx); err != nil {
		return err
	}
	return a.confirm(ctx) // a write that was accepted before the mode may have committed between the reads
}
