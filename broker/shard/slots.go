// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"slices"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Limits on a shard's slots, all of which are copied into every checkpoint.
const (
	MaxSlots  = 50_000
	MaxStaged = batch.MaxSlotStaged // batches, in all slots together

	// keptSlots is the number of slots above which the idle ones are forgotten.
	keptSlots = 1000
)

// ChangeSlot opens or ends a Kafka transaction in the shard. Only the transaction's coordinator sends it,
// after it has stored what it asks for. It may arrive twice, late, or out of order.
type ChangeSlot struct {
	Producer uint64
	Name     string // the transactional id
	Epoch    uint16 // the producer's epoch from now on
	Number   uint64 // rises with each transaction of the producer
	State    batch.SlotState
	To       any
}

func (*ChangeSlot) shardEvent() {}

// StagedTotals measures a shard's unfinished transactions, including pending changes.
type StagedTotals struct {
	Open    int   // slots that wait for their transaction's outcome
	Batches int   // staged, and neither released nor aborted
	Bytes   int64 // size of those batches, which their release writes again
}

// slots holds the state of each transactional Kafka producer. A transaction takes these steps:
//
//  1. The coordinator opens the slot with the transaction's number.
//  2. The producer's batches are staged: appended inside control batches, without offsets. No reader
//     sees them.
//  3. The coordinator ends the slot. An abort forgets the staged batches.
//  4. After a commit, the caller reads them back, and the core releases them: it appends each as an
//     ordinary batch. That also removes it from the slot, so a replay resumes with the next one.
//  5. The coordinator gets its response once the last one has committed.
//
// These invariants hold:
//
//   - A slot never ends by itself, and the first outcome of a number stands.
//   - A batch is staged only in an open slot of its epoch, so every staged batch gets an outcome.
//   - The log's start never passes a batch that a slot lists.
//   - Transactions are released whole, in the order of their commit entries.
//   - Whatever the log's ack setting, a response waits for a majority. Otherwise a failover could
//     lose one shard's part of a committed transaction.
type slots struct {
	env
	table[uint64, batch.Slot]
	keys    *keys
	queue   *groupDriver
	records appender

	totals   StagedTotals
	releases releases
	newKeys  stagedKeys
	staging  map[uint64]struct{} // the producers whose slots list staged batches
	// floors holds the newest Kafka connection on which each producer has sent a batch in its epoch. A
	// client retries on a new connection, so a request on an older one may belong to an aborted transaction.
	floors    map[uint64]uint64
	heldBelow uint64 // staged batches below this sequence have prevented a deletion
	evictAt   int64  // shard time (us) before which evict does nothing
}

// reset empties the state that a checkpoint replaces.
func (t *slots) reset() {
	t.table, t.floors = newTable[uint64, batch.Slot](), map[uint64]uint64{}
	t.totals, t.releases, t.newKeys = StagedTotals{}, releases{}, stagedKeys{}
	t.staging = map[uint64]struct{}{}
}

// releasing reports whether a slot has committed batches that are not released yet.
func releasing(s *batch.Slot) bool { return s.State == batch.SlotCommitted && len(s.Staged) > 0 }

// set records that the batch at sequence gives a slot a new state.
func (t *slots) set(sequence uint64, s batch.Slot) {
	if was, ok := t.get(s.Producer); ok {
		t.count(&was.value, -1)
	}
	t.count(&s, 1)
	t.put(sequence, s.Producer, s)
	t.track(&s)
	if len(s.Staged) == 0 {
		t.newKeys.forget(s.Producer)
	}
}

// track brings the indexes of the slots up to date with a slot's newest state.
func (t *slots) track(s *batch.Slot) {
	t.releases.track(s)
	if len(s.Staged) == 0 {
		delete(t.staging, s.Producer)
	} else {
		t.staging[s.Producer] = struct{}{}
	}
}

