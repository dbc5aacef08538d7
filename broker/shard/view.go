// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"margay.dev/storage/keyindex"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// View is a snapshot of a shard's state for readers and reports.
type View struct {
	Generation  uint64
	Start       LogStart
	Earliest    uint64 // first offset of a replay; below Start's if compaction has relocated records
	Unbroken    uint64 // first offset from which a queue has every message below Start; a lower bound while it opens
	Mark        uint64 // high-water mark: batches below this sequence are committed
	Ceiling     uint64 // offset after the last committed record
	Length      uint64
	NextOffset  uint64
	LastAppend  int64
	Producers   int
	Cursors     int
	Lasts       int
	Uncommitted int
	Groups      int
	Closed      bool            // the shard was added to a queue, and waits for [Adopt]
	Routing     bool            // a group has messages that are yet to be compared with its filter
	LastLoss    uint64          // latest generation that may have begun without some committed records, or 0
	Fork        uint64          // first generation whose records may reuse offsets, or 0; constant within a generation
	Keys        *keyindex.Index // nil if no index is ready
	Horizon     uint64          // in a cache, compaction has removed no tombstone at or above this offset
	Trimmed     uint64          // in a cache, a trim has deleted the records below this offset
	Placement   Placement
	Staged      StagedTotals
	Unreadable  uint64 // records of committed transactions that are not below Ceiling yet

	StoredPlacement batch.Placement // Placement with its flags
	ScheduleBytes   int64           // size of the schedules' names and settings
	Repairs         Repairs
	Manifest        *Manifest // nil unless the log is tiered

	openings      *batch.Generations // see [View.Lineage]
	skips         *batch.Skipped     // see [View.Skips]
	unlistedBelow uint64             // see [View.MayHaveUnlistedSkips]
	skipTo        uint64             // see [View.Misses]
}

// View returns the shard's state.
func (c *Core) View() View {
	placement := c.placements.below(c.log.mark)
	return View{
		Generation: c.cfg.Generation, Start: c.log.start, Mark: c.log.mark, Ceiling: c.log.ceiling, Length: c.log.length,
		NextOffset: c.log.nextOffset, LastAppend: c.log.lastAppend, Producers: c.producers.len(),
		Cursors: c.cursors.len(), Lasts: c.lasts.len(), Uncommitted: len(c.log.pending), Groups: c.queue.groups.Len(),
		Keys: c.keys.index, LastLoss: c.log.lastLoss(), Earliest: c.compactor.earliest(), Unbroken: c.compactor.unbroken(),
		Horizon: c.log.horizon.offset, Placement: Placement(placement.Level), StoredPlacement: placement, Staged: c.slots.totals,
		Unreadable: c.slots.releases.unreadable(),
		Trimmed:    c.log.horizon.trimmed,

		Closed:        c.log.closed(),
		Fork:          c.log.forkGeneration(),
		Repairs:       c.log.repairs,
		Routing:       c.queue.groups.Routing(),
		ScheduleBytes: c.schedules.bytes,
		Manifest:      c.log.manifest(),
		openings:      c.log.sharedOpenings(),
		skips:         c.log.skips.listed,
		unlistedBelow: c.log.skips.unlistedBelow,
		skipTo:        c.cfg.SkipTo,
	}
}

// OutOfRange returns the error for an offset outside the log.
func (v View) OutOfRange(offset uint64) *code.Error {
	return code.New(code.OutOfRange, "offset %d is outside the log, which holds offsets %d up to %d", offset, v.Start.Offset, v.Ceiling).
		With(code.DetailEarliest, v.Start.Offset).With(code.DetailLatest, v.Ceiling)
}
