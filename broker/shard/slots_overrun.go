// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"slices"

	"margay.dev/wire/batch"
)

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
		return p.Slot.State != batch.SlotOpen || !overLimit && !endangersDisk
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