func (t *slots) count(s *batch.Slot, sign int) {
	if s.State == batch.SlotOpen {
		t.totals.Open += sign
	}
	t.totals.Batches += sign * len(s.Staged)
	t.totals.Bytes += int64(sign) * int64(s.Bytes)
}

// store appends a slot's new state.
func (t *slots) store(now int64, s batch.Slot, eff *Effects) (sequence uint64) {
	sequence, at := t.log.beginControl(now, entrySize, eff)
	switch was, _ := t.get(s.Producer); {
	case !releasing(&s):
		s.Since = at
	case !releasing(&was.value):
		// Since orders the releases, also for a later leader, so two commits must not share it.
		s.Since = max(at, t.releases.latest+1)
	}
	t.set(sequence, s)
	t.log.control(now, eff, s)
	t.requireMajority()
	return sequence
}

// requireMajority keeps the batches appended so far from committing on the leader alone.
func (t *slots) requireMajority() { t.log.durable.strict = t.log.length }

// change opens or ends a slot: steps 1 and 3.
func (t *slots) change(now int64, ev *ChangeSlot, eff *Effects) {
	was, known := t.get(ev.Producer)
	if err := t.admitChange(now, ev, &was.value, known); err != nil {
		eff.Answers = append(eff.Answers, Answer{To: ev.To, Err: err})
		return
	}
	s, sequence := was.value, was.sequence
	later := !known || ev.Number > s.Number
	decides := ev.Number == s.Number && s.State == batch.SlotOpen && ev.State != batch.SlotOpen
	if later || decides {
		if t.log.readOnly != nil { // the coordinator repeats the change, here or at the new site
			eff.Answers = append(eff.Answers, Answer{To: ev.To, Err: t.log.readOnly})
			return
		}
		s = nextSlot(s, ev)
		sequence = t.store(now, s, eff)
	}
	if s.Epoch > was.value.Epoch { // another process may have the new epoch, on an older connection
		delete(t.floors, ev.Producer)
	}
	if releasing(&s) && ev.Number == s.Number {
		t.releases.await(ev.Producer, ev.To, eff)
		return
	}
	t.replies.respondAfter(sequence, Answer{To: ev.To}, eff)
}

func (t *slots) admitChange(now int64, ev *ChangeSlot, s *batch.Slot, known bool) *code.Error {
	switch {
	case t.log.lost != nil:
		return t.log.lost
	case known && ev.Number > s.Number && releasing(s):
		// The coordinator saw the release end, but a crash has lost its last batches.
		return code.New(code.Unavailable, "the previous transaction of %q is still being released", s.Name).Retry(keysSoon)
	case known:
		return nil
	}
	t.evict(t.log.at(now))
	// An end is always stored, or a late request could open the slot after it.
	if t.len() >= MaxSlots && ev.State == batch.SlotOpen {
		return code.New(code.ProducersFull, "the shard has reached its limit of %d transactional producers active within %s: "+
			"reuse transactional ids", MaxSlots, ProducerIdle).With(code.DetailLimit, MaxSlots)
	}
	return nil
}

// nextSlot returns the state of a slot after a change that is not out of date.
func nextSlot(s batch.Slot, ev *ChangeSlot) batch.Slot {
	// A higher number also ends an open transaction. Its outcome can be missing only after a rollback.
	if ev.State != batch.SlotCommitted || ev.Number > s.Number {
		s.Staged, s.Records, s.Bytes = nil, 0, 0
	}
	if ev.Epoch > s.Epoch {
		s.Epoch, s.LastSequence = ev.Epoch, 0
	}
	// A batch that repeats the sequence of an earlier transaction's is no retry. It may hold other records.
	s.Window = nil
	s.Producer, s.Name, s.Number, s.State = ev.Producer, ev.Name, ev.Number, ev.State
	return s
}

