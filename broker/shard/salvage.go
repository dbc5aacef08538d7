// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"fmt"
	"math"
	"slices"
	"time"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
)

// Salvage computes a checkpoint from the batches that an offline repair keeps. It is used once.
//
// The state is that of a replay without the missing batches. Where a later batch shows what a missing one must
// have said, Salvage draws that conclusion, so that the state is one that a leader could have reached.
//
// A repair knows neither the log's settings nor the cluster's format version. Salvage therefore keeps whatever any
// settings could need, and writes each entry in the form that every version permits; see stored_salvage.go.
type Salvage struct {
	core *Core

	begun       bool
	firstOffset uint64        // base offset of the oldest batch
	parts       []batch.Batch // batches of a checkpoint that is not complete
	hasState    bool          // a complete checkpoint has been replayed
	exact       bool          // no batch has been missing since then
	hasHorizon  bool          // the latest start was stored with a horizon
	relocated   []relocatedCopy
}

// relocatedCopy is a record in a carried batch.
type relocatedCopy struct{ offset, sequence uint64 }

// NewSalvage returns a Salvage that has replayed nothing. dedupWindow is the longest that any log can have.
func NewSalvage(dedupWindow time.Duration) *Salvage {
	return &Salvage{core: New(Config{DedupWindow: dedupWindow, GroupMemory: group.NewBudget(math.MaxInt64)})}
}

// Replay takes the next batch, from the log's oldest on. Any batches may be missing.
func (s *Salvage) Replay(b batch.Batch) error {
	b = slices.Clone(b) // the state may alias it
	if !s.begun {
		s.begun = true
		s.firstOffset = b.BaseOffset()
	}
	if b.IsCheckpoint() {
		return s.replayPart(b)
	}
	if err := s.replayDamagedCheckpoint(); err != nil {
		return err
	}
	if b.Sequence() != s.core.log.length {
		s.exact = false
	}
	if b.IsCarried() {
		if err := s.noteRelocated(b); err != nil {
			return fmt.Errorf("replay batch %d: %w", b.Sequence(), err)
		}
	}
	return s.apply(b)
}

// replayPart holds the parts of a checkpoint back until it is complete.
func (s *Salvage) replayPart(b batch.Batch) error {
	if b.IsCheckpointStart() {
		s.parts = nil
	}
	s.parts = append(s.parts, b)
	part, _ := b.CheckpointPart()
	first := s.parts[0]
	if !first.IsCheckpointStart() || len(s.parts) != int(part.Total) || b.Sequence() != first.Sequence()+uint64(part.Total)-1 {
		return nil
	}
	s.hasState, s.exact = true, true
	return s.applyParts()
}

// replayDamagedCheckpoint ends a checkpoint that lacks parts. It only repeats the state of the batches before it,
// so the other parts count only if that state is unknown.
func (s *Salvage) replayDamagedCheckpoint() error {
	if s.hasState {
		s.parts = nil
	}
	return s.applyParts()
}

func (s *Salvage) applyParts() error {
	parts := s.parts
	s.parts = nil
	for _, b := range parts {
		if err := s.apply(b); err != nil {
			return err
		}
	}
	return nil
}

// apply passes a batch to the core.
func (s *Salvage) apply(b batch.Batch) error {
	entries, err := readEntries(b)
	if err != nil {
		return fmt.Errorf("replay batch %d: %w", b.Sequence(), err)
	}
	if has[batch.LogStart](entries) {
		s.hasHorizon = has[batch.Horizon](entries)
	}
	if s.exact {
		return s.core.Replay(b)
	}
	return s.applyAfterLoss(b, entries)
}

func has[E batch.Entry](entries []batch.Entry) bool { return indexOf[E](entries) >= 0 }

func indexOf[E batch.Entry](entries []batch.Entry) int {
	return slices.IndexFunc(entries, func(e batch.Entry) bool {
		_, ok := e.(E)
		return ok
	})
}

// applyAfterLoss is apply for a batch that may depend on a missing one.
func (s *Salvage) applyAfterLoss(b batch.Batch, entries []batch.Entry) error {
	c := s.core
	for _, e := range entries {
		if e, ok := e.(batch.Group); ok {
			c.queue.groups.ReplaceNamesake(e)
		}
	}
	if b.HasOffsets() {
		c.slots.inferRelease(b)
	}
	// A row may be missing, and a later local start would then turn its whole segment into a hole. So the files
	// stay the log's, and the next leader uploads them again.
	tier := c.log.tier
	if err := c.Replay(b); err != nil {
		return err
	}
	c.log.tier = tier
	c.log.tier.forgetBelow(c.log.start)
	if b.Generation() > c.log.gens.last() && !b.IsCheckpoint() { // its opening is missing
		c.log.addGeneration(generation{id: b.Generation(), sequence: b.Sequence(), offset: b.BaseOffset()})
	}
	return nil
}

// inferRelease prepares a slot for the replay of one of its released batches. Without it, a missing commit would
// leave the slot open, and a missing release would make the next leader repeat the last one.
func (t *slots) inferRelease(b batch.Batch) {
	v, ok := t.get(b.ProducerID())
	s := v.value
	if !ok || len(s.Staged) == 0 {
		return
	}
	s.State = batch.SlotCommitted
	if b.ProducerSequence() >= s.LastSequence {
		s.Staged = s.Staged[len(s.Staged)-1:]
	}
	t.set(b.Sequence(), s)
}

func (s *Salvage) noteRelocated(b batch.Batch) error {
	var m batch.Meta
	for metas := b.Metas(); ; {
		more, err := metas.Next(&m)
		if !more || err != nil {
			return err
		}
		s.relocated = append(s.relocated, relocatedCopy{metas.Offset(), b.Sequence()})
	}
}

// Checkpoint returns the state as consecutive batches, of which the first has the given fields.
func (s *Salvage) Checkpoint(first batch.Assigned) []batch.Batch {
	seq := s.core.log
	s.settleDeleted(first.AppendTime)
	// The repair leaves out one sequence before its checkpoint, even if nothing is missing there.
	mayLackFork := !s.exact || first.Sequence > seq.length+1
	if seq.fork.stored == 0 && mayLackFork {
		seq.fork.stored = first.Generation + 1 // no later leader has a lower one
	}
	entries := seq.checkpointEntries()
	// The core has omitted a horizon of zero, but a cache assumes another.
	if s.hasHorizon && !has[batch.Horizon](entries) {
		entries = slices.Insert(entries, indexOf[batch.LogStart](entries), batch.Entry(batch.Horizon{}))
	}
	batches := batch.BuildCheckpoint(disguised(entries)...)
	for _, b := range batches {
		b.Assign(first)
		first.Sequence++
	}
	return batches
}

// settleDeleted settles the messages before the log's start that it does not hold. Their acks or their relocated
// copies are missing, and no scan would find that.
func (s *Salvage) settleDeleted(now int64) {
	seq, groups := s.core.log, s.core.queue.groups
	below := seq.start.Offset
	if !seq.tiered() { // the entry that moved the start may be missing too
		below = max(below, s.firstOffset)
	}
	var held []uint64
	for _, x := range s.relocated {
		// A cache has live copies below the horizon's offset. A queue's leader settles those; see repeatTrim.
		if x.sequence >= seq.start.Sequence && x.offset >= seq.horizon.trimmed && x.offset < below {
			held = append(held, x.offset)
		}
	}
	slices.Sort(held)
	groups.Begin(now, seq.length)
	groups.LoseDeleted(below, slices.Compact(held))
	groups.End() // the checkpoint has the effect of its entries
}
