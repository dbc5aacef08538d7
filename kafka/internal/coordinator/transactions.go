// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"maps"
	"slices"
	"time"

	"margay.dev/kafka/internal/consumergroup"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/kafka/internal/txn"
	"margay.dev/wire/batch"
)

// This file is a group's part in transactions. [txn.GroupSlots] has the rules.

const (
	// slotBytes is what a slot without offsets counts towards its tenant's limit.
	slotBytes = 256
	// maxPendingBytes limits the offsets of one transaction in one group, which are stored as one record.
	maxPendingBytes = 1 << 20
	// pendingCopies is how many pending copies of its committed offsets a group may hold over its tenant's
	// limit: one of each partition's owner, and one of its predecessor.
	pendingCopies = 2
)

// transactions is the state of a group that concerns transactional producers.
type transactions struct {
	slots *txn.GroupSlots[groupstore.Partition, groupstore.Offset]
	used  bool // the group has had a slot
	open  int
	bytes int // size of the pending offsets
	held  []heldSync
}

// heldSync is the response to a SyncGroup that waits for a [txn.Handover].
type heldSync struct {
	who       group.Identity
	handover  txn.Handover
	result    group.SyncResult
	respond   func(group.SyncResult)
	abandoned <-chan struct{}
}

// loadSlots reads the group's slots, after its fence has been written.
func (a *actor) loadSlots(ctx context.Context) (err error) {
	var stored []groupstore.Slot
	t := &a.transactions
	t.used = a.stored.Summary.Transactional
	if t.used {
		if stored, err = a.shard.store.Slots(ctx, a.name); err != nil {
			return err
		}
	}
	t.slots = txn.LoadGroupSlots(time.Now(), stored)
	a.countSlots()
	return nil
}

func (a *actor) countSlots() {
	t := &a.transactions
	t.open, t.bytes = 0, 0
	for s := range t.slots.Open {
		t.open++
		t.bytes += offsetsSize(s.Offsets)
	}
	a.hasOpenSlots.Store(t.open > 0)
}

func (t *transactions) size() int { return t.bytes + slotBytes*t.slots.Len() }

func offsetsSize(offsets Offsets) (bytes int) {
	for _, o := range offsets {
		bytes += o.Size()
	}
	return bytes
}

// ChangeSlot opens or ends a transaction in a group. Opening creates the group if necessary, and fails with
// INVALID_COMMIT_OFFSET_SIZE at a limit of the tenant. An end is never refused.
func (s *Shard) ChangeSlot(ctx context.Context, n groupstore.Name, transactionalID string, c txn.Change) int16 {
	return callForCode(ctx, s, n, func(a *actor) int16 { return a.changeSlot(transactionalID, c) })
}

func (a *actor) changeSlot(transactionalID string, c txn.Change) int16 {
	t, left := &a.transactions, a.account()
	switch {
	case c.State != batch.SlotOpen && !a.exists:
		// The producer never got to send offsets. If the slot is opened late, it becomes overdue.
		return errcode.None
	case c.State != batch.SlotOpen:
	case !a.exists && left.groups <= 0, !t.slots.Has(c.Producer) && left.bytes < slotBytes:
		return errcode.InvalidCommitOffsetSize
	}
	a.exists, a.idle, t.used = true, 0, true
	for p, o := range t.slots.Change(a.now, transactionalID, c) {
		a.setOffset(p, &o)
	}
	a.countSlots()
	return errcode.None
}

// CommitInTransaction adds offsets to a producer's open transaction. The result may be [txn.Replaced].
func (s *Shard) CommitInTransaction(ctx context.Context, n groupstore.Name, r txn.Request, who group.Identity, offsets Offsets) int16 {
	return callForCode(ctx, s, n, func(a *actor) int16 {
		t := &a.transactions
		if code := t.slots.Admit(r); code != errcode.None {
			return code
		}
		if code := a.admitMember(who, offsets); code != errcode.None {
			return code
		}
		pending := maps.Clone(offsets)
		maps.Insert(pending, maps.All(t.slots.Pending(r.Producer)))
		maps.Copy(pending, offsets)
		limit := min(maxPendingBytes, s.store.Limits.Effective().Record/8) // JSON may escape every byte
		if offsetsSize(pending) > limit || !a.mayHoldPending(t.slots.Pending(r.Producer), pending) {
			return errcode.InvalidCommitOffsetSize
		}
		t.slots.Add(r.Producer, who.ID, offsets)
		a.countSlots()
		return errcode.None
	})
}

// mayHoldPending reports whether the tenant's limit lets a transaction's pending offsets change.
func (a *actor) mayHoldPending(before, after Offsets) bool {
	left := max(a.account().bytes, 0)
	added := offsetsSize(after) - offsetsSize(before)
	if added <= left {
		return true
	}
	// As in Commit, offsets that replace committed ones succeed even over the limit, so that consumers
	// advance. Each producer has its own copy, so the group's total needs a bound.
	growth := offsetsSize(after)
	for p := range after {
		if committed, ok := a.offsets[p]; ok {
			growth -= committed.Size()
		}
	}
	return growth <= left && a.transactions.bytes+added <= pendingCopies*a.offsetBytes
}