// evict forgets the ended slots that have been idle for longer than any request is late. A replay may
// bring them back, which is harmless. It scans the table at most once per minute.
func (t *slots) evict(at int64) {
	if t.len() < keptSlots || at < t.evictAt {
		return
	}
	t.evictAt = at + time.Minute.Microseconds()
	for producer, row := range t.versions() {
		v := &row[len(row)-1]
		ended := v.value.State != batch.SlotOpen && !releasing(&v.value) && v.sequence < t.log.mark
		if ended && at-v.value.Since > ProducerIdle.Microseconds() {
			delete(t.versions(), producer)
			delete(t.floors, producer)
		}
	}
}

// stage appends a batch of an open transaction: step 2.
func (t *slots) stage(now int64, p *Publish, eff *Effects) {
	was, known := t.get(p.Batch.ProducerID())
	original, err := t.check(p, &was.value, known)
	switch {
	case original != nil:
		t.acknowledge(p, was.sequence, original, true, eff)
		return
	case err != nil && known:
		t.replies.respondAfter(was.sequence, Answer{To: p.To, Err: err}, eff)
		return
	}
	if err == nil {
		err = t.admitBatch(now, p)
	}
	if err == nil {
		err = t.queue.checkFill(now, eff) // staged bytes do not count, or a large transaction would wait for itself
	}
	if err != nil {
		eff.Answers = append(eff.Answers, Answer{To: p.To, Err: err})
		return
	}
	if err := t.queue.checkUnmatched(p.Batch); err != nil {
		t.replies.respondAfterPending(Answer{To: p.To, Err: err}, eff) // a group's deletion may be pending
		return
	}
	b := batch.BuildStaged(p.Batch)
	t.log.beginControl(now, int64(len(b)), eff)
	t.log.append(now, entry{batch: b}, eff)
	t.requireMajority()
	stored := t.staged(b, p.Batch)
	t.acknowledge(p, b.Sequence(), &stored, false, eff)
}

// check returns the original if the batch is a retry, an error if it does not continue the open
// transaction, or neither if it does.
func (t *slots) check(p *Publish, s *batch.Slot, known bool) (*batch.Stored, *code.Error) {
	switch {
	case known && p.Epoch.Number < s.Epoch:
		return nil, code.New(code.TakenOver, "producer epoch %d has been replaced by epoch %d", p.Epoch.Number, s.Epoch)
	case !known || p.Epoch.Number > s.Epoch || s.State != batch.SlotOpen:
		return nil, code.New(code.Conflict, "the partition is not part of an open transaction of the producer")
	case p.Connection < t.floors[s.Producer]:
		return nil, code.New(code.NoLongerOwner, "the batch may belong to an earlier transaction: send it on a new connection")
	}
	t.floors[s.Producer] = p.Connection
	sequence := p.Batch.ProducerSequence()
	switch i := slices.IndexFunc(s.Window, func(x batch.Stored) bool { return x.Sequence == sequence }); {
	case i >= 0:
		return &s.Window[i], nil
	case p.Previous == s.LastSequence && sequence > s.LastSequence:
		return nil, nil
	case s.LastSequence == 0:
		return nil, code.New(code.ProducerUnknown, "producer %x is unknown to the shard, but continues from sequence %d", s.Producer, p.Previous)
	}
	return nil, code.New(code.OutOfOrder, "producer sequence %d claims to follow %d, but the last stored sequence is %d", sequence, p.Previous, s.LastSequence).
		With(code.DetailLastSequence, s.LastSequence)
}

// admitBatch applies the shard's limits, because the release cannot refuse a batch.
func (t *slots) admitBatch(now int64, p *Publish) *code.Error {
	switch {
	case len(p.Conditions)+len(p.Derives) > 0 || p.Batch.HasSettlement() || p.Batch.HasIDs():
		return code.New(code.BadRequest, "a batch of a transaction cannot have conditions, derived records, a settlement or a dedup id")
	case p.Batch.Size() > batch.MaxStaged:
		return code.New(code.TooLarge, "a batch of %d bytes exceeds the size limit for a transaction", p.Batch.Size()).
			With(code.DetailLimit, batch.MaxStaged)
	case t.log.readOnly != nil:
		return t.log.readOnly
	case t.cfg.Importing: // its release would take offsets
		return t.cfg.checkWriter()
	case t.log.full:
		return code.New(code.StorageFull, "storage is full: free space to resume publishing")
	case t.totals.Batches >= MaxStaged:
		// Waiting would not help the transaction that holds them.
		return code.New(code.TooMany, "the shard's open transactions have reached the limit of %d batches: commit more often", MaxStaged).
			With(code.DetailLimit, MaxStaged).WithClass(code.ClassFatal)
	}
	return t.newKeys.admit(now, t.keys, p.Batch)
}

