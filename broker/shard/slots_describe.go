// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"cmp"
	"maps"
	"slices"

	"margay.dev/wire/batch"
)

// KafkaProducer describes an idempotent or transactional Kafka producer.
type KafkaProducer struct {
	Epoch        Epoch
	LastSequence uint64
	LastActive   int64 // us
	// Slot is nil unless the producer is transactional. It lacks Window and Staged.
	Slot *batch.Slot
	// HoldsRetention is set if the slot's staged batches have prevented the deletion of a segment.
	HoldsRetention bool
	// FirstStaged and LastStaged are the sequences of the slot's staged batches, or 0 if it has none.
	FirstStaged, LastStaged uint64
	// Generation is the one in which the open transaction has staged its last batch, or 0.
	Generation uint64
}

// Slots describes the transactional producers, by id. It may show changes that are not committed.
func (c *Core) Slots() []KafkaProducer {
	out := make([]KafkaProducer, 0, c.slots.len())
	for _, producer := range c.slots.table.keys() {
		out = append(out, c.slots.describe(producer))
	}
	return out
}

// StagedSlots is like [Core.Slots] for the slots with staged batches, in the order of their last ones.
func (c *Core) StagedSlots() []KafkaProducer {
	out := make([]KafkaProducer, 0, len(c.slots.staging))
	for producer := range c.slots.staging {
		out = append(out, c.slots.describe(producer))
	}
	slices.SortFunc(out, func(a, b KafkaProducer) int { return cmp.Compare(a.LastStaged, b.LastStaged) })
	return out
}

func (t *slots) describe(producer uint64) KafkaProducer {
	v, _ := t.get(producer)
	s := v.value
	p := KafkaProducer{Epoch: Epoch{producer, s.Epoch}, LastSequence: s.LastSequence, LastActive: s.Since, Slot: &s}
	if n := len(s.Window); n > 0 {
		p.LastActive, p.Generation = s.Window[n-1].AppendTime, s.Window[n-1].Generation
	}
	if n := len(s.Staged); n > 0 {
		p.FirstStaged, p.LastStaged = s.Staged[0], s.Staged[n-1]
		p.HoldsRetention = p.FirstStaged < t.heldBelow
	}
	s.Window, s.Staged = nil, nil
	return p
}

// KafkaProducers is like [Core.Slots], followed by the newest epoch of each idempotent producer.
func (c *Core) KafkaProducers() []KafkaProducer {
	out := c.Slots()
	for _, family := range slices.Sorted(maps.Keys(c.producers.families)) {
		p := c.producers.byID[c.producers.families[family]]
		out = append(out, KafkaProducer{Epoch: p.epoch, LastSequence: p.newest().sequence, LastActive: p.newest().appendTime})
	}
	return out
}

// OverrunAllowance is how far an open transaction may keep a shard above twice its size limit, in bytes.
// Without it, short transactions would be aborted on a busy log with a small limit.
const OverrunAllowance = 64 << 20

// OverrunSlots returns the open transactions that keep too much of the log from being deleted. segments
// lists the log's, oldest first, and free is the number of bytes that its disk can still take.
//
// A segment is deleted only after all earlier ones, so one staged batch keeps everything that follows it.
// The core cannot end a slot. Its caller must ask the coordinators to abort.
func (c *Core) OverrunSlots(segments []Segment, free int64) []KafkaProducer {
	staged := c.StagedSlots()
	if !slices.ContainsFunc(staged, func(p KafkaProducer) bool { return p.HoldsRetention }) {
		return nil // nothing is due for deletion, so an abort would free nothing
	}
	if c.log.full { // perhaps on a follower
		free = 0
	}
	return slices.DeleteFunc(staged, func(p KafkaProducer) bool {
		// Staged bytes do not count, or no transaction could be larger than its log's size limit.
		kept := bytesAfter(segments, p.FirstStaged) - c.slots.totals.Bytes
		overLimit := c.cfg.MaxBytes > 0 && (kept-OverrunAllowance)/2 > c.cfg.MaxBytes
		// Each shard stops when it keeps as much as is left, so any number of them leave some space.
		endangersDisk := p.HoldsRetention && kept > max(free, 0)
		return p.Slot.State != batch.SlotOpen || (!overLimit && !endangersDisk)
	})
}

// bytesAfter returns the size of the segments that follow the one with a sequence.
func bytesAfter(segments []Segment, sequence uint64) (bytes int64) {
	for _, s := range segments {
		if s.BaseSequence > sequence {
			bytes += s.Bytes
		}
	}
	return bytes
}