// admitMember checks the consumer in whose name a producer commits, if it names one.
func (a *actor) admitMember(who group.Identity, offsets Offsets) int16 {
	if who.ID == "" && who.InstanceID == "" && who.Generation < 0 && !a.isShare() {
		return errcode.None
	}
	switch code := a.admitCommit(who, offsets); code {
	case errcode.RebalanceInProgress: // the member is of the current generation, and producers do not expect this code
		return errcode.None
	case errcode.StaleMemberEpoch:
		return errcode.IllegalGeneration
	default:
		return code
	}
}

// Pending lists the transactions that have a pending offset in each partition.
type Pending = map[groupstore.Partition][]OpenSlot

// Offsets returns all committed offsets of a group, and the pending ones.
func (s *Shard) Offsets(ctx context.Context, n groupstore.Name) (Offsets, Pending, int16) {
	type result struct {
		offsets Offsets
		pending Pending
	}
	r, code := query(ctx, s, n, func(a *actor, respond func(result)) {
		pending := Pending{}
		for slot := range a.transactions.slots.Open {
			for p := range slot.Offsets {
				pending[p] = append(pending[p], OpenSlot{a.name, slot.Name, slot.Change})
			}
		}
		respond(result{maps.Clone(a.offsets), pending})
	})
	return r.offsets, r.pending, code
}

// OpenSlot is a transaction that a group has not seen the end of.
type OpenSlot struct {
	Group           groupstore.Name
	TransactionalID string
	Change          txn.Change
}

// EachOpenSlot calls visit with the open slots of the shard's groups. It omits a group that fails.
func (s *Shard) EachOpenSlot(ctx context.Context, visit func(OpenSlot)) {
	for _, a := range s.groups.All() {
		if !a.hasOpenSlots.Load() {
			continue
		}
		open, _ := call(ctx, s, a.name, func(a *actor, respond func([]OpenSlot)) {
			var all []OpenSlot
			for slot := range a.transactions.slots.Open {
				all = append(all, OpenSlot{a.name, slot.Name, slot.Change})
			}
			respond(all)
		})
		for _, slot := range open {
			visit(slot)
		}
	}
}

// needsHandover reports whether assignments must wait for pending offsets; see [txn.Handover].
func (a *actor) needsHandover() bool { return a.transactions.bytes > 0 }

// holdSync returns a function that sends a classic member its assignment, once the handover has ended.
func (a *actor) holdSync(ctx context.Context, who group.Identity, respond func(group.SyncResult)) func(group.SyncResult) {
	return func(result group.SyncResult) {
		t := &a.transactions
		var handover txn.Handover
		if a.needsHandover() && result.Code == errcode.None && result.ProtocolType == group.ConsumerProtocol {
			assigned := (&group.Member{Assignment: result.Assignment}).Assigned()
			handover = t.slots.Handover(who.ID, func(p groupstore.Partition, o groupstore.Offset) bool {
				return slices.Contains(assigned[o.Topic], int32(p.Shard))
			})
		}
		if len(handover) == 0 {
			respond(result)
			return
		}
		if i := slices.IndexFunc(t.held, func(h heldSync) bool { return h.who.ID == who.ID }); i >= 0 {
			t.held[i].respond(group.SyncResult{Code: errcode.RebalanceInProgress}) // a request that the client has abandoned
			t.held = slices.Delete(t.held, i, i+1)
		}
		t.held = append(t.held, heldSync{who, handover, result, respond, ctx.Done()})
	}
}

// reviewHeld responds to the held requests that need not wait any longer.
func (a *actor) reviewHeld() {
	t := &a.transactions
	t.held = slices.DeleteFunc(t.held, func(h heldSync) bool {
		select {
		case <-h.abandoned:
			return true
		default:
		}
		code := errcode.UnknownMemberID
		if c, classic := a.core.(*group.Group); classic {
			code = c.Heartbeat(a.now, h.who) // clients send none while they wait
		}
		switch {
		case code != errcode.None:
			h.respond(group.SyncResult{Code: code})
		case t.slots.Ended(h.handover):
			h.respond(h.result)
		default:
			return false
		}
		return true
	})
}

// withheld implements [consumergroup.Group.Withheld].
func (a *actor) withheld(member string, log batch.LogID, partition int32) bool {
	return a.needsHandover() && a.transactions.slots.Withholds(member, groupstore.Partition{Log: log, Shard: uint32(partition)})
}

// withhold replaces a heartbeat's assignment with an error while a handover has not ended. The member
// then repeats its heartbeat, as after a lost response. This concerns only the partitions that [actor.withheld]
// has not kept back, such as those that a stored membership has assigned already.
func (a *actor) withhold(member string, result consumergroup.Result) consumergroup.Result {
	t := &a.transactions
	if !a.needsHandover() || len(result.Assignment) == 0 {
		return result
	}
	handover := t.slots.Handover(member, func(p groupstore.Partition, _ groupstore.Offset) bool {
		return slices.ContainsFunc(result.Assignment, func(t consumergroup.TopicPartitions) bool {
			return t.Log == p.Log && slices.Contains(t.Partitions, int32(p.Shard))
		})
	})
	if len(handover) == 0 {
		return result
	}
	return consumergroup.Result{Err: errcode.New(errcode.CoordinatorLoadInProgress,
		"a transaction of a partition's previous consumer has not ended yet")}
}