// staged adds an appended control batch to the slot of the batch inside it, and returns what its producer
// is told. The offset is exact unless others append before the release, and never too high.
func (t *slots) staged(control, b batch.Batch) batch.Stored {
	was, ok := t.get(b.ProducerID())
	s := was.value
	if !ok || s.State != batch.SlotOpen { // a repair has removed the entry that opened it
		return batch.Stored{}
	}
	stored := batch.Stored{
		Sequence: b.ProducerSequence(), BaseOffset: control.BaseOffset() + s.Records, Count: uint32(b.Count()),
		AppendTime: control.AppendTime(), Generation: control.Generation(),
	}
	// Earlier versions share these arrays, but never look beyond their own lengths.
	s.Window = append(s.Window[max(len(s.Window)+1-batch.MaxSlotWindow, 0):], stored)
	s.Staged = append(s.Staged, control.Sequence())
	s.LastSequence = stored.Sequence
	s.Records += uint64(b.Count())
	s.Bytes += uint64(b.Size())
	t.set(control.Sequence(), s)
	return stored
}

// acknowledge responds to a staged publish once the batch at sequence has committed.
func (t *slots) acknowledge(p *Publish, sequence uint64, s *batch.Stored, duplicate bool, eff *Effects) {
	ack := Ack{
		BaseOffset: s.BaseOffset, Generation: s.Generation, AppendTime: s.AppendTime, Count: s.Count,
		Replicas: uint8(t.log.durable.quorum.Copies), Committed: true, Duplicate: duplicate,
	}
	t.replies.respondAfter(sequence, Answer{To: p.To, Ack: ack}, eff)
}

// firstNeeded returns the lowest staged sequence, or limit if that is lower. Pending changes count: a
// new start is appended after them, and so cannot outlive their rollback.
func (t *slots) firstNeeded(limit uint64) uint64 {
	for producer := range t.staging {
		v, _ := t.get(producer)
		limit = min(limit, v.value.Staged[0])
	}
	return limit
}

// holdsBelow reports whether a transaction needs a batch below a sequence, and notes that for [Core.Slots].
func (t *slots) holdsBelow(sequence uint64) bool {
	holds := t.firstNeeded(sequence) < sequence
	if holds {
		t.heldBelow = sequence
	}
	return holds
}

// commit discards what is only needed to roll back the batches below mark.
func (t *slots) commit(mark uint64) {
	t.table.commit(mark)
	t.releases.commit(mark)
}

// cut rolls back the batches from sequence at onwards.
func (t *slots) cut(at uint64, err *code.Error, eff *Effects) {
	t.releases.cut(at)
	if n := len(t.uncommitted()); n == 0 || t.uncommitted()[n-1].sequence < at {
		return
	}
	t.table.cut(at)
	t.totals, t.releases.queue = StagedTotals{}, nil
	clear(t.staging)
	for _, producer := range t.table.keys() {
		v, _ := t.get(producer)
		t.count(&v.value, 1)
		t.track(&v.value)
	}
	t.failWaiters(err, eff)
	t.releases.pause(t.log.lastAppend)
}

// entries returns the current state as control entries, in order.
func (t *slots) entries() []batch.Entry {
	out := make([]batch.Entry, 0, t.len())
	for _, producer := range t.table.keys() {
		v, _ := t.get(producer)
		out = append(out, v.value)
	}
	return out
}
